//! The schema registry's REST API: serves HTTP on a client's connection, and carries out the registry's decisions.

mod authentication;
mod body_memory;
mod execution;
mod media_type;

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_TYPE, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderValue, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use strom_grpc_client::MetadataCache;
use strom_schema_registry::{RegistryError, Request};
use strom_security::authorizer::Authorizer;
use strom_tasks::Clock;
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::time::sleep;

use self::authentication::Authentication;
use self::body_memory::BodyMemory;
use self::execution::{Answer, Executor};
use super::SchemaRegistry;
use crate::audit::Audit;
use crate::handshake_permits::HandshakePermits;
use crate::login::LoginFailure;
use crate::net::{ClientStream, CloseReason, ConnectionInfo};

/// Room for the largest schema with its escapes.
const REQUEST_BYTES_MAX: usize = 4 << 20;
const HEAD_BYTES_MAX: usize = 64 << 10;
/// A connection closes if no request has begun for this long. This also ends slow uploads and downloads.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// What the REST API needs from the gateway's state. It is a trait because that state contains the registry.
pub(crate) trait Gateway: Send + Sync {
    fn schema_registry(&self) -> &SchemaRegistry;
    fn clock(&self) -> &Clock;
    fn metadata(&self) -> &MetadataCache;
    fn authorizer(&self) -> Option<&Authorizer>;
    fn audit(&self) -> &Audit;
    fn handshake_permits(&self) -> &HandshakePermits;
    fn login_failed(&self, connection: &ConnectionInfo, failure: &LoginFailure);
}

/// What the registry's connections share.
pub(crate) struct RestApi {
    gateway: Arc<dyn Gateway>,
    executor: Executor,
    requests: BodyMemory,
    responses: BodyMemory,
}

impl RestApi {
    pub(crate) fn new(gateway: Arc<dyn Gateway>) -> Self {
        RestApi {
            executor: Executor::new(gateway.clone()),
            requests: BodyMemory::new(),
            responses: BodyMemory::new(),
            gateway,
        }
    }

    /// `unauthenticated` is dropped once the client has authenticated.
    pub(crate) async fn serve(
        &self,
        stream: ClientStream,
        info: ConnectionInfo,
        unauthenticated: impl Send + 'static,
    ) -> CloseReason {
        let stop = info.stop.clone();
        let authentication = Authentication::new(self.gateway.clone(), info, Box::new(unauthenticated));
        let has_begun = Notify::new();
        let service = service_fn(|request| {
            has_begun.notify_one();
            let response = Box::pin(self.respond(&authentication, request));
            async move { Ok::<_, !>(response.await) }
        });
        let mut builder = http1::Builder::new();
        let connection = builder
            .max_buf_size(HEAD_BYTES_MAX)
            .serve_connection(TokioIo::new(stream), service);
        let (mut connection, mut is_stopping) = (pin!(connection), false);
        loop {
            tokio::select! {
                served = &mut connection => {
                    return served.map_or_else(|error| CloseReason::Io(io::Error::other(error)), |()| CloseReason::EndOfStream);
                }
                () = stop.cancelled(), if !is_stopping => {
                    is_stopping = true;
                    connection.as_mut().graceful_shutdown();
                }
                () = has_begun.notified() => {}
                () = sleep(IDLE_MAX) => return CloseReason::Idle,
            }
        }
    }

    async fn respond(
        &self,
        authentication: &Authentication,
        request: http::Request<Incoming>,
    ) -> Response<Full<Bytes>> {
        let media_type = media_type::of_response(request.headers());
        let answer = async {
            media_type.ok_or(RegistryError::NotAcceptable)?;
            let Answer { body, has_written } = self.answer(authentication, request).await?;
            let status = if body.is_empty() {
                StatusCode::NO_CONTENT
            } else {
                StatusCode::OK
            };
            let body = if has_written {
                body.into()
            } else {
                self.responses.count(body)?
            };
            Ok::<_, RegistryError>((status, body))
        };
        let (status, body) = answer.await.unwrap_or_else(|error| {
            let status = StatusCode::from_u16(error.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
            let text = error.body();
            (
                status,
                self.responses
                    .count(text)
                    .unwrap_or_else(|busy| busy.body().into()),
            )
        });
        self.gateway
            .schema_registry()
            .metrics
            .count_response(status.as_u16());
        let mut response = Response::new(Full::new(body));
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(
            CONTENT_TYPE,
            HeaderValue::from_static(media_type.unwrap_or(media_type::DEFAULT)),
        );
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(
                WWW_AUTHENTICATE,
                HeaderValue::from_static("Basic realm=\"Strom\", charset=\"UTF-8\""),
            );
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn answer(
        &self,
        authentication: &Authentication,
        request: http::Request<Incoming>,
    ) -> Result<Answer, RegistryError> {
        let (head, body) = request.into_parts();
        let client = authentication.client(&head.headers).await?;
        let (body, _memory) = self.receive(body).await?;
        if !body.is_empty() && !media_type::is_readable(&head.headers) {
            return Err(RegistryError::UnsupportedMediaType);
        }
        let target = head.uri.path_and_query().map_or("/", |target| target.as_str());
        let request = Request::parse(head.method.as_str(), target, body)?;
        self.executor.execute(client, request).await
    }

    /// Takes memory as the bytes arrive, not for the length that the client announces.
    async fn receive(
        &self,
        mut body: Incoming,
    ) -> Result<(Vec<u8>, Vec<OwnedSemaphorePermit>), RegistryError> {
        let (mut received, mut memory, mut counted) = (Vec::new(), Vec::new(), 0);
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| RegistryError::BadRequest(error.to_string()))?;
            let data = frame.into_data().unwrap_or_default();
            let length = received.len() + data.len();
            if length > REQUEST_BYTES_MAX {
                return Err(RegistryError::RequestTooLarge(REQUEST_BYTES_MAX));
            }
            if let Some(permit) = self.requests.reserve(length - counted)? {
                memory.push(permit);
                counted = length;
            }
            received.extend_from_slice(&data);
        }
        Ok((received, memory))
    }
}
