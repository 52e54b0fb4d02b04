//! Cargo.toml lists the build dependencies only for their features, which cargo would report as unused.

use {syn as _, syn_2 as _};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}
