//! The benchmarks of the library, and the code that the two binaries of this package share.

pub mod archiving;
pub mod callers;
pub mod deployed;
pub mod deployment;
pub mod memory;
pub mod report;
pub mod results;
mod rounds;
pub mod sizes;
mod workload;
