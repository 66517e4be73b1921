//! The gRPC services of a process, which its roles add when they start.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::{Request, Response};
use strom_locks::RwLock;
use strom_telemetry::trace_context;
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;
use tower::Service;
use tracing::Instrument;

/// The gRPC services that are available so far. The server already runs before the last role has started, because a
/// quorum must form before a broker can register.
#[derive(Clone, Default)]
pub struct Services {
    by_name: Arc<RwLock<BTreeMap<&'static str, Routes>>>,
}

impl Services {
    /// Adds services by their names, such as `package.Service`.
    pub fn add(&self, names: &[&'static str], routes: &Routes) {
        let mut by_name = self.by_name.write();
        for name in names {
            by_name.insert(name, routes.clone());
        }
    }
}

impl<B> Service<Request<B>> for Services
where
    B: http_body::Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    type Response = Response<Body>;
    type Error = !;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, !>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let request = request.map(Body::new);
        let service = request.uri().path().split('/').nth(1).unwrap_or_default();
        match self.by_name.read().get(service).cloned() {
            Some(mut routes) => {
                let span = trace_context::span_of_call(request.headers(), request.uri().path());
                Box::pin(routes.call(request).instrument(span))
            }
            None => {
                let status =
                    Status::unavailable(format!("{service} does not run here, or has not started yet"));
                Box::pin(std::future::ready(Ok(status.into_http())))
            }
        }
    }
}
