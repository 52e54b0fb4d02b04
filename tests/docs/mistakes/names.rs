//! Structs that hide the prelude. `.ci/mistakes` looks for the text after each `//~` in the errors of that line.
use vsr_server::prelude::*;

#[derive(Default, Serialize, Deserialize)]
struct Door;

#[actor(name = "door")]
impl Door {
    #[message] fn open(&mut self) {}
    #[query] fn result(&self) -> u64 { 0 } //~ add `struct = ResultCall` to its mark
    #[query(struct = Option)] fn option(&self) -> u64 { 0 }
}
