//! Fetches the facts about a cluster, and has `strom-diagnosis` name its problems.
//!
//! It must work when the cluster does not. So it first finds the servers that answer, every request has a short time
//! limit, and a request that fails only leaves a gap. With Kafka, or before feature level 9, nodes do not report, and
//! the examiner measures the progress of groups itself from one examination to the next.

mod addresses;
mod connections;
mod groups;
mod hanging_scan;
mod inventory;
mod inventory_cache;
mod mirrors;
mod pings;
mod replicas;
mod restore;
mod transactions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use strom_diagnosis::{BalancerObstacle, Facts, Finding, GatewaySummary, Pace, diagnose, gateways};
use strom_history::GroupHistory;
use strom_kafka_client::admin::cluster::{
    BalancerStatus, describe_balancer, describe_cluster, describe_quorum,
};
use strom_kafka_client::{Client, KafkaError, Options, TopicView};
use strom_kafka_codec::messages::describe_quorum_response::PartitionData as QuorumState;
use strom_proto::v1::HealthReport;
use strom_tasks::Clock;
use strom_types::WallMs;
use tokio::sync::Mutex;

use self::connections::{Connections, REQUEST_MAX};
use self::groups::ConsumerFacts;
pub use self::inventory::{FailedCheck, InventoryReport, is_refusal};
use self::inventory_cache::InventoryCache;
use crate::brokers::{LogDirs, active_brokers};
use crate::groups::lag::GroupLags;
use crate::groups::offsets::groups_at;
use crate::health::{ClusterHealth, ClusterSnapshot, NewReplicas, health_report, running_observers};

/// How long a server may take to answer a request that needs no other server.
const ANSWER_MAX: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub struct Examination {
    /// When it began, in milliseconds since the Unix epoch.
    pub as_of: i64,
    /// The most urgent is first.
    pub findings: Vec<Finding>,
    /// Not healthy if a finding is a failure, and also while a node restarts.
    pub health: ClusterHealth,
    pub gateways: Vec<GatewaySummary>,
    pub paces: BTreeMap<String, Pace>,
    pub inventory: Arc<InventoryReport>,
    /// Uses only the bootstrap servers that have answered.
    pub client: Arc<Client>,
}

/// What the examiner has fetched. A tool may add the facts that only it knows before it calls [`diagnose`](Self::diagnose).
#[derive(Debug)]
pub struct Observation {
    pub facts: Facts,
    health: ClusterHealth,
    inventory: Arc<InventoryReport>,
    client: Arc<Client>,
}

impl Observation {
    pub fn diagnose(&self) -> Examination {
        let (facts, mut health) = (&self.facts, self.health.clone());
        let findings = diagnose(facts);
        health.conclude(&findings);
        let groups = facts.groups.iter();
        Examination {
            as_of: facts.now_ms,
            findings,
            health,
            gateways: gateways(facts),
            paces: groups
                .map(|group| (group.progress.group_id.clone(), group.pace()))
                .collect(),
            inventory: self.inventory.clone(),
            client: self.client.clone(),
        }
    }
}

#[derive(Debug)]
pub struct Examiner {
    options: Options,
    clock: Clock,
    answer_max: Duration,
    is_thorough: bool,
    /// `None` = all.
    groups: Option<GroupLags>,
    state: Mutex<ExaminerState>,
}

#[derive(Debug, Default)]
struct ExaminerState {
    connections: Option<Arc<Connections>>,
    groups: GroupHistory,
    inventory: InventoryCache,
}

impl Examiner {
    /// Has the options of the client, and opens its own connections.
    pub fn new(client: &Client) -> Self {
        Examiner {
            options: client.options().clone(),
            clock: Clock::system(),
            answer_max: ANSWER_MAX.min(client.options().timeout),
            is_thorough: false,
            groups: None,
            state: Mutex::default(),
        }
    }

    /// Sets the time after which a server that does not answer counts as hanging.
    #[must_use]
    pub fn waiting(self, answer_max: Duration) -> Self {
        Examiner { answer_max, ..self }
    }

    /// Waits for the whole inventory, whose requests get the client's full timeout. Also scans for hanging transactions
    /// without `__transaction_state`: it may be hidden from the user, and mirrored or restored topics can have them, too.
    /// Also reports a wrong clock of this machine.
    #[must_use]
    pub fn thorough(self) -> Self {
        Examiner {
            is_thorough: true,
            ..self
        }
    }

