//! The sending half: a queue with a limit in bytes, which is also an HTTP body of gRPC frames.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderValue};
use http_body::Frame;
use prost::Message;
use prost::encoding::{encode_varint, encoded_len_varint};
use thiserror::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::{GRPC_HEADER_LEN, HEAD_TAG, PAYLOAD_TAG, SplicedMessage};

/// Small messages that are ready together are sent in one frame of about this size.
const COALESCE_BYTES: usize = 32 * 1024;
/// A payload up to this size is copied behind its head, which is cheaper for both sides than a separate frame.
const COPY_BYTES_MAX: usize = 32 * 1024;
/// Minimum size that a queued message counts, so that empty messages are limited, too.
const MESSAGE_COST_BYTES: usize = 256;

/// The receiver has closed the stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("the stream is closed")]
pub struct SendError;

type QueuedMessage<H> = (SplicedMessage<H>, QueuePermits);

/// The permits that a message holds until it is sent: from its sender's budget, and optionally from one that several
/// streams share.
struct QueuePermits {
    _own: OwnedSemaphorePermit,
    _shared: Option<OwnedSemaphorePermit>,
}

/// Queues messages. Cheap to clone. The stream ends when all clones are dropped.
pub struct SplicedSender<H> {
    queue: mpsc::UnboundedSender<QueuedMessage<H>>,
    budget: Arc<Semaphore>,
    budget_bytes: u32,
}

impl<H> Clone for SplicedSender<H> {
    fn clone(&self) -> Self {
        SplicedSender {
            queue: self.queue.clone(),
            budget: self.budget.clone(),
            budget_bytes: self.budget_bytes,
        }
    }
}

impl<H> SplicedSender<H> {
    /// Queues a message, after waiting until it fits into the budget. A message that is larger than the budget waits
    /// for an empty queue.
    pub async fn send(&self, message: SplicedMessage<H>) -> Result<(), SendError> {
        self.send_with(message, None).await
    }

    /// The same for a message that also holds a permit from a budget that several streams share.
    pub async fn send_with(
        &self,
        message: SplicedMessage<H>,
        shared: Option<OwnedSemaphorePermit>,
    ) -> Result<(), SendError> {
        let cost = self.cost(&message);
        let permit = self
            .budget
            .clone()
            .acquire_many_owned(cost)
            .await
            .map_err(|_| SendError)?;
        self.enqueue(message, permit, shared)
    }

    /// Queues a message at once, or returns it if the queue is full.
    pub fn try_send(&self, message: SplicedMessage<H>) -> Result<(), Result<SplicedMessage<H>, SendError>> {
        self.try_send_with(message, None)
    }

    /// The same for a message that also holds a permit from a budget that several streams share.
    pub fn try_send_with(
        &self,
        message: SplicedMessage<H>,
        shared: Option<OwnedSemaphorePermit>,
    ) -> Result<(), Result<SplicedMessage<H>, SendError>> {
        match self.budget.clone().try_acquire_many_owned(self.cost(&message)) {
            Ok(permit) => self.enqueue(message, permit, shared).map_err(Err),
            Err(tokio::sync::TryAcquireError::NoPermits) => Err(Ok(message)),
            Err(tokio::sync::TryAcquireError::Closed) => Err(Err(SendError)),
        }
    }

    fn enqueue(
        &self,
        message: SplicedMessage<H>,
        own: OwnedSemaphorePermit,
        shared: Option<OwnedSemaphorePermit>,
    ) -> Result<(), SendError> {
        let permits = QueuePermits {
            _own: own,
            _shared: shared,
        };
        self.queue.send((message, permits)).map_err(|_| SendError)
    }

    /// Returns another sender for the same queue with a separate budget.
    pub fn with_own_budget(&self, budget_bytes: u32) -> Self {
        let budget_bytes = budget_bytes.max(1);
        SplicedSender {
            queue: self.queue.clone(),
            budget: Arc::new(Semaphore::new(budget_bytes as usize)),
            budget_bytes,
        }
    }

    /// The limit of this sender's queue.
    pub fn budget_bytes(&self) -> u32 {
        self.budget_bytes
    }

    pub fn is_closed(&self) -> bool {
        self.queue.is_closed()
    }

    /// Returns when the receiver has closed the stream.
    pub async fn closed(&self) {
        self.queue.closed().await;
    }

