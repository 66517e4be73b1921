//! What gateways of Strom report about their clients on their admin servers.

pub mod connected_clients;
pub mod slow_requests;
