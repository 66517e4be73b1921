//! A sample of the cluster, with the traffic that its gateways have counted.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use serde::Deserialize;
use strom_kafka_client::{Client, KafkaError};
use strom_operations::sample::{ClusterSample, Topology};
use strom_tasks::Clock;
use strom_types::WallMs;

use super::cross_rack::{CrossRackTotals, GatewayRackBytes};
use crate::gateway_reports::{Gateways, ReportKind};

/// Brokers that take longer to describe their log directories are left out.
const LOG_DIRS_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(crate) struct Sample {
    pub(super) cluster: ClusterSample,
    pub(super) wall: WallMs,
    /// By the address of the gateway's admin server. The gateway in this process has none.
    pub(super) gateways: BTreeMap<Option<SocketAddr>, RecordBytes>,
    pub(super) cross_rack: Option<CrossRackTotals>,
}

/// The bytes of records that clients have written and read since the start of a gateway.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(super) struct RecordBytes {
    #[serde(rename = "written_bytes")]
    pub(super) written: u64,
    #[serde(rename = "read_bytes")]
    pub(super) read: u64,
    #[serde(flatten)]
    pub(super) racks: GatewayRackBytes,
}

impl Sample {
    pub(crate) async fn fetch(
        client: &Client,
        gateways: &Gateways,
        clock: &Clock,
    ) -> Result<Self, KafkaError> {
        let topology = Topology::fetch(client).await?;
        let active = topology.active_brokers();
        let (cluster, (traffic, cross_rack)) = tokio::join!(
            topology.sample(client, clock, LOG_DIRS_TIMEOUT),
            fetch_traffic(gateways, &active),
        );
        Ok(Sample {
            cluster,
            wall: clock.wall(),
            gateways: traffic,
            cross_rack,
        })
    }
}

async fn fetch_traffic(
    servers: &Gateways,
    brokers: &[i32],
) -> (BTreeMap<Option<SocketAddr>, RecordBytes>, Option<CrossRackTotals>) {
    let reports = servers.fetch::<RecordBytes>(ReportKind::Traffic).await;
    let gateways: BTreeMap<_, _> = reports.unwrap_or_default().into_iter().collect();
    let racks: Vec<_> = gateways
        .iter()
        .map(|(address, bytes)| (*address, bytes.racks))
        .collect();
    let cross_rack = CrossRackTotals::fetch(servers, racks, brokers).await;
    (gateways, cross_rack)
}
