//! Asks the live replicas for their logs, and starts unclean elections when all have answered.
//!
//! The queries are part of the replies to heartbeats. Nothing is stored, so a new controller asks again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_proto::convert::{topic_id_bytes, topic_id_partition};
use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId, MetadataOffset, Mono, PartitionEpoch, TopicIdPartition};

use super::RequestId;
use crate::commands::{Command, ControllerSettings, UncleanElection};
use crate::features::LOG_COMPARISON_LEVEL;
use crate::image::{Delta, Image, PartitionState};
use crate::liveness::replica_is_live;
use crate::topic_settings::ClusterConfigs;
use crate::unclean_election::ReportedLogs;

/// Limit of queries in one reply.
const QUERIES_MAX: usize = 500;
/// Limit of automatic elections in one command.
pub(super) const ELECTIONS_MAX: usize = 1000;
/// A request ends after this time without progress. The partitions that still lack a report fail.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after an automatic election that has changed nothing.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

struct PendingElection {
    epoch: PartitionEpoch,
    /// A broker that has applied this index knows the epoch.
    index: MetadataOffset,
    logs: ReportedLogs,
    awaited: Vec<BrokerId>,
    is_automatic: bool,
}

struct WaitingElectionRequest {
    id: RequestId,
    request: v1::ElectLeadersRequest,
    /// Its partitions without a leader.
    keys: Vec<TopicIdPartition>,
    /// The fewest reports that it has waited for, and since when.
    progress: (usize, Mono),
}

#[derive(Default)]
pub(super) struct UncleanElections {
    leaderless: BTreeSet<TopicIdPartition>,
    pending: BTreeMap<TopicIdPartition, PendingElection>,
    requests: Vec<WaitingElectionRequest>,
    refresh_at: Option<Mono>,
}

fn needs_leader(state: &PartitionState) -> bool {
    state.leader.is_none() && !state.restoring
}

impl UncleanElections {
    pub(super) fn restart(&mut self, image: &Image) {
        let leaderless = image.partitions().filter(|(_, state)| needs_leader(state));
        self.leaderless = leaderless.map(|(key, _)| key).collect();
        self.refresh_at = Some(Mono(0));
    }

    /// Forgets everything, and returns the requests that have waited.
    pub(super) fn reset(&mut self) -> Vec<RequestId> {
        let requests = std::mem::take(self).requests;
        requests.iter().map(|waiting| waiting.id).collect()
    }

    pub(super) fn follow(&mut self, old: &Image, new: &Image) {
        let is_leaderless =
            |key: &TopicIdPartition| new.partition(*key).is_some_and(|state| needs_leader(state));
        let delta = Delta::between(old, new);
        if !delta.removed_topics.is_empty() {
            self.leaderless.retain(is_leaderless);
        }
        for key in delta.partitions {
            if is_leaderless(&key) {
                self.leaderless.insert(key);
            } else {
                self.leaderless.remove(&key);
            }
        }
        self.refresh_at = Some(Mono(0));
    }

    pub(super) fn request_count(&self) -> usize {
        self.requests.len()
    }

    /// Keeps a request that needs reports. Returns any other command.
    pub(super) fn intercept(&mut self, image: &Image, command: Command, id: RequestId) -> Option<Command> {
        match command {
            Command::ElectLeaders(request)
                if request.unclean && image.feature_level() >= LOG_COMPARISON_LEVEL =>
            {
                self.requests.push(WaitingElectionRequest {
                    id,
                    request,
                    keys: Vec::new(),
                    progress: (usize::MAX, Mono(0)),
                });
                self.refresh_at = Some(Mono(0));
                None
            }
            other => Some(other),
        }
    }

    /// Takes the reports of an accepted heartbeat, and returns the queries for its reply.
    pub(super) fn exchange(&mut self, heartbeat: &v1::BrokerHeartbeatRequest) -> Vec<v1::LogQuery> {
        let (id, broker_epoch) = (BrokerId(heartbeat.broker_id), BrokerEpoch(heartbeat.broker_epoch));
        for report in &heartbeat.log_reports {
            if let Some(query) = &report.query
                && let Ok(key) = topic_id_partition(&query.topic_id, query.partition)
                && let Some(election) = self.pending.get_mut(&key)
                && election.epoch.get() == query.partition_epoch
            {
                election.logs.add(id, (broker_epoch, election.epoch), report);
                election.awaited.retain(|other| *other != id);
            }
        }
        let due = self.pending.iter().filter(|(_, election)| {
            election.awaited.contains(&id) && election.index.get() <= heartbeat.metadata_offset
        });
        let queries = due.map(|(key, election)| v1::LogQuery {
            topic_id: topic_id_bytes(key.topic_id),
            partition: key.partition,
            partition_epoch: election.epoch.get(),
        });
        queries.take(QUERIES_MAX).collect()
    }

