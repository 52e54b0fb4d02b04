//! Tests of the order service: alone, and as real processes. `slow.rs` simulates it.

#[cfg(unix)]
mod archive;
#[cfg(unix)]
mod browser;
#[cfg(unix)]
mod bulk;
#[cfg(unix)]
mod carrier;
#[cfg(unix)]
mod chaos;
#[cfg(unix)]
mod commands;
#[cfg(unix)]
mod deployment;
#[cfg(unix)]
mod feed;
#[cfg(unix)]
mod gateway;
#[cfg(unix)]
mod load;
#[cfg(target_os = "linux")]
mod memory;
#[cfg(unix)]
mod openapi;
#[cfg(unix)]
mod operator;
#[cfg(unix)]
mod outage;
#[cfg(unix)]
mod ports;
#[cfg(unix)]
mod provider;
#[cfg(unix)]
mod questions;
#[cfg(unix)]
mod recovery;
#[cfg(unix)]
mod released;
#[cfg(unix)]
mod restoring;
mod samples;
#[cfg(unix)]
mod shop;
#[cfg(unix)]
mod timeline;
#[cfg(unix)]
mod tracking;
mod unit;
#[cfg(unix)]
mod upgrade;

use orders::{domain::*, provider::Provider};
use samples::*;
use vsr_actor::actors::workflows::*;
