//! Writes the files of an export, and counts their lines. docs/reference/export.md specifies them.

use super::lines::{self, Line};
use crate::actors::{json, table};
use serde::Serialize;
use std::{
    collections::BTreeMap,
    fmt::Write as _,
    fs::File,
    io::{self, BufWriter, Write},
    path::{Path, PathBuf},
};
use vsr_actor::{
    Backup,
    actors::{
        ActorId,
        export::{Sink, Undelivered, Value, Workflow},
    },
};
use xxhash_rust::xxh3::xxh3_64;

/// Raise it if a field goes away or changes its meaning.
const FORMAT: u32 = 1;

pub(super) const MANIFEST: &str = "manifest.json";

/// The files that belong to no type have a subdirectory, where no type's name can clash with theirs.
pub(super) const OTHER: &str = "other";
pub(super) const UNDELIVERED: &str = "other/undelivered.jsonl";
pub(super) const UNREADABLE: &str = "other/unreadable.jsonl";

/// File systems allow 255 bytes, and the endings need some.
const STEM_BYTES_MAX: usize = 200;

const BUFFER_BYTES: usize = 64 << 10;

/// A replica's log may be on the same disk, where its fsyncs would wait behind a large one.
const FLUSHED_AT_ONCE: usize = 4 << 20;

#[derive(Serialize)]
pub(super) struct Manifest {
    format: u32,
    cluster: String,
    pub(super) operation: u64,
    pub(super) time: String,
    version: u32,
    pub(super) types: Vec<ExportedType>,
    pub(super) undelivered: u64,
    pub(super) unreadable: u64,
    #[serde(skip)]
    pub(super) first_unreadable: Option<String>,
}

#[derive(Serialize)]
pub(super) struct ExportedType {
    name: String,
    kind: &'static str,
    pub(super) file: String,
    pub(super) count: u64,
}

impl Manifest {
    /// Returns the names of the other files.
    pub(super) fn files(&self) -> impl Iterator<Item = &str> {
        self.types.iter().map(|exported| exported.file.as_str()).chain([UNDELIVERED, UNREADABLE])
    }
}

/// Returns where a file lies until the export is complete. No pattern for the finished files matches it.
pub(super) fn staged(scratch: &Path, name: &str) -> PathBuf {
    scratch.join(format!("{}.part", name.replace('/', "+")))
}

/// Returns a name that cannot leave its directory, and that no other type has.
fn file_name(type_name: &str) -> String {
    let mut stem = String::new();
    for letter in type_name.chars() {
        if letter.is_alphanumeric() || letter == '_' || "-.".contains(letter) && !stem.is_empty() {
            stem.push(letter);
        } else {
            for byte in letter.to_string().bytes() {
                _ = write!(stem, "%{byte:02X}");
            }
        }
    }

    if stem.is_empty() || stem.len() > STEM_BYTES_MAX {
        stem = format!("@{:016x}", xxh3_64(type_name.as_bytes()));
    }
    stem + ".jsonl"
}

pub(super) struct Files {
    scratch: PathBuf,
    /// Empty for all.
    wanted: Vec<String>,
    version: u32,
    /// Each wanted type, with whether it is a workflow.
    types: BTreeMap<String, (bool, LineFile)>,
    undelivered: LineFile,
    unreadable: LineFile,
    first_unreadable: Option<String>,
    /// The error with which this has ended the reading.
    failure: Option<String>,
}

impl Files {
    pub(super) fn new(scratch: &Path, wanted: Vec<String>) -> Self {
        Self {
            scratch: scratch.into(),
            wanted,
            version: 0,
            types: BTreeMap::new(),
            undelivered: LineFile::new(staged(scratch, UNDELIVERED)),
            unreadable: LineFile::new(staged(scratch, UNREADABLE)),
            first_unreadable: None,
            failure: None,
        }
    }

    pub(super) fn check(&mut self) -> Result<(), String> {
        self.failure.take().map_or(Ok(()), Err)
    }

    /// Makes all files durable, and writes the manifest.
    pub(super) fn finish(self, backup: &Backup, operation: u64) -> Result<Manifest, String> {
        let mut types = Vec::new();
        for (name, (is_workflow, file)) in self.types {
            let kind = if is_workflow { "workflow" } else { "actor" };
            types.push(ExportedType { file: file_name(&name), name, kind, count: file.finish()? });
        }

        let manifest = Manifest {
            format: FORMAT,
            cluster: backup.cluster.to_string(),
            operation,
            time: humantime::format_rfc3339_nanos(backup.time).to_string(),
            version: self.version,
            types,
            undelivered: self.undelivered.finish()?,
            unreadable: self.unreadable.finish()?,
            first_unreadable: self.first_unreadable,
        };

        let mut file = LineFile::new(staged(&self.scratch, MANIFEST));
        file.add(&serde_json::to_string_pretty(&manifest).map_err(|error| error.to_string())?)?;
        file.finish()?;
        Ok(manifest)
    }

