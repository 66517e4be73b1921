//! Commands that change the metadata. Each is a pure function from an image to records and a reply.

mod acls;
mod alter_configs;
mod alter_partition;
mod alter_partition_reassignments;
mod assign_replicas_to_dirs;
mod assignment;
mod balance;
mod change_broker;
mod change_controllers;
mod client_quotas;
mod create_partitions;
mod create_topics;
mod dead_letters;
mod delegation_tokens;
mod delete_topics;
mod demote_broker;
mod elect_leaders;
mod elect_uncleanly;
mod forget_removed_topics;
mod gateways;
mod mirrors;
mod move_requests;
mod producer_ids;
mod record_events;
mod record_manifests;
mod register_broker;
mod restore_cluster;
mod restore_topic;
mod restored_partitions;
mod safe_mode;
mod schema_registry;
mod scram_credentials;
mod setting_votes;
#[cfg(test)]
mod tests;
mod tiered_storage;
mod topic_history;
mod trash;
mod unregister_broker;
mod update_features;

use strom_config::ConfigMap;
use strom_proto::convert::service_error;
use strom_proto::v1;
use strom_types::{
    BrokerEpoch, BrokerId, ErrorCode, MetadataOffset, MetadataPosition, Mono, NodeId, TopicId,
    TopicIdPartition, WallMs,
};
use uuid::Uuid;

pub use change_broker::BrokerChange;
pub use change_controllers::ControllerChange;
pub use delegation_tokens::DelegationTokenChange;
pub use delete_topics::needs_restore_point;
pub use demote_broker::Demotion;
pub use elect_uncleanly::UncleanElection;
pub use producer_ids::PRODUCER_ID_BLOCK;
pub(crate) use register_broker::broker_exit;
pub use setting_votes::SettingVote;

use crate::balancer::BalancerMove;
use crate::batch_builder::MetadataBatchBuilder;
use crate::bulk_change::{BulkChange, Event};
use crate::damaged_replica::DamagedReplica;
use crate::features::{FeatureRange, SECURITY_LEVEL, STROM_VERSION};
use crate::image::{Image, ImageError};
use crate::sessions::BrokerSessions;
use crate::topic_settings::ClusterConfigs;
use create_partitions::create_partitions;
use forget_removed_topics::forget_removed_topics;
use restored_partitions::complete_restore;
use unregister_broker::unregister_broker;
pub use update_features::NewCluster;
use update_features::found_cluster;

/// A change of the metadata. It contains all random ids, because the evaluation is deterministic.
#[derive(Clone, PartialEq, Debug)]
pub enum Command {
    /// The first leader of a new cluster submits this.
    FoundCluster(NewCluster),
    CreateTopics(v1::CreateTopicsRequest),
    DeleteTopics(v1::DeleteTopicsRequest),
    /// Deletes topics whose deletion is pending, and no longer has to wait for a restore point.
    CompleteDeletions(Vec<TopicId>, Option<v1::StoredRestorePoint>),
    CreatePartitions(v1::CreatePartitionsRequest),
    AlterConfigs(v1::AlterConfigsRequest),
    ElectLeaders(v1::ElectLeadersRequest),
    /// The controller submits this once the replicas have reported their logs.
    ElectUncleanly(UncleanElection),
    RegisterBroker(v1::RegisterBrokerRequest),
    UnregisterBroker(v1::UnregisterBrokerRequest),
    /// Changes a broker's state after a heartbeat, or after its session has expired.
    ChangeBroker(BrokerChange),
    DemoteBroker(Demotion),
    /// Takes damaged replicas out of the ISRs. The broker has found damage in flushed data.
    DropDamaged {
        broker: BrokerId,
        epoch: BrokerEpoch,
        replicas: Vec<DamagedReplica>,
    },
    RegisterGateway(v1::RegisterGatewayRequest),
    RemoveGateway(Uuid),
    AlterPartition(v1::AlterPartitionRequest),
    AlterPartitionReassignments(v1::AlterPartitionReassignmentsRequest),
    /// Begins the balancer's moves, except those that are outdated.
    Balance(Vec<BalancerMove>),
    AlterMoves(v1::AlterMovesRequest),
    /// Ends the requests that the balancer has completed, unless there is a newer version.
    UpdateMoves(v1::MovesRecord),
    AllocateProducerIds(v1::AllocateProducerIdsRequest),
    AssignReplicasToDirs(v1::AssignReplicasToDirsRequest),
    ForgetRemovedTopics(v1::ForgetRemovedTopicsRequest),
    RecordManifests(v1::RecordManifestsRequest),
    AlterMirror(v1::AlterMirrorRequest),
    FollowMirror(v1::FollowMirrorRequest),
    ReportMirrorPartitions(v1::ReportMirrorPartitionsRequest),
    /// Elects preferred leaders for a limited number of partitions.
    RebalanceLeaders,
    /// Elects leaders for partitions that the previous active controller left without one.
    ElectLeaderless,
    UpdateFeatures {
        request: v1::UpdateFeaturesRequest,
        /// The levels that each controller supports. `None` = unknown.
        controllers: Vec<(NodeId, Option<FeatureRange>)>,
    },
    ChangeControllers(ControllerChange),
    CreateAcls(v1::CreateAclsRequest),
    DeleteAcls(v1::DeleteAclsRequest),
    AlterUserScramCredentials(v1::AlterUserScramCredentialsRequest),
    AlterClientQuotas(v1::AlterClientQuotasRequest),
    ChangeDelegationToken {
        change: DelegationTokenChange,
        now: WallMs,
    },
    RestoreCluster(v1::RestoreClusterRequest),
    RestoreTopic(Box<v1::RestoreTopicRequest>),
    CompleteRestore(v1::CompleteRestoreRequest),
    PurgeTrash(v1::PurgeTrashRequest),
    /// Forgets the trashed topics whose retention has ended by this time.
    ExpireTrash(v1::ClusterTimeReading),
    AlterSafeMode(v1::AlterSafeModeRequest),
    /// Begins safe mode if the metadata lacks an entry that the broker has seen.
    CheckPosition(BrokerId, MetadataPosition),
    VoteOnSettings(SettingVote),
    RecordSchemaIds(v1::RecordSchemaIdsRequest),
    RecordEvents(v1::ReportedEventsRecord),
}

