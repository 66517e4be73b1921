//! Reports the times and the deleted topics that the cluster's backup can restore.

use std::sync::Weak;
use std::time::Duration;

use serde_json::{Value, json};
use strom_grpc_client::CallError;
use strom_proto::v1;

use crate::gateway_state::GatewayState;

const TIMEOUT: Duration = Duration::from_secs(15);

/// The brokers read the backup. All gateways ask the same one, which remembers it for a while. `None` = no broker is
/// available.
pub(crate) async fn describe_backup(
    gateway: &GatewayState,
) -> Option<Result<v1::DescribeBackupReply, CallError>> {
    let image = gateway.metadata().image();
    let mut live = image.live_brokers().map(|broker| broker.id);
    let broker = live.find_map(|id| gateway.brokers().get(&image, id))?;
    let reply = broker.control(TIMEOUT, |mut stub| async move {
        stub.describe_backup(v1::DescribeBackupRequest {}).await
    });
    Some(reply.await)
}

pub(crate) async fn backup_report(gateway: Weak<GatewayState>) -> Value {
    let Some(gateway) = gateway.upgrade() else {
        return json!({ "problem": "The gateway has stopped." });
    };
    match describe_backup(&gateway).await {
        Some(Ok(backup)) => to_json(&backup),
        Some(Err(error)) => json!({ "problem": error.to_string() }),
        None => json!({ "problem": "No broker is available." }),
    }
}

fn to_json(backup: &v1::DescribeBackupReply) -> Value {
    let gaps = backup.gaps.iter();
    let gaps = gaps.map(|gap| json!({ "from_ms": gap.from_ms, "until_ms": gap.until_ms }));
    let deleted = backup.deleted_topics.iter().map(
        |topic| json!({ "name": topic.name, "partitions": topic.partitions, "deleted_ms": topic.removed_ms }),
    );
    json!({
        "enabled": backup.enabled,
        "first_ms": backup.first_ms,
        "last_ms": backup.last_ms,
        "interval_ms": backup.interval_ms,
        "gaps": gaps.collect::<Vec<_>>(),
        "deleted_topics": deleted.collect::<Vec<_>>(),
    })
}
