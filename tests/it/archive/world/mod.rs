//! A group with an archive, and all that surrounds it: the store, the network, the disks, the customers and the
//! receiver of effects.

mod billing;
mod bucket;
mod customers;
mod diary;
mod disks;
mod group;
mod network;
mod receiver;
mod restoring;
mod shop;
mod subject;
mod weather;

pub(crate) use billing::Load;
pub(crate) use bucket::{Bucket, Requests};
pub(crate) use diary::Diary;
pub(crate) use disks::CommittedLog;
pub(crate) use group::{ArchivedGroup, Settings};
pub(crate) use receiver::{Arrival, Receiver};
pub(crate) use restoring::Listing;
pub(crate) use shop::{Instruction, Mail, Order, Shop, Wallet};
pub(crate) use subject::{Note, Subject};
pub(crate) use weather::{Outage, Weather};

use std::time::Duration;
use vsr_actor::archive::Keys;

pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const MINUTE: Duration = Duration::from_secs(60);
pub(crate) const HOUR: Duration = Duration::from_secs(3600);

/// Returns a key file with these keys. Number 0 stands for no encryption.
pub(crate) fn keys(numbers: &[u64]) -> Keys {
    let line = |number: &u64| match number {
        0 => "none\n".into(),
        _ => format!("{number:064x}\n"),
    };
    Keys::parse(numbers.iter().map(line).collect::<String>().as_bytes()).unwrap()
}
