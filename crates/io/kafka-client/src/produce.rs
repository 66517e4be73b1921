//! Writes records, in pipelined batches or in transactions.

pub mod partitioner;
pub mod producer;
mod replies;
mod sender;
pub mod single_batch;
pub mod transactional_producer;