    fn choose_types(&mut self, types: &BTreeMap<String, bool>) -> Result<(), String> {
        if let Some(unknown) = self.wanted.iter().find(|name| !types.contains_key(*name)) {
            let known = Vec::from_iter(types.keys().map(|name| json::word(name))).join(", ");
            return Err(format!("there is no type {}: use one of {known}", json::string(unknown)));
        }

        for (name, is_workflow) in types {
            if self.wanted.is_empty() || self.wanted.contains(name) {
                let file = LineFile::new(staged(&self.scratch, &file_name(name)));
                self.types.insert(name.clone(), (*is_workflow, file));
            }
        }
        Ok(())
    }

    fn add(&mut self, actor: &ActorId, line: impl FnOnce() -> Line) -> Result<(), String> {
        let Some((_, file)) = self.types.get_mut(actor.type_name()) else { return Ok(()) };
        let line = line();
        file.add(&line.text)?;
        self.add_unreadable(actor, line)
    }

    fn add_undelivered(&mut self, message: Undelivered<'_>) -> Result<(), String> {
        let to = message.to;
        if !self.wanted.is_empty() && !self.types.contains_key(to.type_name()) {
            return Ok(());
        }

        let line = lines::undelivered(message);
        self.undelivered.add(&line.text)?;
        self.add_unreadable(to, line)
    }

    fn add_unreadable(&mut self, actor: &ActorId, line: Line) -> Result<(), String> {
        for value in line.unreadable {
            self.unreadable.add(&value.line(actor))?;
            self.first_unreadable.get_or_insert_with(|| {
                let reason = json::harmless(&value.reason);
                format!("the {} of {}: {reason}", value.field, table::name(actor))
            });
        }
        Ok(())
    }

    fn remember(&mut self, outcome: Result<(), String>) -> io::Result<()> {
        outcome.inspect_err(|reason| self.failure = Some(reason.clone())).map_err(io::Error::other)
    }
}

impl Sink for Files {
    fn begin(&mut self, version: u32, types: &BTreeMap<String, bool>) -> io::Result<()> {
        self.version = version;
        let outcome = self.choose_types(types);
        self.remember(outcome)
    }

    fn actor(&mut self, actor: &ActorId, state: Value) -> io::Result<()> {
        let outcome = self.add(actor, || lines::actor(actor.key(), state));
        self.remember(outcome)
    }

    fn workflow(&mut self, id: &ActorId, workflow: Result<Workflow, String>) -> io::Result<()> {
        let outcome = self.add(id, || lines::workflow(id.key(), workflow));
        self.remember(outcome)
    }

    fn undelivered(&mut self, message: Undelivered<'_>) -> io::Result<()> {
        let outcome = self.add_undelivered(message);
        self.remember(outcome)
    }
}

/// A file that is created with its first line, or else when it is finished.
struct LineFile {
    path: PathBuf,
    writer: Option<BufWriter<File>>,
    count: u64,
    unflushed: usize,
}

impl LineFile {
    fn new(path: PathBuf) -> Self {
        Self { path, writer: None, count: 0, unflushed: 0 }
    }

    fn add(&mut self, line: &str) -> Result<(), String> {
        self.count += 1;
        self.unflushed += line.len();
        self.with_writer(|writer| writeln!(writer, "{line}"))?;

        if self.unflushed >= FLUSHED_AT_ONCE {
            self.flush()?;
        }
        Ok(())
    }

    /// Returns the number of its lines.
    fn finish(mut self) -> Result<u64, String> {
        self.flush().map(|()| self.count)
    }

    fn flush(&mut self) -> Result<(), String> {
        self.unflushed = 0;
        self.with_writer(|writer| writer.flush().and_then(|()| writer.get_ref().sync_data()))
    }

    fn with_writer(
        &mut self,
        write: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>,
    ) -> Result<(), String> {
        let failed = |error| format!("cannot write {}: {error}", self.path.display());
        let writer = match &mut self.writer {
            Some(writer) => writer,
            None => self.writer.insert(create(&self.path).map_err(failed)?),
        };
        write(writer).map_err(failed)
    }
}

fn create(path: &Path) -> io::Result<BufWriter<File>> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let file = options.write(true).create_new(true).open(path)?;
    Ok(BufWriter::with_capacity(BUFFER_BYTES, file))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{collections::BTreeSet, path::Component};

    #[test]
    fn an_ordinary_type_keeps_its_name() {
        for name in ["account", "top-up", "billing.Invoice_2", "überweisung"] {
            assert_eq!(file_name(name), format!("{name}.jsonl"));
        }
    }

    #[test]
    fn each_type_has_a_visible_file_of_its_own_inside_the_directory() {
        let long = "a".repeat(300);
        let longer = "a".repeat(301);
        let names = [
            "../up", "/etc/x", "a/b", "a%2Fb", "a\\b", ".", "..", "", "-rf", "*", "a\0", &long,
            &longer,
        ];

        let files = BTreeSet::from(names.map(file_name));
        assert_eq!(files.len(), names.len());
        for file in files {
            let parts = Vec::from_iter(Path::new(&file).components());
            assert!(matches!(parts[..], [Component::Normal(_)]), "{file}");
            assert!(!file.starts_with(['.', '-']) && !file.contains(['\\', '*', '\0']), "{file}");
            assert!(file.len() < 250, "{file}");
        }
    }
}
