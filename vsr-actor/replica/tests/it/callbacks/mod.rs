//! The GenServer-style API.

mod accepted;
mod busy;
mod calls;
mod desk;
mod ends;
mod jobs;
mod joining;
mod missing_hooks;
mod overrides;
mod panics;
mod peers;
mod roles;
mod seeded_jobs;
mod slow;
mod time;