impl Command {
    fn creates_topics_or_producer_ids(&self) -> bool {
        matches!(
            self,
            Command::CreateTopics(_)
                | Command::RestoreTopic(_)
                | Command::FollowMirror(_)
                | Command::AllocateProducerIds(_)
        )
    }
}

/// The reply to a command. It is sent when the command's records are committed.
#[derive(Clone, PartialEq, Debug)]
pub enum Reply {
    CreateTopics(v1::CreateTopicsReply),
    DeleteTopics(v1::DeleteTopicsReply),
    CreatePartitions(v1::CreatePartitionsReply),
    AlterConfigs(v1::AlterConfigsReply),
    ElectLeaders(v1::ElectLeadersReply),
    RegisterBroker(v1::RegisterBrokerReply),
    RegisterGateway(v1::RegisterGatewayReply),
    AlterPartition(v1::AlterPartitionReply),
    AlterPartitionReassignments(v1::AlterPartitionReassignmentsReply),
    AllocateProducerIds(v1::AllocateProducerIdsReply),
    CreateAcls(v1::CreateAclsReply),
    DeleteAcls(v1::DeleteAclsReply),
    AlterUserScramCredentials(v1::AlterUserScramCredentialsReply),
    AlterClientQuotas(v1::AlterClientQuotasReply),
    DelegationToken(v1::DelegationTokenReply),
    FollowMirror(v1::FollowMirrorReply),
    ReportMirrorPartitions(v1::ReportMirrorPartitionsReply),
    /// The reply to changes without other results.
    Change(v1::ChangeReply),
}

impl Reply {
    /// Adds the index of the committed entry. It is also the epoch of a broker that the entry registered.
    /// `image` has that entry.
    pub fn committed_at(&mut self, index: MetadataOffset, image: &Image) {
        let offset = index.get();
        let entry = (offset, image.position().map(Into::into));
        match self {
            Reply::CreateTopics(reply) => (reply.metadata_offset, reply.position) = entry,
            Reply::DeleteTopics(reply) => (reply.metadata_offset, reply.position) = entry,
            Reply::CreatePartitions(reply) => (reply.metadata_offset, reply.position) = entry,
            Reply::AlterConfigs(reply) => (reply.metadata_offset, reply.position) = entry,
            Reply::ElectLeaders(reply) => (reply.metadata_offset, reply.position) = entry,
            Reply::AlterPartitionReassignments(reply) => (reply.metadata_offset, reply.position) = entry,
            Reply::RegisterGateway(reply) => reply.metadata_offset = offset,
            Reply::CreateAcls(reply) => (reply.metadata_offset, reply.position) = entry,
            Reply::DeleteAcls(reply) => (reply.metadata_offset, reply.position) = entry,
            Reply::AlterUserScramCredentials(reply) => (reply.metadata_offset, reply.position) = entry,
            Reply::AlterClientQuotas(reply) => (reply.metadata_offset, reply.position) = entry,
            Reply::DelegationToken(reply) => (reply.metadata_offset, reply.position) = entry,
            Reply::Change(reply) => (reply.metadata_offset, reply.position) = entry,
            Reply::RegisterBroker(reply) if reply.broker_epoch == register_broker::PENDING_EPOCH => {
                reply.broker_epoch = i64::try_from(offset).unwrap_or(i64::MAX);
            }
            Reply::RegisterBroker(_)
            | Reply::AlterPartition(_)
            | Reply::AllocateProducerIds(_)
            | Reply::FollowMirror(_)
            | Reply::ReportMirrorPartitions(_) => {}
        }
    }
}