    /// The elections that no longer wait, with their requests.
    pub(super) fn take_due(
        &mut self,
        image: &Image,
        settings: &ControllerSettings,
        now: Mono,
    ) -> Vec<(UncleanElection, Option<RequestId>)> {
        if self.refresh_at.take_if(|at| *at <= now).is_some() {
            self.refresh(image, settings);
        }
        let mut due = Vec::new();
        for mut waiting in std::mem::take(&mut self.requests) {
            let elections = waiting
                .keys
                .iter()
                .filter_map(|key| self.pending.get_key_value(key));
            let awaited: usize = elections
                .clone()
                .map(|(_, election)| election.awaited.len())
                .sum();
            if awaited < waiting.progress.0 {
                waiting.progress = (awaited, now);
            }
            if awaited == 0 || now.since(waiting.progress.1) >= REPORT_TIMEOUT {
                let logs = elections
                    .map(|(key, election)| (*key, election.logs.clone()))
                    .collect();
                let request = Some(waiting.request);
                due.push((UncleanElection { request, logs }, Some(waiting.id)));
            } else {
                self.requests.push(waiting);
            }
        }
        let mut automatic = UncleanElection::default();
        for (key, election) in &mut self.pending {
            if election.is_automatic && election.awaited.is_empty() && automatic.logs.len() < ELECTIONS_MAX {
                election.is_automatic = false;
                automatic.logs.insert(*key, election.logs.clone());
            }
        }
        if !automatic.logs.is_empty() {
            self.refresh_at = Some(now + RETRY_PAUSE);
            due.push((automatic, None));
        }
        if !due.is_empty() && self.requests.is_empty() {
            // Another attempt asks again, because a log may have been repaired.
            self.pending.retain(|_, election| election.is_automatic);
        }
        due
    }

    /// Finds the elections that are wanted, and the replicas that they wait for.
    fn refresh(&mut self, image: &Image, settings: &ControllerSettings) {
        let mut before = std::mem::take(&mut self.pending);
        if self.leaderless.is_empty() || image.feature_level() < LOG_COMPARISON_LEVEL {
            return;
        }
        let mut requested = BTreeSet::new();
        for waiting in &mut self.requests {
            waiting.keys = requested_keys(image, &waiting.request, &self.leaderless);
            requested.extend(waiting.keys.iter().copied());
        }
        let configs = ClusterConfigs::of(image, &settings.static_configs);
        for key in &self.leaderless {
            let is_automatic = configs.elects_uncleanly(image, key.topic_id);
            if (is_automatic || requested.contains(key))
                && let Some(state) = image.partition(*key)
            {
                let epoch = state.partition_epoch;
                let (index, logs) = match before.remove(key) {
                    Some(known) if known.epoch == epoch => (known.index, known.logs),
                    _ => (image.index, ReportedLogs::default()),
                };
                let awaited = logs.awaited(image, state);
                if state.replicas.iter().any(|id| replica_is_live(image, state, *id)) {
                    self.pending.insert(
                        *key,
                        PendingElection {
                            epoch,
                            index,
                            logs,
                            awaited,
                            is_automatic,
                        },
                    );
                }
            }
        }
    }
}

fn requested_keys(
    image: &Image,
    request: &v1::ElectLeadersRequest,
    leaderless: &BTreeSet<TopicIdPartition>,
) -> Vec<TopicIdPartition> {
    if request.all {
        return leaderless.iter().copied().collect();
    }
    let keys = request.partitions.iter().filter_map(|named| {
        let topic = image.topic_by_name(&named.topic)?;
        Some(TopicIdPartition::new(topic.id, named.partition))
    });
    keys.filter(|key| leaderless.contains(key)).collect()
}
