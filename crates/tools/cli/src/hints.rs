//! Adds hints to the errors of clusters and services, such as a similar name that exists.

pub(crate) mod service_error;
pub(crate) mod similar_command;
pub(crate) mod similar_name;
