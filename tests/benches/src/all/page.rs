//! A Markdown file with generated blocks, each between `<!-- begin NAME -->` and `<!-- end NAME -->`.

use std::{fs, io::ErrorKind, ops::Range, path::PathBuf};

pub(super) struct Page {
    path: PathBuf,
    text: String,
}

impl Page {
    pub(super) fn open(path: PathBuf) -> Result<Self, String> {
        match fs::read_to_string(&path) {
            Ok(text) => Ok(Self { path, text }),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Ok(Self { path, text: String::new() })
            }
            Err(error) => Err(format!("cannot read {}: {error}", path.display())),
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        Some(self.text[self.find(name)?].trim())
    }

    /// Replaces a block, or appends it if the page has no markers for it, and writes the file.
    pub(super) fn set(&mut self, name: &str, block: &str) -> Result<(), String> {
        let [begin, end] = markers(name);
        let block = format!("\n{block}\n\n");
        match self.find(name) {
            Some(range) => self.text.replace_range(range, &block),
            None if self.text.contains(&begin) => {
                return Err(format!("{} lacks {end}", self.path.display()));
            }
            None => self.text += &format!("\n{begin}{block}{end}\n"),
        }

        fs::write(&self.path, &self.text)
            .map_err(|error| format!("cannot write {}: {error}", self.path.display()))
    }

    fn find(&self, name: &str) -> Option<Range<usize>> {
        let [begin, end] = markers(name);
        let start = self.text.find(&begin)? + begin.len();
        Some(start..start + self.text[start..].find(&end)?)
    }
}

fn markers(name: &str) -> [String; 2] {
    ["begin", "end"].map(|side| format!("<!-- {side} {name} -->"))
}
