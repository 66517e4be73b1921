//! Tests as text files: commands, each followed by the output that it must have.
//!
//! ```text
//! # A comment.
//! > join g alice proto=range
//!   alice <- join id=alice-1 gen=1 range leader=alice-1
//! ```

mod command;
mod random;
mod scenarios;

pub use command::{Command, error_named};
pub use random::Random;
pub use scenarios::check_scenarios;
