//! Errors that keep a broker from starting or make it stop.

use strom_broker_core::config::InvalidRestoreTime;
use strom_grpc_client::CallError;
use strom_log::LogError;
use strom_object_store::SettingsError;
use thiserror::Error;

#[derive(Debug, Error)]
pub enum BrokerError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("the controllers rejected the registration of this broker: {0}")]
    Registration(CallError),
    #[error(
        "the controllers do not support several log directories yet: upgrade them and raise strom.version first"
    )]
    SeveralDirectories,
    #[error(transparent)]
    ObjectStore(#[from] SettingsError),
    #[error(transparent)]
    RestoreTime(#[from] InvalidRestoreTime),
    #[error("cannot start the threads for the object store: {0}")]
    RemoteRuntime(std::io::Error),
    #[error("a task of the broker failed: {0}")]
    TaskFailed(String),
    /// Another process has registered with this broker id, or a recovery has ended the registration.
    #[error(
        "the registration of this broker is no longer valid: {0}. Another process with this id can cause this, and so can \
        a recovery of the cluster. After a recovery, start this broker again"
    )]
    Superseded(String),
    /// The broker has taken part in the recovery, but had registered with controllers whose entries it gave up.
    #[error("the recovered cluster lacks the registration of this broker, so its process starts again")]
    RegistrationLost,
    /// Possible only while this broker was cut off: the controllers do not unregister a broker that sends heartbeats.
    #[error(
        "this broker was unregistered while the controllers could not reach it: restart it to register it again"
    )]
    Unregistered,
}
