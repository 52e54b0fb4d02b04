//! An example for each rule of transactions. The simulation in `tests/it` draws them at random, with faults.

mod group;
mod test_kits;
pub(crate) mod wallet;
