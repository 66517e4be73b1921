//! Reports to the controllers which partitions are complete, promoted or reverted, or have failed.

use std::time::Duration;

use strom_grpc_client::{CallError, RetrySafety};
use strom_metadata::MirrorPartitionState;
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_types::WallMs;
use tracing::warn;

use super::partition_copy::PartitionCopy;
use super::{Copier, Reply};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Limit of partitions in one report.
const PARTITIONS_MAX: usize = 1_000;

type PartitionReports = Vec<v1::MirrorPartitionReport>;

/// Reports that wait, and whether some are in flight.
#[derive(Default)]
pub(super) struct Reports {
    waiting: PartitionReports,
    is_sending: bool,
}

pub(super) struct ReportReply {
    sent: PartitionReports,
    outcome: Result<v1::ReportMirrorPartitionsReply, CallError>,
}

impl Reports {
    pub(super) fn push(&mut self, copy: &PartitionCopy, state: &MirrorPartitionState) {
        self.waiting.push(v1::MirrorPartitionReport {
            state: Some(state.to_proto()),
            ..empty_report(copy)
        });
    }

    /// The copy has what the source had at this time.
    pub(super) fn push_complete(&mut self, copy: &PartitionCopy, time: WallMs) {
        self.waiting.push(v1::MirrorPartitionReport {
            complete_ms: time.0.max(1),
            ..empty_report(copy)
        });
    }

    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && !self.is_sending
    }
}

fn empty_report(copy: &PartitionCopy) -> v1::MirrorPartitionReport {
    let key = copy.partition.key();
    v1::MirrorPartitionReport {
        topic_id: topic_id_bytes(key.topic_id),
        partition: key.partition,
        leader_epoch: copy.leader_epoch.get(),
        topic_epoch: copy.wanted.topic_epoch,
        ..Default::default()
    }
}

impl Copier {
    pub(super) fn send_reports(&mut self) {
        if self.reports.is_sending || self.reports.waiting.is_empty() {
            return;
        }
        self.reports.is_sending = true;
        let count = self.reports.waiting.len().min(PARTITIONS_MAX);
        let sent: PartitionReports = self.reports.waiting.drain(..count).collect();
        let request = v1::ReportMirrorPartitionsRequest {
            broker_id: self.broker.id().get(),
            broker_epoch: self.broker.epoch().get(),
            partitions: sent.clone(),
        };
        let controller = self.broker.controller().clone();
        self.in_flight.push(Box::pin(async move {
            let outcome = controller.call(
                CALL_TIMEOUT,
                RetrySafety::Idempotent,
                request,
                |mut stub, request| async move { stub.report_mirror_partitions(request).await },
            );
            Reply::Reported(ReportReply {
                sent,
                outcome: outcome.await,
            })
        }));
    }

    /// The controllers' decision arrives with the metadata, also if they refuse a report: the state or the leader has
    /// then changed. If the outcome is unknown, the report is repeated.
    pub(super) fn take_report(&mut self, reply: ReportReply) {
        self.reports.is_sending = false;
        if let Err(error) = reply.outcome {
            warn!(%error, "cannot report the states of mirrored partitions yet");
            self.reports.waiting.extend(reply.sent);
        }
    }
}
