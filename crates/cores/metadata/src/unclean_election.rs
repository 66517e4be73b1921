//! Chooses the leader of an unclean election from the logs that the live replicas have reported (KIP-966).

use std::collections::BTreeMap;

use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId, Offset, PartitionEpoch};

use crate::image::{Image, PartitionState};
use crate::liveness::{is_demoted, replica_is_live};
use crate::log_comparison::best_log;

/// Stands for a log that is missing or cannot be opened.
const UNREADABLE: v1::LogBounds = v1::LogBounds {
    last_epoch: -1,
    start_offset: 0,
    end_offset: 0,
    is_damaged: true,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ElectionTrigger {
    /// `unclean.leader.election.enable`
    Setting,
    AllPartitions,
    NamedPartition,
}

/// Why a partition stays without a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum ElectionError {
    #[error("Eligible topic partition leaders are not available.")]
    NoCandidate,
    #[error("Broker {0} has not reported its log. Try again, or stop that broker.")]
    Unreported(BrokerId),
    #[error("The best log is an incomplete copy on broker {0}. Name the partition to elect it.")]
    Incomplete(BrokerId),
}

#[derive(Clone, Copy, PartialEq, Debug)]
struct ReportedLog {
    /// The report counts only in these epochs. After a restart or another leader, the log may differ.
    epochs: (BrokerEpoch, PartitionEpoch),
    bounds: Option<v1::LogBounds>,
    high_watermark: Offset,
}

/// The last report of each replica of one partition.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ReportedLogs(BTreeMap<BrokerId, ReportedLog>);

impl ReportedLogs {
    pub(crate) fn add(
        &mut self,
        id: BrokerId,
        epochs: (BrokerEpoch, PartitionEpoch),
        report: &v1::LogReport,
    ) {
        let log = ReportedLog {
            epochs,
            bounds: report.bounds,
            high_watermark: report.high_watermark,
        };
        self.0.insert(id, log);
    }

    fn current(&self, image: &Image, state: &PartitionState, id: BrokerId) -> Option<ReportedLog> {
        let epochs = (image.broker(id)?.epoch, state.partition_epoch);
        self.0.get(&id).copied().filter(|log| log.epochs == epochs)
    }

    /// The live replicas that have yet to report.
    pub(crate) fn awaited(&self, image: &Image, state: &PartitionState) -> Vec<BrokerId> {
        let mut awaited = candidates(image, state);
        awaited.retain(|id| self.current(image, state, *id).is_none());
        awaited
    }

    /// Elects the best log or none. A worse one would drop records that a live replica has.
    pub(crate) fn choose(
        &self,
        image: &Image,
        state: &PartitionState,
        trigger: ElectionTrigger,
    ) -> Result<v1::ElectedLog, ElectionError> {
        let mut logs = Vec::new();
        for id in candidates(image, state) {
            let log = self
                .current(image, state, id)
                .ok_or(ElectionError::Unreported(id))?;
            logs.push(((id, log), log.bounds.unwrap_or(UNREADABLE)));
        }
        let ((leader, log), best) = best_log(&logs).ok_or(ElectionError::NoCandidate)?;
        if trigger != ElectionTrigger::NamedPartition
            && (state.awaits_replicas || state.adding.contains(&leader))
        {
            return Err(ElectionError::Incomplete(leader));
        }
        // A damaged leader would resign, and be elected again and again. But a sole missing log begins empty.
        let can_serve = !best.is_damaged || (log.bounds.is_none() && state.replicas.len() == 1);
        if trigger == ElectionTrigger::Setting && !can_serve {
            return Err(ElectionError::NoCandidate);
        }
        let (mut end, mut committed, mut unknown) =
            (best.end_offset, best.end_offset, state.replicas.clone());
        for ((id, log), bounds) in logs {
            committed = committed.max(log.high_watermark);
            end = end.max(bounds.end_offset).max(committed);
            unknown.retain(|other| *other != id || bounds.is_damaged);
        }
        Ok(v1::ElectedLog {
            broker_id: leader.get(),
            end_offset: log.bounds.map(|bounds| bounds.end_offset),
            dropped: end.saturating_sub(best.end_offset),
            dropped_committed: committed.saturating_sub(best.end_offset),
            unknown_replicas: unknown.into_iter().map(BrokerId::get).collect(),
        })
    }
}

/// The live replicas, in the order that decides between equal logs.
fn candidates(image: &Image, state: &PartitionState) -> Vec<BrokerId> {
    let mut live = state.replicas.clone();
    live.retain(|id| !state.restoring && replica_is_live(image, state, *id));
    live.sort_by_key(|id| {
        (
            state.adding.contains(id),
            state.started_empty.contains(id),
            is_demoted(image, *id),
        )
    });
    live
}

/// What an unclean election has kept and dropped, for the controller's log and for clients.
pub fn describe_election(elected: &v1::ElectedLog) -> String {
    let log = match elected.end_offset {
        Some(end) => format!("with end offset {end}"),
        None => "without a readable log".to_owned(),
    };
    let unknown: Vec<String> = elected.unknown_replicas.iter().map(ToString::to_string).collect();
    let unknown = match unknown.as_slice() {
        [] => String::new(),
        [id] => format!(" More may be lost: the log on broker {id} is offline or unreadable."),
        ids => format!(
            " More may be lost: the logs on brokers {} are offline or unreadable.",
            ids.join(", ")
        ),
    };
    format!(
        "Broker {} leads {log}. Records known to be dropped: {} ({} committed).{unknown}",
        elected.broker_id, elected.dropped, elected.dropped_committed
    )
}
