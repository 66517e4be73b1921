//! Sends this controller's vote on the cluster settings to the active controller.

use std::time::Duration;

use strom_config::{ConfigMap, vote_of};
use strom_controller::MetadataLog;
use strom_grpc_client::{ControllerClient, RetrySafety};
use strom_proto::v1;
use strom_tasks::Shutdown;
use strom_types::{NodeId, Role};
use tokio::time::sleep;
use tracing::debug;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Votes whenever the metadata lacks the values of `file`.
pub(crate) async fn keep_voting(
    node: NodeId,
    file: ConfigMap,
    metadata: MetadataLog,
    controllers: ControllerClient,
    stop: Shutdown,
) {
    let (values, mut changes) = (vote_of(Role::Controller, &file), metadata.changes());
    let voting = async {
        let lacks_vote = || metadata.image().lacks_vote(Role::Controller, node.get(), &values);
        loop {
            changes.mark_unchanged();
            if !lacks_vote() {
                match changes.changed().await {
                    Ok(()) => continue,
                    Err(_) => return,
                }
            }
            let request = v1::VoteOnSettingsRequest {
                cluster_id: metadata.image().cluster_id().to_owned(),
                node_id: node.get(),
                vote: Some(v1::SettingVote {
                    values: values.clone(),
                }),
            };
            let call = controllers.call(
                CALL_TIMEOUT,
                RetrySafety::Idempotent,
                request,
                |mut stub, request| async move { stub.vote_on_settings(request).await },
            );
            if let Err(error) = call.await {
                debug!(%error, "cannot vote on the cluster settings yet");
            }
            sleep(RETRY_PAUSE).await;
        }
    };
    tokio::select! {
        () = stop.cancelled() => {}
        () = voting => {}
    }
}
