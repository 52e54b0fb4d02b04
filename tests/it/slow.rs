//! The slow tests of `vsr-test`: actors in the simulator, and the conformance suite for transports.

mod fresh_seeds;
mod transports;

mod simulation {
    mod actors;
}
