//! Kafka Connect clusters: their connectors, plugins and settings.

mod changes;
mod connector;
mod details;
mod overview;
mod plugins;
mod secrets;
mod settings;

pub use self::changes::Action;
pub use self::connector::{Connector, Task, TaskError};
pub use self::details::{ConnectorDetails, Setting};
pub use self::overview::{ConnectOverview, ConnectorSummary};
pub use self::plugins::{Field, Plugin, Validation};
pub use self::secrets::HIDDEN;
pub use self::settings::{ConnectAddress, ConnectCluster};