/// Settings from the controller's configuration.
#[derive(Clone, PartialEq, Debug)]
pub struct ControllerSettings {
    /// The id with which this controller votes on the cluster settings.
    pub node_id: NodeId,
    /// Static broker configs, which contain the defaults of topics.
    pub static_configs: ConfigMap,
    /// Limit of partitions in the cluster.
    pub partitions_max: usize,
    /// Limit of partitions that one request may create (Kafka's `MAX_PARTITIONS_PER_BATCH`).
    pub partitions_per_request_max: usize,
}

impl Default for ControllerSettings {
    fn default() -> Self {
        ControllerSettings {
            node_id: NodeId(0),
            static_configs: ConfigMap::new(),
            partitions_max: 400_000,
            partitions_per_request_max: 10_000,
        }
    }
}

/// Inputs of an evaluation beside the image.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub settings: &'a ControllerSettings,
    pub sessions: &'a BrokerSessions,
    pub now: Mono,
    pub wall: WallMs,
}

impl<'a> Context<'a> {
    fn configs(&self, image: &Image) -> ClusterConfigs<'a> {
        ClusterConfigs::of(image, &self.settings.static_configs)
    }

    /// Applies an event to the partitions of one topic, or of all topics.
    fn bulk_change(
        &self,
        builder: &mut MetadataBatchBuilder,
        event: Event,
        topic: Option<TopicId>,
    ) -> Result<(), ImageError> {
        let defaults = self.configs(&builder.image).topic_defaults();
        builder.bulk_change(&BulkChange {
            event,
            topic,
            defaults,
        })
    }
}

/// The result of a command.
#[derive(Clone, PartialEq, Debug)]
pub struct Outcome {
    /// Records to commit. Empty if the command changes nothing.
    pub records: Vec<v1::MetadataRecord>,
    pub reply: Result<Reply, v1::ServiceError>,
    /// The image after the records, at the next index.
    pub image: Image,
    /// Partitions whose new leader may lack committed records. They are logged.
    pub unclean: Vec<TopicIdPartition>,
}

/// An error that rejects the whole command.
type CommandError = v1::ServiceError;

fn refuse(code: ErrorCode, message: impl Into<String>) -> CommandError {
    service_error(code, message)
}

/// The error for a command that produced invalid records. Nothing is written.
fn broken(error: &ImageError) -> CommandError {
    refuse(ErrorCode::UnknownServerError, error.to_string())
}

/// Evaluates a command against an image. A rejected command has no records.
pub fn evaluate(command: Command, image: &Image, context: &Context<'_>) -> Outcome {
    let mut builder = MetadataBatchBuilder::on(image);
    let reply =
        safe_mode::check_lasting(image, &command).and_then(|()| dispatch(command, &mut builder, context));
    match reply.and_then(|reply| restored_partitions::end_finished_restores(&mut builder).map(|()| reply)) {
        Ok(reply) => {
            let (records, after, unclean) = builder.into_parts();
            let image = if records.is_empty() { image.clone() } else { after };
            Outcome {
                records,
                reply: Ok(reply),
                image,
                unclean,
            }
        }
        Err(error) => Outcome {
            records: Vec::new(),
            reply: Err(error),
            image: image.clone(),
            unclean: Vec::new(),
        },
    }
}

