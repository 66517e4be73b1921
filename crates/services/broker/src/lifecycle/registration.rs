//! Registers this broker process with the controllers and gets its broker epoch.

use std::time::Duration;

use bytes::Bytes;
use strom_broker_core::config::BrokerConfig;
use strom_grpc_client::{CallError, ControllerClient, RetrySafety};
use strom_log::{LogDir, LogDirs, MissingDir};
use strom_metadata::SUPPORTED_FEATURES;
use strom_proto::v1;
use strom_types::{BrokerEpoch, ErrorCode};
use tokio::time::sleep;
use tracing::{error, info, warn};
use uuid::Uuid;

use crate::error::BrokerError;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Why a broker serves nothing after it has promised a timeline.
pub(crate) const AWAITS_RECOVERY: &str =
    "a recovery has begun. If it was interrupted, run strom cluster recover again";

/// The registration of this broker process.
#[derive(Clone, Debug)]
pub(crate) struct Registration {
    pub epoch: BrokerEpoch,
    pub cluster_id: String,
    /// The metadata has all positions that the directories have stored.
    pub has_all_positions: bool,
}

/// Each request has a new incarnation id.
fn new_request(config: &BrokerConfig, dirs: &LogDirs) -> v1::RegisterBrokerRequest {
    let mut directories: Vec<_> = dirs.all().iter().map(|dir| directory(dir)).collect();
    directories.extend(dirs.missing().iter().filter_map(missing));
    directories.sort_by_key(|dir| dir.index);
    let more_directories = directories.split_off(1.min(directories.len()));
    v1::RegisterBrokerRequest {
        // Sent even if no cluster id is configured, so that the controllers reject a broker with another cluster's
        // data.
        cluster_id: dirs.cluster_id().unwrap_or_default(),
        broker_id: config.broker_id.get(),
        incarnation: bytes(Uuid::new_v4()),
        rack: config.rack.clone().unwrap_or_default(),
        endpoint: config.endpoint.clone(),
        directories,
        more_directories,
        directory_positions: directory_positions(dirs),
        previous_clean_epoch: dirs.clean_shutdown_epoch().map_or(-1, BrokerEpoch::get),
        features: Some(SUPPORTED_FEATURES.to_proto()),
        setting_vote: Some(setting_vote(config)),
        timeline: dirs.seen_timeline(),
    }
}

/// Registers the broker, retrying until the controllers are reachable. `Err` = they reject it permanently.
pub(crate) async fn register(
    controller: &ControllerClient,
    config: &BrokerConfig,
    dirs: &LogDirs,
    report_obstacle: impl Fn(String),
) -> Result<Registration, BrokerError> {
    let mut request = new_request(config, dirs);
    let has_more = !request.more_directories.is_empty();
    let awaits_recovery = || dirs.promised_timeline() > dirs.seen_timeline();
    // An emptied controller may lead a cluster of its own. Hints would lead back to it, so each one gets its turn.
    let mut endpoints = controller.endpoints().into_iter().cycle();
    let mut try_next =
        || controller.switch_controller(&controller.target(), &endpoints.next().unwrap_or_default());
    let mut logged = None;
    loop {
        request.timeline = request.timeline.max(dirs.promised_timeline());
        if awaits_recovery() {
            report_obstacle(AWAITS_RECOVERY.to_owned());
        }
        // The incarnation id makes retries idempotent.
        let call = controller.call(
            CALL_TIMEOUT,
            RetrySafety::Idempotent,
            request.clone(),
            |mut stub, request| async move { stub.register_broker(request).await },
        );
        match call.await {
            Ok(reply) if BrokerEpoch(reply.broker_epoch).timeline() < dirs.promised_timeline() => {
                // The recovered metadata may have this incarnation, and would return the same epoch.
                request = new_request(config, dirs);
                try_next();
                sleep(RETRY_PAUSE).await;
            }
            Ok(reply) if has_more && !reply.has_more_directories => {
                return Err(BrokerError::SeveralDirectories);
            }
            Ok(reply) => {
                log_outdated(dirs, &reply.outdated_directory_ids);
                info!(
                    broker = config.broker_id.get(),
                    epoch = reply.broker_epoch,
                    "registered with the controllers"
                );
                return Ok(Registration {
                    epoch: BrokerEpoch(reply.broker_epoch),
                    cluster_id: reply.cluster_id,
                    has_all_positions: reply.has_all_positions,
                });
            }
            Err(error @ CallError::Refused(_)) if is_final(error.code()) => {
                return Err(BrokerError::Registration(error));
            }
            Err(error) => {
                let is_ahead = error.code() == ErrorCode::PolicyViolation;
                if logged < Some(is_ahead) {
                    logged = Some(is_ahead);
                    warn!(%error, "cannot register with the controllers yet; retrying");
                }
                if is_ahead {
                    report_obstacle(error.to_string());
                    try_next();
                }
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

pub(super) fn setting_vote(config: &BrokerConfig) -> v1::SettingVote {
    v1::SettingVote {
        values: config.setting_vote.clone(),
    }
}

fn bytes(id: Uuid) -> Bytes {
    Bytes::copy_from_slice(id.as_bytes())
}

/// The state of a directory, as reported to the controllers.
pub(super) fn directory(dir: &LogDir) -> v1::LogDirectory {
    v1::LogDirectory {
        directory_id: bytes(dir.directory_id()),
        online: dir.failure().is_none(),
        index: dir.index().get().into(),
        full: dir.is_full(),
        cordoned: false,
    }
}

pub(crate) fn directory_positions(dirs: &LogDirs) -> Vec<v1::DirectoryPosition> {
    let stored = dirs.all().iter().filter_map(|dir| {
        Some(v1::DirectoryPosition {
            position: Some(dir.metadata_position()?.into()),
            directory_id: bytes(dir.directory_id()),
        })
    });
    stored.collect()
}

fn log_outdated(dirs: &LogDirs, ids: &[Bytes]) {
    for dir in dirs
        .all()
        .iter()
        .filter(|dir| ids.contains(&bytes(dir.directory_id())))
    {
        error!(
            path = %dir.path().display(),
            "the log directory is an old copy; its replicas do not lead until they have caught up"
        );
    }
}

fn missing(dir: &MissingDir) -> Option<v1::LogDirectory> {
    let (index, id) = dir.identity?;
    Some(v1::LogDirectory {
        directory_id: bytes(id),
        index: index.get().into(),
        ..Default::default()
    })
}

/// Whether retrying is pointless. A duplicate registration is retried, since the other session may expire.
fn is_final(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::InconsistentClusterId
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::InvalidRequest
            | ErrorCode::InvalidRegistration
    )
}
