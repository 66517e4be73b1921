//! Reports the times to which the cluster's backup can restore.

use std::sync::Weak;
use std::time::Duration;

use serde_json::{Value, json};
use strom_proto::v1;

use crate::gateway_state::GatewayState;

const TIMEOUT: Duration = Duration::from_secs(15);

/// The brokers read the backup. All gateways ask the same one, which remembers it for a while.
pub(crate) async fn backup_report(gateway: Weak<GatewayState>) -> Value {
    let Some(gateway) = gateway.upgrade() else {
        return json!({ "problem": "The gateway has stopped." });
    };
    let image = gateway.metadata().image();
    let mut live = image.live_brokers().map(|broker| broker.id);
    let Some(broker) = live.find_map(|id| gateway.brokers().get(&image, id)) else {
        return json!({ "problem": "No broker is available." });
    };
    let reply = broker.control(TIMEOUT, |mut stub| async move {
        stub.describe_backup(v1::DescribeBackupRequest {}).await
    });
    match reply.await {
        Ok(backup) => to_json(&backup),
        Err(error) => json!({ "problem": error.to_string() }),
    }
}

fn to_json(backup: &v1::DescribeBackupReply) -> Value {
    let gaps = backup.gaps.iter();
    let gaps = gaps.map(|gap| json!({ "from_ms": gap.from_ms, "until_ms": gap.until_ms }));
    json!({
        "first_ms": backup.first_ms,
        "last_ms": backup.last_ms,
        "interval_ms": backup.interval_ms,
        "gaps": gaps.collect::<Vec<_>>(),
    })
}
