//! The context of a request in its handler, and how its reply is encoded.

use std::future::Future;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::pin::Pin;
use std::sync::Arc;

use strom_kafka_codec::{
    ApiKey, Chunks, Decoder, ErrorScope, Gap, Request, Response, encode_response_frame_with_gaps,
};
use strom_security::quota::QuotaKey;
use strom_types::BrokerId;

use super::Access;
use crate::audit::AuditedRequest;
use crate::error_codes::{kafka, replace_unexpected_codes};
use crate::gateway_state::GatewayState;
use crate::net::{ConnectionInfo, Reply, ReplyFuture, RequestFailure, SMALL_REPLY_BYTES};
use crate::slow_requests::record_error;

/// A started request.
pub(crate) enum Start {
    /// The next request may start right away.
    Now(ReplyFuture),
    /// The next request may start when the outer future is complete: it sends this request to the brokers, which keeps
    /// the order. The inner future waits for the reply.
    InOrder(Pin<Box<dyn Future<Output = Result<ReplyFuture, RequestFailure>> + Send>>),
}

/// The context of a request. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Call {
    pub gateway: Arc<GatewayState>,
    pub connection: Arc<ConnectionInfo>,
    pub version: i16,
    pub correlation_id: i32,
    pub client_id: Option<Arc<str>>,
    pub api: ApiKey,
    /// The permissions that the API requires.
    pub access: Access,
}

impl Call {
    pub(crate) fn client_id(&self) -> &str {
        self.client_id.as_deref().unwrap_or("")
    }

    /// Identifies the client by address and client id, so the number stays the same when the client reconnects.
    pub(crate) fn client_number(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.connection.peer.ip(), self.client_id()).hash(&mut hasher);
        hasher.finish()
    }

    /// The broker id whose address the client used; `None` on a bootstrap address.
    pub(crate) fn addressed_broker(&self) -> Option<BrokerId> {
        self.connection.broker
    }

    pub(crate) fn audited(&self) -> AuditedRequest<'_> {
        AuditedRequest {
            client: self.connection.login.client(),
            client_id: self.client_id(),
            api: self.api.name(),
        }
    }

    /// Charges the client's quota, and throttles the connection if the quota is exceeded.
    pub(crate) fn charge(&self, key: QuotaKey, amount: f64) {
        self.gateway
            .charge(&self.connection, self.client_id(), key, amount);
    }

    /// The number of bytes that the client may fetch at once within its quota.
    pub(crate) fn fetch_burst(&self) -> u32 {
        self.gateway.fetch_burst(&self.connection, self.client_id())
    }

    pub(crate) fn frame<R: Request>(&self, mut response: R::Response) -> Result<Reply, RequestFailure> {
        let frame = self.encode::<R>(&mut response)?;
        let is_large = frame.len() > SMALL_REPLY_BYTES;
        let memory = is_large.then(|| self.gateway.memory().take(frame.len()));
        Ok(Reply::Frame(frame, memory))
    }

    pub(crate) fn encode<R: Request>(&self, response: &mut R::Response) -> Result<Chunks, RequestFailure> {
        self.encode_with_gaps::<R>(response, []).map(|(frame, _)| frame)
    }

    /// See [`encode_response_frame_with_gaps`].
    pub(crate) fn encode_with_gaps<R: Request>(
        &self,
        response: &mut R::Response,
        missing: impl IntoIterator<Item = usize>,
    ) -> Result<(Chunks, Vec<Gap>), RequestFailure> {
        let metrics = self.gateway.metrics();
        metrics.count_replaced_codes(replace_unexpected_codes(self.version, response));
        record_error(metrics.count_errors(self.version, response));
        if let Some(throttled_ms) = self.connection.throttle.ahead_ms()
            && let Some(throttle_time) = response.throttle_time_ms()
        {
            *throttle_time = throttled_ms;
        }
        Ok(encode_response_frame_with_gaps(
            self.correlation_id,
            self.version,
            response,
            missing,
        )?)
    }
}

/// Decodes a request, calls `handler`, and encodes the reply.
pub(crate) fn unary<R, F, Fut>(call: Call, body: Decoder, handler: F) -> Start
where
    R: Request + Send + 'static,
    R::Response: Send,
    F: FnOnce(Call, R) -> Fut + Send + 'static,
    Fut: Future<Output = R::Response> + Send,
{
    let request = match decode::<R>(&call, body) {
        Ok(request) => request,
        Err(failure) => return Start::Now(Box::pin(std::future::ready(Err(failure)))),
    };
    if let Some(refused) = refused::<R>(&call) {
        return Start::Now(Box::pin(std::future::ready(refused)));
    }
    Start::Now(Box::pin(async move {
        let response = handler(call.clone(), request).await;
        call.frame::<R>(response)
    }))
}

/// The error reply if the client lacks a permission that the whole request requires.
fn refused<R: Request>(call: &Call) -> Option<Result<Reply, RequestFailure>> {
    let Access::Cluster(operation) = call.access else {
        return None;
    };
    let refusal = call.check_cluster(operation).err()?;
    let mut response = R::Response::default();
    response.error_codes(call.version, &mut |scope, code| {
        if scope == ErrorScope::Whole {
            *code = kafka(refusal);
        }
    });
    Some(call.frame::<R>(response))
}

/// Decodes the request. As in Kafka, trailing bytes are ignored: librdkafka 2.16 sends three extra bytes in Metadata
/// v13.
pub(crate) fn decode<R: Request>(call: &Call, mut body: Decoder) -> Result<R, RequestFailure> {
    Ok(body.message::<R>(call.version)?)
}
