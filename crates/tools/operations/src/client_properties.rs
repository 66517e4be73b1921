//! The keys of client properties that name a cluster and its admin servers.

/// The property with the addresses, as Kafka's clients name it.
pub const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
/// The property with the admin HTTP servers of the nodes.
pub const ADMIN_SERVERS: &str = "strom.admin.servers";
/// The property with the token of the admin servers.
pub const ADMIN_TOKEN: &str = "strom.admin.token";
