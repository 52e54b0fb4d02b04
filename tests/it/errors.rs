//! Checks that errors include their cause in their text and have no `source`. Most programs print only
//! `{error}`, and those that also print sources would show the cause twice.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// All code of the workspace that is not a test.
fn sources(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).expect("it is there") {
        let path = entry.expect("it can be read").path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

/// Whether `thiserror` takes a field of the variant for its source. Where all is that of another error, the
/// text is, too.
fn has_a_source(variant: &str) -> bool {
    let Some((_, fields)) = variant.split_once(")]") else { return false };
    let named = fields.lines().any(|line| line.trim_start().starts_with("source:"));
    !variant.starts_with("transparent")
        && (named || fields.contains("#[source]") || fields.contains("#[from]"))
}

#[test]
fn an_error_says_what_caused_it_in_its_text() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut files = Vec::new();
    let kv = ["vsr-kv/src", "vsr-kv/store/src", "vsr-kv/maelstrom/src"];
    for directory in [
        "vsr-core/src",
        "vsr-actor/src",
        "vsr-actor/replica/src",
        "vsr-actor/server/src",
        "tests/src",
        "examples",
    ]
    .into_iter()
    .chain(kv)
    {
        sources(&root.join(directory), &mut files);
    }
    let (mut variants, mut wrong) = (0, Vec::new());
    for path in files {
        let code = fs::read_to_string(&path).expect("it is text");
        for variant in code.split("#[error(").skip(1) {
            variants += 1;
            // Up to the next variant, or the end of the type.
            let variant = variant.split("\n}").next().unwrap_or(variant);
            if has_a_source(variant) {
                wrong.push(format!(
                    "{}: {}",
                    path.display(),
                    variant.lines().next().unwrap_or_default()
                ));
            }
        }
    }
    assert!(variants > 100, "only {variants} texts were found");
    assert!(wrong.is_empty(), "put what caused them into their texts:\n{}", wrong.join("\n"));
}

#[test]
fn the_search_finds_what_it_looks_for() {
    for variant in [
        "\"it failed\")]\n    One(#[from] io::Error),",
        "\"it failed\")]\n    Two {\n        source: io::Error,\n    },",
        "\"{id}: {error}\")]\n    Three {\n        #[source]\n        error: io::Error,",
    ] {
        assert!(has_a_source(variant), "{variant}");
    }
    for variant in [
        "\"it failed: {0}\")]\n    One(io::Error),",
        "\"it failed: {source}\")]\n    Two {\n        r#source: io::Error,\n    },",
        "transparent)]\n    Three(#[from] io::Error),",
    ] {
        assert!(!has_a_source(variant), "{variant}");
    }
}
