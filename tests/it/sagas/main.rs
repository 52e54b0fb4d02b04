//! Sagas on the real engine. `judge` generates programs and faults, and the other modules have single cases.

mod bank;
mod children;
mod costs;
mod deploys;
mod group;
mod judge;
mod mistakes;
mod plain;
mod questions;
mod restores;
mod rules;
mod stored;
mod test_kit;