    /// Leaves out all other groups, and the inventory. Transactions that these groups wait for are reported however young
    /// they are.
    #[must_use]
    pub fn of_groups(self, groups: GroupLags) -> Self {
        Examiner {
            groups: Some(groups),
            ..self
        }
    }

    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    pub fn examine(&self) -> BoxFuture<'_, Examination> {
        Box::pin(async move { self.observe().await.diagnose() })
    }

    pub fn observe(&self) -> BoxFuture<'_, Observation> {
        Box::pin(async move {
            let mut state = self.state.lock().await;
            let mut facts = Facts {
                now_ms: self.clock.wall().0,
                checks_own_clock: self.is_thorough,
                ..Facts::default()
            };
            let bootstrap = self
                .options
                .bootstrap
                .0
                .iter()
                .map(|address| (address.clone(), None));
            facts.address_faults =
                addresses::faults(&self.options, bootstrap.collect(), None, self.answer_max).await;
            facts.answering_addresses = addresses::answering(&self.options, &facts.address_faults);
            let inventory_timeout = match self.is_thorough {
                true => self.options.timeout,
                false => REQUEST_MAX,
            };
            let earlier = state.connections.take();
            let connections =
                Connections::without(&facts.address_faults, &self.options, inventory_timeout, earlier);
            state.connections = Some(connections.clone());
            let mut health = ClusterHealth::default();
            let all_hang = facts.address_faults.iter().filter(|fault| fault.hangs).count()
                == self.options.bootstrap.0.len();
            facts.unreachable = match all_hang {
                true => Some("no bootstrap server answers".to_owned()),
                false => {
                    let fetched =
                        Box::pin(self.fetch(&connections, &mut state, &mut facts, &mut health)).await;
                    fetched.err().map(|error| error.to_string())
                }
            };
            Observation {
                facts,
                health,
                inventory: state.inventory.report(),
                client: connections.metadata.clone(),
            }
        })
    }

    async fn fetch(
        &self,
        connections: &Connections,
        state: &mut ExaminerState,
        facts: &mut Facts,
        health: &mut ClusterHealth,
    ) -> Result<(), KafkaError> {
        let Connections {
            metadata,
            controllers,
            reports,
            brokers,
            ..
        } = connections;
        let cluster = describe_cluster(metadata).await?;
        let (topics, up) = (metadata.all_topics().await?, active_brokers(&cluster));
        let of_groups = self.fetch_groups(reports, &up, &topics, &mut state.groups);
        let of_brokers = addresses::of_brokers(&cluster, &self.options);
        let (
            of_controllers,
            (report, ahead_ms, groups),
            faults,
            directories,
            min_isr,
            transactions,
            mirrors,
            (),
        ) = tokio::join!(
            ask_controllers(controllers, &topics, &self.clock),
            of_groups,
            addresses::faults(
                &self.options,
                of_brokers,
                Some(cluster.cluster_id.as_str()),
                self.answer_max
            ),
            replicas::directories(brokers, &up),
            ClusterHealth::fetch_min_isr(metadata, &topics),
            transactions::fetch(brokers, &up, &topics, self.groups.as_ref(), facts.now_ms),
            mirrors::fetch(&connections.mirrors),
            self.renew_inventory(&connections.inventory, &up, &topics, &mut state.inventory),
        );
        let (quorum, answered, new_replicas, balancer) = of_controllers;
        let state_of_quorum = quorum.as_ref().ok();
        facts.controller_clock =
            state_of_quorum.and_then(|state| replicas::leader_clock(state, answered, ahead_ms));
        let snapshot = ClusterSnapshot {
            cluster: &cluster,
            topics: &topics,
            quorum: &quorum,
            min_isr: &or_gap(min_isr, &mut facts.gaps),
            new_replicas: &new_replicas,
        };
        *health = replicas::add(&snapshot, directories, facts);
        facts.inventory = state.inventory.report().facts.clone();
        facts.gaps.extend(state.inventory.gaps(self.clock.mono()));
        let listener = add_report(reports, &quorum, report, facts).await;
        facts.address_faults.extend(faults);
        facts.gateway_addresses = addresses::of_gateways(
            reports,
            facts,
            &listener,
            cluster.cluster_id.as_str(),
            self.answer_max,
        )
        .await;
        groups.add_to(facts);
        facts.transactions = or_gap(transactions, &mut facts.gaps);
        facts.mirrors = or_gap(mirrors, &mut facts.gaps);
        facts.balancer = balancer.iter().flat_map(obstacles).collect();
        health.balancer = balancer;
        // A restore point may have no topics.
        facts.waits_for_backup = topics.is_empty() && restore::waits_for_topics(metadata, &up).await;
        Ok(())
    }

    async fn renew_inventory(
        &self,
        client: &Arc<Client>,
        up: &[i32],
        topics: &[TopicView],
        cache: &mut InventoryCache,
    ) {
        if self.groups.is_none() {
            cache
                .renew(client, up, topics, &self.clock, self.is_thorough)
                .await;
        }
    }

    /// Also returns how far the controller's clock is ahead, which depends on the time of the report.
    async fn fetch_groups(
        &self,
        client: &Client,
        up: &[i32],
        topics: &[TopicView],
        history: &mut GroupHistory,
    ) -> (
        Result<Option<HealthReport>, KafkaError>,
        Option<i64>,
        ConsumerFacts,
    ) {
        let is_wanted = |id: &String| self.groups.as_ref().is_none_or(|groups| groups.contains_key(id));
        let asked = self.clock.wall();
        let mut report = health_report(client).await;
        let described = report.as_ref().ok().and_then(Option::as_ref);
        let ahead_ms = described.and_then(|one| replicas::controller_ahead_ms(one, asked, self.clock.wall()));
        let progress = async {
            match &mut report {
                Ok(Some(report)) => Ok(report
                    .groups
                    .drain(..)
                    .filter(|group| is_wanted(&group.group_id))
                    .collect()),
                Ok(None) => {
                    let mut listed = groups_at(client, up).await?;
                    listed.retain(|group| is_wanted(&group.group));
                    groups::sample(client, listed, topics, history, self.clock.mono()).await
                }
                Err(_) => Ok(Vec::new()),
            }
        };
        let progress = Box::pin(progress).await;
        (
            report,
            ahead_ms,
            Box::pin(groups::complete(client, topics, progress)).await,
        )
    }
}

