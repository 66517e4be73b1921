//! Shared by the server, the handlers and the metrics: connections with their addresses, limits, memory and replies.

mod activity;
mod address;
mod broker_hosts;
mod client_stream;
mod connection_info;
mod file_reply;
mod limits;
mod memory_budget;
mod reply;
mod reply_limit;
mod throttle;

pub(crate) use activity::{ConnectionActivity, PendingRequest};
pub(crate) use address::Address;
pub(crate) use broker_hosts::BrokerHosts;
pub(crate) use client_stream::ClientStream;
pub(crate) use connection_info::{CloseReason, ConnectionInfo};
pub(crate) use file_reply::FileReply;
pub(crate) use limits::{AcceptRate, Admission, ConnectionCounts, ExceededLimit, FileUsage};
pub(crate) use memory_budget::{MemoryBudget, MemoryPermit, SMALL_REPLY_BYTES};
pub(crate) use reply::{Reply, ReplyFuture, RequestFailure};
pub(crate) use reply_limit::ReplyLimit;
pub(crate) use throttle::Throttle;
