//! Two structs with one name. The compiler stops after this mistake, so it has a file of its own. `.ci/mistakes` looks for
//! the text after each `//~` in the errors of that line.
use vsr_server::prelude::*;

#[derive(Default, Serialize, Deserialize)]
struct Door;

#[actor(name = "door")]
impl Door {
    #[message] fn open(&mut self) {}
}

#[derive(Default, Serialize, Deserialize)]
struct Window;

#[actor(name = "window")] //~ `Open` is defined multiple times
impl Window {
    #[message] fn open(&mut self) {} //~ to_rename_Open_add_the_option_struct_to_its_mark
}
