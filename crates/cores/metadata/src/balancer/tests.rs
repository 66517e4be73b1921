//! The balancer with its default times, on a model of brokers and disks.

mod balance;
mod cluster;
mod free_space;
mod random;
mod repair;
mod requests;
mod stalls;
