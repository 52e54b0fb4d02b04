//! Passwords and tokens, and a limit on how fast they can be guessed.

mod password;
mod throttle;

pub use password::Password;
pub use throttle::{AuthThrottle, Crowded};