fn dispatch(
    command: Command,
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
) -> Result<Reply, CommandError> {
    if command.creates_topics_or_producer_ids() {
        restore_cluster::check_complete(&builder.image, context)?;
    }
    match command {
        Command::FoundCluster(cluster) => found_cluster(builder, cluster),
        Command::UpdateFeatures { request, controllers } => {
            update_features::update_features(builder, &request, &controllers)
        }
        Command::ChangeControllers(change) => {
            change_controllers::change_controllers(builder, context, change)
        }
        Command::CreateTopics(request) => create_topics::create_topics(builder, context, &request),
        Command::DeleteTopics(request) => delete_topics::delete_topics(builder, context, &request),
        Command::CompleteDeletions(ids, point) => delete_topics::complete(builder, context, &ids, point),
        Command::CreatePartitions(request) => create_partitions(builder, context, &request),
        Command::AlterConfigs(request) => alter_configs::alter_configs(builder, context, &request),
        Command::ElectLeaders(request) => elect_leaders::elect_leaders(builder, context, &request),
        Command::ElectUncleanly(election) => elect_uncleanly::elect(builder, context, &election),
        Command::RebalanceLeaders => elect_leaders::rebalance(builder),
        Command::ElectLeaderless => elect_leaders::elect_leaderless(builder, context),
        Command::RegisterBroker(request) => register_broker::register_broker(builder, context, &request),
        Command::UnregisterBroker(request) => unregister_broker(builder, context, &request),
        Command::ChangeBroker(change) => change_broker::change_broker(builder, context, &change),
        Command::DemoteBroker(demotion) => demote_broker::demote_broker(builder, context, demotion),
        Command::DropDamaged {
            broker,
            epoch,
            replicas,
        } => change_broker::drop_damaged(builder, broker, epoch, &replicas),
        Command::RegisterGateway(request) => gateways::register(builder, &request),
        Command::RemoveGateway(id) => gateways::remove(builder, id),
        Command::AlterPartition(request) => alter_partition::alter_partition(builder, &request),
        Command::AlterPartitionReassignments(request) => {
            alter_partition_reassignments::alter_partition_reassignments(builder, context, &request)
        }
        Command::Balance(moves) => balance::balance(builder, context, &moves),
        Command::AlterMoves(request) => move_requests::alter(builder, &request),
        Command::UpdateMoves(record) => move_requests::update(builder, record),
        Command::AllocateProducerIds(request) => producer_ids::allocate(builder, &request),
        Command::AssignReplicasToDirs(request) => {
            assign_replicas_to_dirs::assign_replicas_to_dirs(builder, &request)
        }
        Command::ForgetRemovedTopics(request) => forget_removed_topics(builder, &request),
        Command::RecordManifests(request) => record_manifests::record_manifests(builder, request),
        Command::AlterMirror(request) => mirrors::alter(builder, context.wall, &request),
        Command::FollowMirror(request) => mirrors::follow(builder, context, &request),
        Command::ReportMirrorPartitions(request) => mirrors::report(builder, &request),
        Command::CreateAcls(request) => acls::create(builder, &request),
        Command::DeleteAcls(request) => acls::delete(builder, &request),
        Command::AlterUserScramCredentials(request) => scram_credentials::alter(builder, &request),
        Command::AlterClientQuotas(request) => client_quotas::alter(builder, &request),
        Command::ChangeDelegationToken { change, now } => delegation_tokens::change(builder, &change, now),
        Command::RestoreCluster(request) => restore_cluster::restore_cluster(builder, context, &request),
        Command::RestoreTopic(request) => restore_topic::restore_topic(builder, context, &request),
        Command::CompleteRestore(request) => complete_restore(builder, context, &request),
        Command::PurgeTrash(request) => trash::purge(builder, request),
        Command::ExpireTrash(time) => trash::expire(builder, &time),
        Command::AlterSafeMode(request) => safe_mode::alter(builder, request),
        Command::CheckPosition(broker, seen) => safe_mode::check_position(builder, broker, seen),
        Command::VoteOnSettings(vote) => setting_votes::vote(builder, context, &vote),
        Command::RecordSchemaIds(request) => schema_registry::record_ids(builder, request),
        Command::RecordEvents(record) => record_events::record_events(builder, record),
    }
}

/// Checks the feature level: older gateways would not enforce access rules, and older controllers cannot read them.
fn require_security(image: &Image) -> Result<(), CommandError> {
    require_level(image, "Access rules, users and quotas need", SECURITY_LEVEL)
}

/// `needs` begins the sentence of the refusal, up to its verb.
fn require_level(image: &Image, needs: &str, needed: i32) -> Result<(), CommandError> {
    let level = image.feature_level();
    if level >= needed {
        return Ok(());
    }
    Err(refuse(
        ErrorCode::UnsupportedVersion,
        format!(
            "{needs} {STROM_VERSION} {needed}, and the cluster runs at {level}. Once all nodes run a version that supports \
             it, raise it: strom features upgrade"
        ),
    ))
}

/// Checks that the sender is the registered process of its broker.
fn check_broker_epoch(image: &Image, id: i32, epoch: i64) -> Result<BrokerId, CommandError> {
    let id = BrokerId(id);
    match image.broker(id) {
        Some(broker) if broker.epoch == BrokerEpoch(epoch) => Ok(id),
        Some(broker) => Err(refuse(
            ErrorCode::StaleBrokerEpoch,
            format!(
                "broker {id} is registered under epoch {}, not {epoch}",
                broker.epoch
            ),
        )),
        None => Err(refuse(
            ErrorCode::StaleBrokerEpoch,
            format!("broker {id} is not registered"),
        )),
    }
}