/// Adds the facts about controllers and nodes. Returns the listener that the client uses.
async fn add_report(
    client: &Client,
    quorum: &Result<QuorumState, KafkaError>,
    report: Result<Option<HealthReport>, KafkaError>,
    facts: &mut Facts,
) -> String {
    facts.quorum = replicas::quorum(quorum, &report, &mut facts.gaps);
    let report = or_gap(report, &mut facts.gaps).unwrap_or_default();
    facts.gaps.extend(groups::missing_groups(&report));
    facts.nodes = report.nodes.unwrap_or_default();
    // Only Strom describes its nodes. In Kafka, brokers are observers, too.
    let members = quorum.iter().filter(|_| !facts.nodes.nodes.is_empty());
    facts.observers = members.flat_map(running_observers).collect();
    facts.has_pings = pings::are_sent(client, facts).await;
    report.listener
}

/// The health and the findings that follow from answers that the caller has anyway, and from [`health_report`]. Unlike
/// an [`Examiner`], it tries no addresses, and leaves out what cannot make a cluster unhealthy.
pub async fn examine_snapshot(
    client: &Client,
    snapshot: &ClusterSnapshot<'_>,
    log_dirs: &LogDirs,
    report: Result<Option<HealthReport>, KafkaError>,
    now_ms: i64,
) -> (ClusterHealth, Vec<Finding>) {
    let mut facts = Facts {
        now_ms,
        ..Facts::default()
    };
    let mut health = replicas::add(snapshot, replicas::described_directories(log_dirs), &mut facts);
    add_report(client, snapshot.quorum, report, &mut facts).await;
    let findings = diagnose(&facts);
    health.conclude(&findings);
    (health, findings)
}

/// Also returns when the quorum was described. Without an active controller, further requests would get no answer either.
async fn ask_controllers(
    client: &Client,
    topics: &[TopicView],
    clock: &Clock,
) -> (
    Result<QuorumState, KafkaError>,
    WallMs,
    NewReplicas,
    Option<BalancerStatus>,
) {
    let quorum = describe_quorum(client).await;
    let answered = clock.wall();
    if !matches!(quorum, Ok(_) | Err(KafkaError::Unsupported { .. })) {
        return (quorum, answered, NewReplicas::default(), None);
    }
    let new_replicas = NewReplicas::fetch(client, topics).await;
    let balancer = describe_balancer(client).await.ok().flatten();
    (quorum, answered, new_replicas, balancer)
}

fn obstacles(balancer: &BalancerStatus) -> impl Iterator<Item = BalancerObstacle> {
    balancer.obstacles.iter().map(|one| BalancerObstacle {
        reason: one.reason.clone(),
        broker: one.broker,
        message: one.message.clone(),
    })
}

/// A user without permissions gets the findings about what it may see.
fn or_gap<T: Default>(fetched: Result<T, KafkaError>, gaps: &mut Vec<String>) -> T {
    fetched.unwrap_or_else(|error| {
        gaps.extend((!error.is_denied()).then(|| error.to_string()));
        T::default()
    })
}
