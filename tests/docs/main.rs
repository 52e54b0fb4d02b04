//! Checks that the code in the docs is the code that is compiled, and that all links have a target.

mod imports;
mod suites;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn read(path: impl AsRef<Path>) -> String {
    let path = path.as_ref();
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The files beneath a directory whose names end so, in order.
fn files(directory: &Path, ending: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).expect("the directory is there") {
        let path = entry.expect("its entries can be read").path();
        if path.is_dir() {
            found.extend(files(&path, ending));
        } else if path.to_string_lossy().ends_with(ending) {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// Returns the targets of a page's links within the repository, each as a path and a fragment.
fn links(page: &str) -> Vec<(&str, &str)> {
    let targets = page.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    let local = targets.filter(|target| !target.contains("://"));
    local.map(|target| target.split_once('#').unwrap_or((target, ""))).collect()
}

/// Returns the lines of a page that are outside its code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    page.split("```").step_by(2).flat_map(str::lines)
}

/// Returns the fragments that link to the headings of a page.
fn anchors(page: &str) -> Vec<String> {
    let headings = prose(page).filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| {
        let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        text.chars().filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter)).collect()
    };
    headings.map(anchor).collect()
}

fn all_pages() -> Vec<PathBuf> {
    let mut pages = files(&root().join("docs"), ".md");
    let others = [
        "README.md",
        "CHANGELOG.md",
        "examples/README.md",
        "examples/auction/README.md",
        "examples/orders/README.md",
        "examples/tenants/README.md",
        "tests/MAP.md",
        "vsr-kv/README.md",
    ];
    pages.extend(others.map(|name| root().join(name)));
    pages
}

/// Returns the pages that show whole programs of `examples`.
fn guide_pages() -> Vec<PathBuf> {
    let mut pages = files(&root().join("docs/replica"), ".md");
    pages.push(root().join("docs/axum.md"));
    pages
}

/// What stands between ```rust and ```.
fn rust_blocks(page: &str) -> Vec<&str> {
    let blocks = page.split("```rust\n").skip(1);
    blocks.map(|rest| rest.split("```").next().expect("a block has an end")).collect()
}

/// Whether all lines of `block` are in `source`, in this order, others between them: for a file that grows
/// from chapter to chapter.
fn grows_into(block: &str, source: &str) -> bool {
    let mut lines = source.lines();
    block.lines().all(|line| lines.any(|other| other == line))
}

#[test]
fn the_guide_shows_programs_that_are_compiled_and_all_of_them() {
    let programs: BTreeMap<PathBuf, String> = ["examples/replica/guide", "examples/billing/src"]
        .iter()
        .flat_map(|directory| files(&root().join(directory), ".rs"))
        .map(|path| (path.canonicalize().expect("it was listed"), read(&path)))
        .collect();
    let mut unshown: BTreeMap<&PathBuf, Vec<&str>> =
        programs.iter().map(|(path, program)| (path, program.lines().collect())).collect();
    let mut pages = String::new();
    for path in guide_pages() {
        let page = read(&path);
        let linked: Vec<_> = links(&page)
            .into_iter()
            .filter_map(|(link, _)| path.with_file_name(link).canonicalize().ok())
            .collect();
        for block in rust_blocks(&page) {
            let shown = programs.iter().find(|(source, program)| {
                let grows = source.ends_with("main.rs") && grows_into(block, program);
                linked.contains(source) && (program.contains(block) || grows)
            });
            let Some((source, _)) = shown else {
                panic!("{} shows what is in no program that it links to:\n{block}", path.display());
            };
            let left = unshown.get_mut(source).expect("it is one of them");
            for line in block.lines() {
                left.iter().position(|other| *other == line).map(|index| left.remove(index));
            }
        }
        pages += &page;
    }
    for (path, left) in unshown {
        // A reader's program begins without our headings, and what is named within the text is shown, too.
        let heading = |line: &str| line.starts_with("//!") || line.starts_with("#![expect(");
        let shown =
            |line: &str| line.is_empty() || heading(line) || pages.contains(&format!("`{line}`"));
        let left: Vec<_> = left.into_iter().map(str::trim).filter(|line| !shown(line)).collect();
        assert!(left.is_empty(), "{} is not shown whole: {left:#?}", path.display());
    }
}

