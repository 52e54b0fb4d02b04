//! Passwords and tokens, a limit on how fast they can be guessed, and what they prove about an operator.

mod operator;
mod password;
mod record;
mod throttle;

pub(crate) use operator::Operator;
pub use password::Password;
pub(crate) use record::{Change, RECORD_TARGET, Record};
pub use throttle::{AuthThrottle, Crowded};
