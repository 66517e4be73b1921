//! Group coordinators with real logs and replicas, without controllers or a network.

mod client;
mod consumer;
mod expiry;
mod faults;
mod node;
mod restart;
mod serving;
mod streams;
mod transactions;