/// Returns the lines of some code without their indentation, and without the markers of rustdoc's examples.
fn bare_lines(code: &str) -> Vec<&str> {
    code.lines().map(|line| line.trim().trim_start_matches("///").trim()).collect()
}

#[test]
fn every_example_of_the_manual_is_an_excerpt_of_compiled_code() {
    // The examples of the TCP transport are in its rustdoc, where they are tests.
    let sources: Vec<_> = ["examples", "vsr-actor/replica/src/transport/tcp"]
        .iter()
        .flat_map(|directory| files(&root().join(directory), ".rs"))
        .map(read)
        .collect();
    let sources: Vec<_> = sources.iter().map(|source| bare_lines(source)).collect();
    let is_compiled = |block: &str| {
        let block = bare_lines(block);
        sources.iter().any(|source| source.windows(block.len()).any(|lines| lines == block))
    };

    let mut unchecked = Vec::new();
    for path in files(&root().join("docs"), ".md").into_iter().chain([root().join("README.md")]) {
        // These have a stricter test above, and examples/server/build.rs compiles the first guide itself.
        if guide_pages().contains(&path) || path.starts_with(root().join("docs/guide")) {
            continue;
        }

        let page = read(&path);
        assert!(!page.contains("```rust,"), "{} has an unchecked example", path.display());

        let blocks = rust_blocks(&page).into_iter().filter(|block| !is_compiled(block));
        unchecked.extend(blocks.map(|block| format!("{}:\n{block}", path.display())));
    }
    assert!(unchecked.is_empty(), "these are in no file of examples/:\n{}", unchecked.join("\n"));
}

#[test]
fn every_file_of_the_manuals_examples_is_compiled() {
    let directory = root().join("examples/manual");
    let main = read(directory.join("main.rs"));

    for path in files(&directory, ".rs") {
        let name = path.file_stem().and_then(|name| name.to_str()).expect("the name is text");
        assert!(name == "main" || main.contains(&format!("\nmod {name};")), "main.rs lacks {name}");
    }
}

#[test]
fn links_lead_to_files_and_headings_that_exist() {
    let mut broken = Vec::new();
    for path in all_pages() {
        for (link, fragment) in links(&read(&path)) {
            let target = if link.is_empty() { path.clone() } else { path.with_file_name(link) };
            let has_heading = || anchors(&read(&target)).iter().any(|anchor| anchor == fragment);
            if !(target.exists() && (fragment.is_empty() || has_heading())) {
                broken.push(format!("{} links to {link}#{fragment}", path.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn the_book_lists_every_page() {
    let docs = root().join("docs");
    let summary = read(docs.join("SUMMARY.md"));

    for path in files(&docs, ".md") {
        let name = path.strip_prefix(&docs).expect("it was found there").display().to_string();
        assert!(name == "SUMMARY.md" || summary.contains(&format!("({name})")), "{name}");
    }
}

#[test]
fn the_readmes_show_the_examples_as_they_are() {
    for (page, example, library) in [
        ("README.md", "accounts", "vsr_server"),
        ("README.md", "counter", "vsr_replica"),
        ("vsr-actor/replica/README.md", "counter", "vsr_replica"),
        ("vsr-actor/README.md", "counter", "vsr_actor"),
    ] {
        let source = read(root().join(format!("examples/{example}.rs")));
        let source = source.replace("vsr_replica", library);
        let code = &source[source.find("use vsr_").expect("the first line of code")..];
        assert!(read(root().join(page)).contains(code), "{page} and examples/{example}.rs differ");
    }
}
