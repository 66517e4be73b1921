//! Runs the mirrors of the cluster's metadata on this broker.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use strom_broker_core::broker::Broker;
use strom_broker_core::broker_context::images;
use strom_broker_core::end_offsets::EndOffsets;
use strom_broker_core::groups::{DeletedOffsets, GroupAdmission, UnsentCommit};
use strom_broker_core::partition::Partition;
use strom_groups::Coordinator;
use strom_kafka_client::TopicPartition;
use strom_kafka_client::consume::offsets::Offsets;
use strom_metadata::MirrorImage;
use strom_metadata::MirrorPartitionState::{Copying, Promoting};
use strom_proto::v1;
use strom_tasks::Shutdown;
use strom_types::{ErrorCode, Offset};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::info;

use crate::copier::Copier;
use crate::groups::GroupCopier;
use crate::metrics::MirrorCollector;
use crate::running::{RunningMirror, RunningMirrors};
use crate::source::SourceCluster;
use crate::state::MirrorState;
use crate::topics::TopicFollower;

/// The gateway waits a little longer for the result.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Cheap to clone.
#[derive(Clone)]
pub struct BrokerMirrors {
    broker: Broker,
    ends: EndOffsets,
    running: RunningMirrors,
}

impl BrokerMirrors {
    pub fn new(broker: Broker, ends: EndOffsets, metrics: &strom_telemetry::Metrics) -> Self {
        let running = RunningMirrors::default();
        let collector = MirrorCollector {
            running: Arc::clone(&running),
            images: images(broker.metadata()),
            broker: broker.id(),
        };
        metrics.register(|registry| registry.register_collector(Box::new(collector)));
        BrokerMirrors {
            broker,
            ends,
            running,
        }
    }

    /// Runs the mirrors in the metadata until shutdown.
    pub async fn run(self, stop: Shutdown) {
        let (mut changes, mut tasks) = (self.broker.metadata().changes(), JoinSet::new());
        loop {
            self.follow_metadata(&mut tasks);
            tokio::select! {
                () = stop.cancelled() => break,
                changed = changes.changed() => if changed.is_err() {
                    break;
                },
                Some(Err(error)) = tasks.join_next() => if error.is_panic() {
                    std::panic::resume_unwind(error.into_panic());
                },
            }
        }
        self.running.write().clear();
    }

    /// Starts and stops mirrors.
    fn follow_metadata(&self, tasks: &mut JoinSet<()>) {
        let image = self.broker.metadata().image();
        let mirrors = image.mirrors();
        let mut running = self.running.write();
        running.retain(|name, mirror| {
            mirrors
                .get(name)
                .is_some_and(|settings| mirror.state.runs_with(settings))
        });
        for settings in mirrors.iter() {
            if running.contains_key(&settings.name) {
                continue;
            }
            info!(mirror = %settings.name, "copying from another cluster");
            running.insert(Arc::clone(&settings.name), self.start(settings, tasks));
        }
    }

    fn start(&self, settings: &Arc<MirrorImage>, tasks: &mut JoinSet<()>) -> RunningMirror {
        let state = MirrorState::new(settings, &self.folder(), images(self.broker.metadata()));
        let state = Arc::new(state);
        let (mirror, broker) = (|| Arc::clone(&state), || self.broker.clone());
        let groups = Arc::new(GroupCopier::new(mirror(), broker(), self.ends.clone()));
        let work: [BoxFuture<'static, ()>; 3] = [
            Box::pin(Copier::new(mirror(), broker()).run()),
            Box::pin(TopicFollower::new(mirror(), broker()).run()),
            Box::pin(Arc::clone(&groups).run()),
        ];
        RunningMirror {
            tasks: work.into_iter().map(|task| tasks.spawn(task)).collect(),
            state,
            groups,
        }
    }

    /// One for each mirror that selects the group.
    fn copiers_of(&self, group: &str) -> Result<Vec<Arc<GroupCopier>>, ErrorCode> {
        let mut copiers = Vec::new();
        for mirror in self.broker.metadata().image().mirrors().iter() {
            let running = self.running.read();
            // It is about to start.
            let mirror = running
                .get(&mirror.name)
                .ok_or(ErrorCode::CoordinatorLoadInProgress)?;
            if mirror.state.group_filter.selects(group) {
                copiers.push(Arc::clone(&mirror.groups));
            }
        }
        Ok(copiers)
    }

    /// The folder with the mirrors' files.
    fn folder(&self) -> PathBuf {
        let folder = self.broker.config().settings.text("strom.mirror.config.dir");
        PathBuf::from(folder.unwrap_or_default())
    }

