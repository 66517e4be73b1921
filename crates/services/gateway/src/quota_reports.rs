//! Reports the clients' quota usage to the controllers, and applies the shares that they assign to this gateway.

use std::time::Duration;

use bytes::Bytes;
use strom_grpc_client::RetrySafety;
use strom_metadata::QUOTA_REPORT_INTERVAL;
use strom_proto::v1;
use tokio::time::sleep;
use tracing::debug;

use crate::gateway_state::GatewayState;

const ANSWER_MAX: Duration = Duration::from_secs(2);

/// `gateway_id` = the id with which the gateway is registered.
pub(crate) async fn report(gateway: &GatewayState, gateway_id: Bytes) -> ! {
    let mut last = gateway.clock().mono();
    loop {
        sleep(QUOTA_REPORT_INTERVAL).await;
        let now = gateway.clock().mono();
        let report = gateway.quotas().report(now, now.since(last));
        last = now;
        // A single gateway has the whole of each quota.
        if report.usages.is_empty() || gateway.metadata().peek().gateways().count() < 2 {
            continue;
        }
        let request = v1::ShareQuotasRequest {
            gateway_id: gateway_id.clone(),
            uses: report.usages.clone(),
        };
        let answer = gateway.controller().call_security(
            ANSWER_MAX,
            RetrySafety::Idempotent,
            request,
            |mut stub, request| async move { stub.share_quotas(request).await },
        );
        match answer.await {
            Ok(answer) => gateway.quotas().share(report, answer.shares),
            Err(error) => {
                debug!(%error, "cannot get quota shares from the controllers; keeping the current ones");
            }
        }
    }
}
