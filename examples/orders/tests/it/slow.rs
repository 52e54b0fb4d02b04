//! The order service in the simulator.

mod samples;
mod simulation;

use orders::{domain::*, provider::Provider};
use samples::*;
use vsr_actor::actors::workflows::*;
