//! Opens spliced streams on any transport, and accepts them on a server.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use http::{HeaderValue, Request, Response, header};
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tower_service::Service;

use super::{SplicedBody, SplicedStream};

/// Header of a produce stream: `<sender uuid>/<generation>`. A broker ends a sender's older streams when a newer one
/// arrives, so that after a reconnect no old request is handled after a new one.
pub const PRODUCE_STREAM_HEADER: &str = "x-strom-lane";
/// The number of fetch streams that the gateway may open to this broker. They share the memory for its replies.
pub const FETCH_STREAMS_HEADER: &str = "x-strom-fetch-streams";

/// Calls the bidirectional method at `path` (`/package.Service/Method`). Returns the stream of replies.
pub async fn open<T, S, R>(
    mut transport: T,
    path: &'static str,
    headers: MetadataMap,
    requests: SplicedBody<S>,
    message_bytes_max: usize,
) -> Result<SplicedStream<R>, Status>
where
    T: Service<Request<Body>, Response = Response<Body>>,
    T::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    S: Message + Unpin + 'static,
    R: Message + Default,
{
    std::future::poll_fn(|cx| transport.poll_ready(cx))
        .await
        .map_err(|e| Status::from_error(e.into()))?;
    let mut request = Request::new(Body::new(requests));
    *request.headers_mut() = headers.into_headers();
    *request.method_mut() = http::Method::POST;
    *request.uri_mut() = http::Uri::from_static(path);
    *request.version_mut() = http::Version::HTTP_2;
    request
        .headers_mut()
        .insert(header::TE, HeaderValue::from_static("trailers"));
    request
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    let response = transport
        .call(request)
        .await
        .map_err(|e| Status::from_error(e.into()))?;
    if let Some(status) = Status::from_header_map(response.headers())
        && status.code() != tonic::Code::Ok
    {
        return Err(status);
    }
    Ok(SplicedStream::new(response.into_body(), message_bytes_max))
}

/// Returns the requests of an accepted call.
pub fn accept<H: Message + Default>(request: Request<Body>, message_bytes_max: usize) -> SplicedStream<H> {
    SplicedStream::new(request.into_body(), message_bytes_max)
}

/// Returns the response of an accepted call, which sends the replies.
pub fn respond<H: Message + Unpin + 'static>(replies: SplicedBody<H>) -> Response<Body> {
    let mut response = Response::new(Body::new(replies.with_trailers()));
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

/// The spliced methods of a gRPC service. Servers implement this trait.
pub trait SplicedMethods: Clone + Send + Sync + 'static {
    /// `package.Service`.
    const NAME: &'static str;

    /// Serves a method. `None` if the service does not have it.
    fn call(&self, method: &str, request: Request<Body>) -> Option<Response<Body>>;
}

/// Adapts [`SplicedMethods`] to a tower service, for tonic's router and the in-process transport.
#[derive(Clone)]
pub struct SplicedServer<M>(pub M);

impl<M: SplicedMethods> tonic::server::NamedService for SplicedServer<M> {
    const NAME: &'static str = M::NAME;
}

impl<M: SplicedMethods> Service<Request<Body>> for SplicedServer<M> {
    type Response = Response<Body>;
    type Error = !;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, !>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let path = request.uri().path().to_owned();
        let method = path.rsplit('/').next().unwrap_or_default();
        let response = self
            .0
            .call(method, request)
            .unwrap_or_else(|| Status::unimplemented(format!("no spliced method {path}")).into_http());
        Box::pin(std::future::ready(Ok(response)))
    }
}
