//! A node: the roles (controller, broker, gateway) that run in one process. The binary and the tests start nodes
//! through this crate.
//!
//! ```text
//! Settings ─▶ NodeConfig ─▶ Node::bind (all sockets) ─▶ Node::run: controller, broker, gateway start in this order
//!                                                       and stop in the reverse one
//! ```
//! Roles in the same process call each other directly, and those in other processes by gRPC.

mod config;
mod environment;
mod error;
mod join_quorum;
mod known_controllers_file;
mod node;
mod roles;

pub use config::{ConfigError, NodeConfig, PerListener};
pub use environment::Environment;
pub use error::NodeError;
pub use node::Node;
pub use strom_controller::SurvivingController;
