//! Waits for the reply to a request, and decodes it. Only the decoding depends on the type of the response.

use std::marker::PhantomData;

use bytes::Bytes;
use futures::future::BoxFuture;
use strom_kafka_codec::{ApiKey, DecodeError, Response, decode_response_frame};
use tokio::sync::oneshot;

use super::{Shared, lock};
use crate::{Address, Deadline, KafkaError};

/// A reply that has not arrived yet.
#[derive(Debug)]
pub struct Reply<R> {
    pub(crate) frame: PendingFrame,
    response: PhantomData<fn() -> R>,
}

impl<R: Response> Reply<R> {
    pub(super) fn new(frame: PendingFrame) -> Self {
        Reply {
            frame,
            response: PhantomData,
        }
    }

    /// Waits for the reply. Returns [`KafkaError::Lost`] if the connection fails.
    pub async fn wait(self, deadline: Deadline) -> Result<R, KafkaError> {
        self.frame.wait(deadline).await?.decode()
    }
}

#[derive(Debug)]
pub(super) struct SentRequest {
    pub(super) api: ApiKey,
    pub(super) correlation_id: i32,
    pub(super) version: i16,
    pub(super) address: Address,
}

impl SentRequest {
    fn lost(&self, reason: String) -> KafkaError {
        KafkaError::lost(&self.address, self.api, reason)
    }

    fn check_correlation(&self, id: i32) -> Result<(), KafkaError> {
        match id == self.correlation_id {
            true => Ok(()),
            false => Err(self.lost(format!("correlation id {id} instead of {}", self.correlation_id))),
        }
    }

    fn malformed(&self, source: DecodeError) -> KafkaError {
        KafkaError::Malformed {
            address: self.address.to_string(),
            api: self.api,
            source,
        }
    }
}

#[derive(Debug)]
pub(crate) struct PendingFrame {
    pub(super) receiver: oneshot::Receiver<Bytes>,
    pub(super) shared: Shared,
    pub(super) request: SentRequest,
}

impl PendingFrame {
    pub(crate) fn wait(self, deadline: Deadline) -> BoxFuture<'static, Result<ReplyFrame, KafkaError>> {
        let PendingFrame {
            receiver,
            shared,
            request,
        } = self;
        Box::pin(async move {
            let lost = |_| request.lost(lock(&shared).broken.clone().unwrap_or_default());
            let what = || format!("{} to {}", request.api, request.address);
            let outcome = deadline.run(what, async { receiver.await.map_err(lost) }).await;
            if outcome.as_ref().is_err_and(KafkaError::is_timeout) {
                lock(&shared).is_stalled = true;
            }
            outcome.map(|bytes| ReplyFrame { bytes, request })
        })
    }
}

/// A reply that has arrived.
pub(crate) struct ReplyFrame {
    bytes: Bytes,
    request: SentRequest,
}

impl ReplyFrame {
    pub(crate) fn decode<R: Response>(self) -> Result<R, KafkaError> {
        let ReplyFrame { bytes, request } = self;
        match decode_response_frame(bytes, request.version) {
            Ok((id, response)) => request.check_correlation(id).map(|()| response),
            Err(source) => Err(request.malformed(source)),
        }
    }
}
