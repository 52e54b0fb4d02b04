//! The command `recovery`, and the answers that it advises, after a restore by the setting. The mock's books judge them.

mod backup;
mod disaster;
mod rewind;
mod scene;
