//! Three servers with an archive, through kills, outages and the loss of all disks.
//!
//! `.ci/run` runs the tests in `directory`, and `.ci/release archive` those in `s3`.

mod directory;
#[cfg(feature = "buckets")]
mod disaster;
mod group;
mod judge;
#[cfg(feature = "buckets")]
mod s3;
#[cfg(feature = "buckets")]
mod seaweed;
mod snapshot;
