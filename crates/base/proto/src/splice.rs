//! Sends and receives gRPC messages whose last field is a large `bytes payload`, without copying the payload.
//!
//! On the wire a [`SplicedMessage`] is an ordinary gRPC message `{ H head = 1; bytes payload = 15; }`, so it works
//! with any gRPC peer. tonic's codec copies every message twice. This one passes the payload's `Bytes` unchanged to
//! HTTP/2, or directly to a receiver in the same process. See tests/bench/OVERVIEW.md for measurements.

mod body;
mod call;
mod payload;
mod stream;

pub use body::{SendError, SplicedBody, SplicedSender, channel};
pub use call::{
    FETCH_STREAMS_HEADER, PRODUCE_STREAM_HEADER, SplicedMethods, SplicedServer, accept, open, respond,
};
pub use payload::{Payload, PayloadTooShort};
pub use stream::{SpliceError, SplicedStream};

/// Field number of the head, wire type 2.
const HEAD_TAG: u8 = 1 << 3 | 2;
/// Field number 15 of the payload, wire type 2.
const PAYLOAD_TAG: u8 = 15 << 3 | 2;
/// Compression flag and length in front of each gRPC message.
const GRPC_HEADER_LEN: usize = 5;

/// A message with a prost head, and a payload in any number of pieces.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SplicedMessage<H> {
    pub head: H,
    pub payload: Payload,
}

impl<H> SplicedMessage<H> {
    pub fn new(head: H, payload: impl Into<Payload>) -> Self {
        SplicedMessage {
            head,
            payload: payload.into(),
        }
    }
}

#[cfg(test)]
mod tests;
