//! Checks that no test is left out of both `cargo test` and `cargo test --test 'slow_*'`.

use crate::{files, read, root};
use std::fs;

#[test]
fn a_program_is_named_slow_exactly_if_plain_cargo_test_skips_it() {
    let mut slow_count = 0;
    for directory in ["examples", "tests", "vsr-actor", "vsr-core", "vsr-kv"] {
        for path in files(&root().join(directory), "Cargo.toml") {
            for target in read(&path).split("[[test]]").skip(1) {
                let target = target.split("\n[").next().unwrap_or(target);
                let is_slow = target.contains("name = \"slow_");
                assert_eq!(
                    is_slow,
                    target.contains("test = false"),
                    "{}: {target}",
                    path.display()
                );
                slow_count += usize::from(is_slow);
            }
        }
    }
    assert!(slow_count > 0);
}

#[test]
fn each_module_of_a_divided_suite_is_in_one_of_its_programs() {
    let slow_roots = ["examples", "tests", "vsr-actor"]
        .into_iter()
        .flat_map(|directory| files(&root().join(directory), "slow.rs"))
        .filter(|path| path.with_file_name("main.rs").exists());

    let mut module_count = 0;
    for slow in slow_roots {
        let suite = slow.parent().expect("it is a file");
        let manifest = suite.ancestors().find(|above| above.join("Cargo.toml").exists());
        let manifest = read(manifest.expect("it is in a package").join("Cargo.toml"));
        let roots = read(&slow) + &read(suite.join("main.rs"));

        for entry in fs::read_dir(suite).expect("it was listed").flatten() {
            let name = entry.file_name().into_string().expect("it is text");
            let is_module = name.ends_with(".rs") || entry.path().join("mod.rs").exists();
            let is_program = name == "main.rs" || manifest.contains(&format!("{name}\""));
            if is_module && !is_program {
                let declaration = format!("mod {};", name.trim_end_matches(".rs"));
                assert!(roots.contains(&declaration), "{} has no `{declaration}`", suite.display());
                module_count += 1;
            }
        }
    }
    assert!(module_count > 50, "only {module_count} modules were found");
}
