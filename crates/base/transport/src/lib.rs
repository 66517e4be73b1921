//! Connections between services: gRPC servers and channels over TCP, mutual TLS or unix sockets. See `OVERVIEW.md`.

mod bind;
mod caller;
mod connector;
mod endpoint;
mod grpc_server;
mod guard;
mod resolved_socket;
mod services;
mod tls;
mod unix_socket;

pub use bind::bind;
pub use caller::Caller;
pub use connector::{ConnectionTimeouts, Connector};
pub use endpoint::{Endpoint, EndpointError};
pub use grpc_server::GrpcListener;
pub use guard::CallerGuard;
pub use services::Services;
pub use tls::{InternalTls, TlsError, expiry_seconds};
pub use unix_socket::UnixSocket;
