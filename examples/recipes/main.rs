//! The recipes of `docs/recipes.md`. Each module stands alone, and ends with its tests.

mod calendar;
mod payments;
mod pool;
#[path = "../guide/actors/review.rs"]
mod review;
mod subscription;
mod webhook;