    fn cost(&self, message: &SplicedMessage<H>) -> u32 {
        u32::try_from(message.payload.len() + MESSAGE_COST_BYTES)
            .unwrap_or(u32::MAX)
            .min(self.budget_bytes)
    }
}

/// Creates a sender and the HTTP body that sends its messages. `budget_bytes` limits the queue between them.
pub fn channel<H>(budget_bytes: u32) -> (SplicedSender<H>, SplicedBody<H>) {
    let budget_bytes = budget_bytes.max(1);
    let budget = Arc::new(Semaphore::new(budget_bytes as usize));
    let (queue, receiver) = mpsc::unbounded_channel();
    let sender = SplicedSender {
        queue,
        budget: budget.clone(),
        budget_bytes,
    };
    (
        sender,
        SplicedBody {
            queue: receiver,
            budget,
            frames: VecDeque::new(),
            state: State::Open,
            trailers: false,
        },
    )
}

#[derive(PartialEq)]
enum State {
    Open,
    /// All messages have been sent. A response still needs its trailers.
    Drained,
    Done,
}

/// The HTTP body. `trailers` is set on responses, which end with `grpc-status`.
pub struct SplicedBody<H> {
    queue: mpsc::UnboundedReceiver<QueuedMessage<H>>,
    budget: Arc<Semaphore>,
    frames: VecDeque<(Bytes, Option<QueuePermits>)>,
    state: State,
    trailers: bool,
}

impl<H> SplicedBody<H> {
    pub(super) fn with_trailers(mut self) -> Self {
        self.trailers = true;
        self
    }
}

impl<H> Drop for SplicedBody<H> {
    fn drop(&mut self) {
        self.budget.close();
    }
}

impl<H: Message> SplicedBody<H> {
    /// Encodes a message. A small payload is copied behind the head to `small`, and a large one gets separate frames.
    fn encode(&mut self, (message, permits): QueuedMessage<H>, small: &mut BytesMut) {
        let SplicedMessage { head, payload } = message;
        let head_len = head.encoded_len();
        let payload_len = payload.len();
        let mut message_len = 1 + encoded_len_varint(head_len as u64) + head_len;
        if payload_len > 0 {
            message_len += 1 + encoded_len_varint(payload_len as u64) + payload_len;
        }
        let copied_len = if payload_len <= COPY_BYTES_MAX {
            payload_len
        } else {
            0
        };
        small.reserve(GRPC_HEADER_LEN + message_len - payload_len + copied_len);
        small.put_u8(0);
        small.put_u32(u32::try_from(message_len).unwrap_or(u32::MAX));
        small.put_u8(HEAD_TAG);
        encode_varint(head_len as u64, small);
        head.encode_raw(small);
        if payload_len == 0 {
            return;
        }
        small.put_u8(PAYLOAD_TAG);
        encode_varint(payload_len as u64, small);
        if copied_len > 0 {
            for piece in payload {
                small.put_slice(&piece);
            }
            return;
        }
        self.frames.push_back((small.split().freeze(), None));
        for piece in payload {
            self.frames.push_back((piece, None));
        }
        if let Some(last) = self.frames.back_mut() {
            last.1 = Some(permits);
        }
    }

    /// Encodes queued messages to frames. Returns whether there is a frame to send.
    fn fill(&mut self, cx: &mut Context<'_>) -> bool {
        let mut small = BytesMut::new();
        while self.state == State::Open && self.frames.is_empty() && small.len() < COALESCE_BYTES {
            match self.queue.poll_recv(cx) {
                Poll::Ready(Some(queued)) => self.encode(queued, &mut small),
                Poll::Ready(None) => self.state = State::Drained,
                Poll::Pending => break,
            }
        }
        if !small.is_empty() {
            self.frames.push_back((small.freeze(), None));
        }
        !self.frames.is_empty()
    }
}

impl<H: Message + Unpin> http_body::Body for SplicedBody<H> {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if self.frames.is_empty() && !self.fill(cx) {
            if self.state == State::Drained {
                self.state = State::Done;
                if self.trailers {
                    let mut trailers = HeaderMap::new();
                    trailers.insert("grpc-status", HeaderValue::from_static("0"));
                    return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
                }
            }
            return if self.state == State::Done {
                Poll::Ready(None)
            } else {
                Poll::Pending
            };
        }
        // The permits are released with the message's last frame.
        let frame = self
            .frames
            .pop_front()
            .map(|(bytes, _permits)| Ok(Frame::data(bytes)));
        Poll::Ready(frame)
    }
}
