//! Connections between services: gRPC servers and channels over TCP, mutual TLS or unix sockets. See `OVERVIEW.md`.

mod bind;
mod breakable_socket;
mod caller;
mod connector;
mod endpoint;
mod grpc_server;
mod guard;
mod moved_host;
mod renewal;
mod route;
mod services;
mod tls;
mod unix_socket;

pub use bind::bind;
pub use caller::Caller;
pub use connector::{ConnectionTimeouts, Connector, Socket};
pub use endpoint::{Endpoint, EndpointError};
pub use grpc_server::GrpcListener;
pub use guard::CallerGuard;
pub use renewal::watch_certificates;
pub use route::{OpenTunnel, Route};
pub use services::Services;
pub use tls::{InternalTls, TlsError, WrongServer, expiry_seconds};
pub use unix_socket::UnixSocket;
