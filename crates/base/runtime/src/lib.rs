//! What every process of Strom needs: configuration, clock, shutdown, supervised tasks, telemetry, admin HTTP server,
//! and connections between services.

pub mod admin;
pub mod bind;
pub mod caller;
pub mod clock;
pub mod config;
pub mod connector;
pub mod endpoint;
pub mod grpc_server;
pub mod guard;
pub mod host_port;
pub mod join;
pub mod lazy_sleep;
pub mod listeners;
pub mod machine_name;
pub mod memory;
pub mod random_id;
mod resolved_socket;
pub mod services;
pub mod shutdown;
pub mod supervisor;
pub mod telemetry;
pub mod tls;
pub mod trace_context;
pub mod unix_socket;

pub use admin::{Health, Metrics};
pub use bind::bind;
pub use caller::Caller;
pub use clock::{Clock, ManualClock};
pub use config::{Settings, Sources};
pub use connector::{ConnectionTimeouts, Connector};
pub use endpoint::Endpoint;
pub use grpc_server::GrpcListener;
pub use guard::CallerGuard;
pub use join::join;
pub use lazy_sleep::LazySleep;
pub use listeners::{Listener, Listeners, SecurityProtocol};
pub use machine_name::machine_name;
pub use memory::memory_limit;
pub use random_id::random_id;
pub use services::Services;
pub use shutdown::Shutdown;
pub use supervisor::{OnFailure, Supervisor, TaskGroup};
pub use tls::InternalTls;
pub use unix_socket::UnixSocket;
