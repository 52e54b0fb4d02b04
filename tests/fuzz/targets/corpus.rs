//! Seeds the corpus, which is not committed.

use std::{fs, path::Path};

/// Writes valid inputs to the directory where `cargo fuzz run` looks for the corpus of `target`.
pub(crate) fn write(target: &str, seeds: Vec<Vec<u8>>) {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target);
    fs::create_dir_all(&corpus).expect("cannot create the corpus directory");
    for (number, seed) in seeds.iter().enumerate() {
        fs::write(corpus.join(format!("seed-{number}")), seed)
            .expect("cannot write to the corpus directory");
    }
}
