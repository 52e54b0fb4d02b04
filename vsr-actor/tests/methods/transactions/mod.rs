//! An example for each rule of transactions. The simulation in `tests/it` draws them at random, with faults.

mod group;
pub(crate) mod hangs;
mod names;
mod test_kits;
pub(crate) mod wallet;