    /// Connects to the source of a mirror, which need not exist yet.
    pub async fn check_source(&self, mirror: &str) -> v1::CheckSourceReply {
        let source = SourceCluster::new(&self.folder(), &Arc::from(mirror), images(self.broker.metadata()));
        let problem = reach(mirror, &source).await.err();
        let cluster_id = source.identity.cluster_id();
        let client = source.client().ok();
        let credentials = client.as_ref().and_then(|client| client.security().credentials());
        v1::CheckSourceReply {
            source_user: credentials.map(|(user, _)| user.to_owned()).unwrap_or_default(),
            problem: problem.unwrap_or_default(),
            source_cluster_id: cluster_id.as_deref().unwrap_or_default().to_owned(),
        }
    }

    /// Deletes the records of a copy's source before `offset`. Returns the source's log start offset.
    pub async fn delete_at_source(&self, partition: &Partition, offset: Offset) -> Result<Offset, ErrorCode> {
        partition.admit_read(None, None)?;
        let image = self.broker.metadata().image();
        if !matches!(
            image.mirrors().partition(partition.key()),
            Some(Copying | Promoting)
        ) {
            // The source may have another topic with this name.
            return Err(ErrorCode::PolicyViolation);
        }
        let topic = image.mirrors().topic(partition.key().topic_id);
        let mirror = topic.and_then(|topic| Some(Arc::clone(&self.running.read().get(&topic.mirror)?.state)));
        let client = mirror.and_then(|mirror| mirror.source.client().ok());
        let client = client.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let key = TopicPartition::new(partition.topic(), partition.key().partition);
        let deleted = client
            .delete_records(&Offsets::from([(key.clone(), offset)]))
            .await;
        match deleted.map(|mut starts| starts.remove(&key)) {
            Ok(Some(Ok(start))) => Ok(start),
            Ok(Some(Err(error))) | Err(error) => Err(match error.code() {
                Some(
                    code @ (ErrorCode::OffsetOutOfRange
                    | ErrorCode::PolicyViolation
                    | ErrorCode::TopicAuthorizationFailed),
                ) => code,
                _ => ErrorCode::RequestTimedOut,
            }),
            Ok(None) => Err(ErrorCode::RequestTimedOut),
        }
    }

    /// `None` if the mirror does not run here.
    pub fn describe(&self, name: &str) -> Option<v1::DescribeMirrorReply> {
        let running = self.running.read();
        running.get(name).map(|mirror| mirror.state.to_proto())
    }
}

/// One attempt, so that the error is its reason and not a timeout.
async fn reach(mirror: &str, source: &SourceCluster) -> Result<(), String> {
    if mirror.contains(std::path::is_separator) {
        return Err("the name of the mirror is invalid".to_owned());
    }
    let client = source.client()?;
    match timeout(CHECK_TIMEOUT, client.metadata_once(Some(&[]), client.deadline())).await {
        Ok(answer) => answer.map(drop).map_err(|error| error.to_string()),
        Err(_) => Err(format!("there is no answer within {CHECK_TIMEOUT:?}")),
    }
}

#[tonic::async_trait]
impl GroupAdmission for BrokerMirrors {
    /// A group of a mirrored cluster begins here with its last offsets there, once it has no members there any more.
    async fn admit(&self, group: &str, member: &str, is_consumer: bool) -> Result<(), ErrorCode> {
        let copiers = self.copiers_of(group)?;
        if copiers.is_empty() {
            return Ok(());
        }
        let coordinators = self.broker.coordinators();
        let (name, member) = (group.to_owned(), member.to_owned());
        let is_rejoining = move |core: &Coordinator| core.has_session(&name, &member);
        if coordinators
            .read_state(coordinators.partition_of(group)?, is_rejoining)
            .await?
        {
            return Ok(());
        }
        // Other members here prove nothing: they may have stopped without leaving, before the group went back.
        for copier in copiers {
            let now = || self.broker.clock().mono();
            copier.mirror.gate.pass(group, is_consumer, now).await?;
        }
        Ok(())
    }

    fn is_locked_out(&self, group: &str) -> bool {
        let running = self.running.read();
        running
            .values()
            .any(|mirror| mirror.state.gate.is_locked_out(group))
    }

    async fn commit_anonymously(
        &self,
        group: &str,
        partitions: &[strom_groups::TopicPartition],
        commit: UnsentCommit<'_>,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let mut checked: UnsentCommit<'_> = commit;
        for copier in self.copiers_of(group)? {
            checked = Box::pin(async move { copier.commit_anonymously(group, partitions, checked).await });
        }
        checked.await
    }

    async fn check_deletion(&self, group: &str, deleted: DeletedOffsets<'_>) -> Result<(), ErrorCode> {
        for copier in self.copiers_of(group)? {
            copier.check_deletion(group, deleted).await?;
        }
        Ok(())
    }
}
