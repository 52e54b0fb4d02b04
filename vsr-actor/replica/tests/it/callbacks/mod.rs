//! The GenServer-style API.

mod accepted;
mod busy;
mod calls;
mod desk;
mod ends;
mod joining;
mod overrides;
mod panics;
mod peers;
mod slow;
mod time;
