//! Reads which files of a crate import each other.

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens;
use std::collections::{BTreeMap, BTreeSet};
use syn::{Item, ItemMod, UseTree};

/// The segments of a path.
type Path = Vec<String>;

/// One file uses an item that another defines. Files are named as in `actors/state`, and the root is empty.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Import {
    pub(super) from: String,
    pub(super) to: String,
}

#[derive(Default)]
struct Module {
    file: String,
    /// The paths behind the names that `use` declares.
    aliases: Vec<(String, Path)>,
    /// The paths in globs, types, expressions and macros.
    paths: Vec<Path>,
}

struct Crate<'a> {
    read_file: &'a dyn Fn(&str) -> String,
    modules: BTreeMap<Path, Module>,
}

/// Returns the imports of a crate, with all features and without its test modules.
pub(super) fn imports(read_file: &dyn Fn(&str) -> String) -> BTreeSet<Import> {
    let mut source = Crate { read_file, modules: BTreeMap::new() };
    source.add_file(Path::new());

    let mut imports = BTreeSet::new();
    for (location, module) in &source.modules {
        for path in module.used_paths() {
            let target = &source.modules[&source.defining_module(location, path)];
            if target.file != module.file {
                imports.insert(Import { from: module.file.clone(), to: target.file.clone() });
            }
        }
    }
    imports
}

impl Crate<'_> {
    fn add_file(&mut self, location: Path) {
        let file = location.join("/");
        let text = (self.read_file)(&file);
        let parsed = syn::parse_file(&text).unwrap_or_else(|error| panic!("{file}: {error}"));
        self.add_module(location, &file, &parsed.items);
    }

    fn add_module(&mut self, location: Path, file: &str, items: &[Item]) {
        let mut module = Module { file: file.into(), ..Module::default() };
        for item in items {
            match item {
                Item::Mod(child) if is_for_tests(child) => {}
                Item::Mod(child) => match &child.content {
                    Some((_, items)) => {
                        self.add_module(joined(&location, &child.ident), file, items)
                    }
                    None => self.add_file(joined(&location, &child.ident)),
                },
                Item::Use(declaration) => module.add_use(&[], &declaration.tree),
                other => module.add_paths(&[], other.to_token_stream()),
            }
        }
        self.modules.insert(location, module);
    }

    /// Follows a path through modules and re-exports. A path into another crate ends where it starts.
    fn defining_module(&self, location: &[String], path: &[String]) -> Path {
        let Some((name, rest)) = path.split_first() else { return location.to_vec() };
        let child = joined(location, name);

        match name.as_str() {
            "crate" => self.defining_module(&[], rest),
            "self" => self.defining_module(location, rest),
            "super" => self.defining_module(&location[..location.len() - 1], rest),
            _ if self.modules.contains_key(&child) => self.defining_module(&child, rest),
            _ => match self.modules[location].aliases.iter().find(|(declared, _)| declared == name)
            {
                // `use async_trait::async_trait` would otherwise lead to itself.
                Some((_, alias)) if alias[0] != *name => {
                    self.defining_module(location, &[alias, rest].concat())
                }
                _ => location.to_vec(),
            },
        }
    }
}

impl Module {
    /// Leaves out a `use` that only shortens other paths, because those show which items are meant.
    fn used_paths(&self) -> impl Iterator<Item = &Path> {
        let is_prefix = |name: &String| self.paths.iter().any(|path| path[0] == *name);
        let items = self.aliases.iter().filter(move |(name, _)| !is_prefix(name));
        items.map(|(_, path)| path).chain(&self.paths)
    }

    fn add_use(&mut self, prefix: &[String], tree: &UseTree) {
        match tree {
            UseTree::Path(path) => self.add_use(&joined(prefix, &path.ident), &path.tree),
            UseTree::Name(name) if name.ident == "self" => {
                self.add_alias(&prefix[prefix.len() - 1], prefix.to_vec())
            }
            UseTree::Name(name) => self.add_alias(&name.ident, joined(prefix, &name.ident)),
            UseTree::Rename(name) => self.add_alias(&name.rename, joined(prefix, &name.ident)),
            UseTree::Glob(_) => self.paths.push(prefix.to_vec()),
            UseTree::Group(group) => {
                for tree in &group.items {
                    self.add_use(prefix, tree);
                }
            }
        }
    }

    fn add_alias(&mut self, name: &impl ToString, path: Path) {
        self.aliases.push((name.to_string(), path));
    }

    /// Looks at tokens instead of syntax, so that it also finds the paths in the arguments of macros.
    fn add_paths(&mut self, prefix: &[String], tokens: TokenStream) {
        let mut path = Path::new();
        let mut punctuation = String::new();

        for token in tokens {
            match token {
                TokenTree::Punct(mark) => {
                    punctuation.push(mark.as_char());
                    continue;
                }
                TokenTree::Ident(name) if punctuation == "::" => path.push(name.to_string()),
                TokenTree::Ident(name) => {
                    self.add_path(path);
                    // A path behind `$crate` is used by the caller of the macro.
                    path = if punctuation.ends_with('$') {
                        vec!["$".into()]
                    } else {
                        joined(prefix, &name)
                    };
                }
                // The braces of a `use` inside a function.
                TokenTree::Group(group) if punctuation == "::" => {
                    self.add_paths(&std::mem::take(&mut path), group.stream())
                }
                // `pub(in path)` imports nothing.
                TokenTree::Group(_) if path == ["pub"] => {}
                TokenTree::Group(group) => self.add_paths(&[], group.stream()),
                TokenTree::Literal(_) => {}
            }
            punctuation.clear();
        }
        self.add_path(path);
    }

    fn add_path(&mut self, path: Path) {
        // A single name is local, or a `use` has declared it.
        if path.len() > 1 {
            self.paths.push(path);
        }
    }
}

fn joined(path: &[String], name: &impl ToString) -> Path {
    [path, &[name.to_string()]].concat()
}

fn is_for_tests(module: &ItemMod) -> bool {
    module.attrs.iter().any(|attribute| {
        let text = attribute.meta.to_token_stream().to_string().replace(' ', "");
        text == "cfg(test)" || text.starts_with("cfg(all(test,")
    })
}
