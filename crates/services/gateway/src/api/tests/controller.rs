//! A fake controller. It runs the real commands on metadata in memory, and fails on demand.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use strom_locks::Mutex;
use strom_metadata::{BrokerSessions, Command, Context, ControllerSettings, Image, Reply, evaluate};
use strom_proto::convert::service_error;
use strom_proto::status::to_status;
use strom_proto::v1;
use strom_proto::v1::controller_server::Controller;
use strom_proto::v1::metadata_update::Update;
use strom_types::{ErrorCode, MetadataOffset, Mono, WallMs};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Response, Status, Streaming};

type MetadataFeed = mpsc::UnboundedSender<Result<v1::MetadataUpdate, Status>>;
type BoxStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// How a call fails.
pub(super) enum Fault {
    /// The call is refused and changes nothing.
    Refuse(Status),
    /// The change is made, but the reply is lost.
    LoseAnswer,
    /// The controllers return to this copy of the metadata, and then make the change.
    OldCopy(Box<Image>),
}

struct State {
    image: Image,
    feeds: Vec<MetadataFeed>,
    /// Watchers do not get new entries.
    feed_held: bool,
    faults: VecDeque<Fault>,
    has_faults: bool,
    calls: usize,
}

#[derive(Clone)]
pub(super) struct FakeController {
    state: Arc<Mutex<State>>,
}

impl FakeController {
    pub(super) fn new() -> Self {
        FakeController {
            state: Arc::new(Mutex::new(State {
                image: Image::empty(),
                feeds: Vec::new(),
                feed_held: false,
                faults: VecDeque::new(),
                has_faults: false,
                calls: 0,
            })),
        }
    }

    /// Commits records as one entry.
    pub(super) fn commit(&self, records: Vec<v1::MetadataRecord>) -> MetadataOffset {
        let mut state = self.state.lock();
        let index = MetadataOffset(state.image.index.get() + 1);
        let batch = v1::MetadataBatch {
            records,
            timestamp_ms: 0,
            previous: state.image.position().map(Into::into),
        };
        state.image.apply(index, &batch).unwrap();
        if !state.feed_held {
            let delta = v1::MetadataUpdate {
                update: Some(Update::Delta(v1::MetadataDelta {
                    index: index.get(),
                    batch: Some(batch),
                })),
            };
            state.feeds.retain(|feed| feed.send(Ok(delta.clone())).is_ok());
        }
        index
    }

    pub(super) fn begin_leadership(&self, id: u64) -> MetadataOffset {
        let record = v1::metadata_record::Record::Leadership(v1::LeadershipRecord { id });
        self.commit(vec![v1::MetadataRecord { record: Some(record) }])
    }

    pub(super) fn image(&self) -> Image {
        self.state.lock().image.clone()
    }

    pub(super) fn hold_feed(&self) {
        self.state.lock().feed_held = true;
    }

    pub(super) fn fail_next(&self, fault: Fault) {
        let mut state = self.state.lock();
        state.faults.push_back(fault);
        state.has_faults = true;
    }

    /// Whether any call was made to fail.
    pub(super) fn has_faults(&self) -> bool {
        self.state.lock().has_faults
    }

    /// Number of changing calls so far.
    pub(super) fn calls(&self) -> usize {
        self.state.lock().calls
    }

    pub(super) fn run(&self, command: Command) -> Result<Reply, Status> {
        let fault = {
            let mut state = self.state.lock();
            state.calls += 1;
            state.faults.pop_front()
        };
        if let Some(Fault::Refuse(status)) = fault {
            return Err(status);
        }
        if let Some(Fault::OldCopy(image)) = &fault {
            self.state.lock().image = Image::clone(image);
            self.begin_leadership(u64::MAX);
        }
        let image = self.image();
        let mut sessions = BrokerSessions::new(Duration::from_secs(9));
        sessions.follow(&image, Mono(0));
        let settings = ControllerSettings::default();
        let context = Context {
            settings: &settings,
            sessions: &sessions,
            now: Mono(0),
            wall: WallMs(0),
        };
        let outcome = evaluate(command, &image, &context);
        let mut reply = outcome.reply.map_err(|error| to_status(&error))?;
        let index = if outcome.records.is_empty() {
            image.index
        } else {
            self.commit(outcome.records)
        };
        reply.committed_at(index, &self.image());
        match fault {
            Some(Fault::LoseAnswer) => Err(Status::unavailable("connection lost")),
            _ => Ok(reply),
        }
    }
}

macro_rules! change {
    ($self:ident, $request:ident, $command:ident, $reply:ident) => {
        match $self.run(Command::$command($request.into_inner()))? {
            Reply::$reply(reply) => Ok(Response::new(reply)),
            other => panic!("{other:?}"),
        }
    };
}

pub(super) use change;

#[tonic::async_trait]
impl Controller for FakeController {
    type WatchMetadataStream = BoxStream<v1::MetadataUpdate>;
    type BrokerHeartbeatStream = BoxStream<v1::BrokerHeartbeatReply>;
    type RegisterGatewayStream = BoxStream<v1::RegisterGatewayReply>;
    type RestorePointsStream = BoxStream<v1::RestorePointCommand>;

    async fn watch_metadata(
        &self,
        _: Request<v1::WatchMetadataRequest>,
    ) -> Result<Response<Self::WatchMetadataStream>, Status> {
        let (feed, updates) = mpsc::unbounded_channel();
        let mut state = self.state.lock();
        let snapshot = v1::MetadataSnapshot {
            index: state.image.index.get(),
            chunk: Some(v1::SnapshotChunk {
                records: state.image.to_records().collect(),
                ..Default::default()
            }),
            last: true,
        };
        let update = v1::MetadataUpdate {
            update: Some(Update::Snapshot(snapshot)),
        };
        feed.send(Ok(update)).unwrap();
        state.feeds.push(feed);
        Ok(Response::new(Box::pin(UnboundedReceiverStream::new(updates))))
    }

    async fn create_topics(
        &self,
        request: Request<v1::CreateTopicsRequest>,
    ) -> Result<Response<v1::CreateTopicsReply>, Status> {
        change!(self, request, CreateTopics, CreateTopics)
    }

    async fn restore_topic(
        &self,
        request: Request<v1::RestoreTopicRequest>,
    ) -> Result<Response<v1::CreateTopicsReply>, Status> {
        match self.run(Command::RestoreTopic(Box::new(request.into_inner())))? {
            Reply::CreateTopics(reply) => Ok(Response::new(reply)),
            other => panic!("{other:?}"),
        }
    }

    async fn delete_topics(
        &self,
        request: Request<v1::DeleteTopicsRequest>,
    ) -> Result<Response<v1::DeleteTopicsReply>, Status> {
        change!(self, request, DeleteTopics, DeleteTopics)
    }

    async fn create_partitions(
        &self,
        request: Request<v1::CreatePartitionsRequest>,
    ) -> Result<Response<v1::CreatePartitionsReply>, Status> {
        change!(self, request, CreatePartitions, CreatePartitions)
    }

    async fn alter_configs(
        &self,
        request: Request<v1::AlterConfigsRequest>,
    ) -> Result<Response<v1::AlterConfigsReply>, Status> {
        change!(self, request, AlterConfigs, AlterConfigs)
    }

    async fn elect_leaders(
        &self,
        request: Request<v1::ElectLeadersRequest>,
    ) -> Result<Response<v1::ElectLeadersReply>, Status> {
        change!(self, request, ElectLeaders, ElectLeaders)
    }

    async fn alter_partition_reassignments(
        &self,
        request: Request<v1::AlterPartitionReassignmentsRequest>,
    ) -> Result<Response<v1::AlterPartitionReassignmentsReply>, Status> {
        change!(
            self,
            request,
            AlterPartitionReassignments,
            AlterPartitionReassignments
        )
    }

    async fn alter_moves(
        &self,
        request: Request<v1::AlterMovesRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        change!(self, request, AlterMoves, Change)
    }

    async fn alter_safe_mode(
        &self,
        request: Request<v1::AlterSafeModeRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        change!(self, request, AlterSafeMode, Change)
    }

    async fn record_schema_ids(
        &self,
        request: Request<v1::RecordSchemaIdsRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        change!(self, request, RecordSchemaIds, Change)
    }

    async fn purge_trash(
        &self,
        request: Request<v1::PurgeTrashRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        change!(self, request, PurgeTrash, Change)
    }

    async fn unregister_broker(
        &self,
        request: Request<v1::UnregisterBrokerRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        change!(self, request, UnregisterBroker, Change)
    }

    async fn alter_mirror(
        &self,
        request: Request<v1::AlterMirrorRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        change!(self, request, AlterMirror, Change)
    }

    async fn follow_mirror(
        &self,
        _: Request<v1::FollowMirrorRequest>,
    ) -> Result<Response<v1::FollowMirrorReply>, Status> {
        Err(Status::unimplemented("not for gateways"))
    }

    async fn report_mirror_partitions(
        &self,
        _: Request<v1::ReportMirrorPartitionsRequest>,
    ) -> Result<Response<v1::ReportMirrorPartitionsReply>, Status> {
        Err(Status::unimplemented("not for gateways"))
    }

    async fn update_features(
        &self,
        request: Request<v1::UpdateFeaturesRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let command = Command::UpdateFeatures {
            request: request.into_inner(),
            controllers: vec![(strom_types::NodeId(1), Some(strom_metadata::SUPPORTED_FEATURES))],
        };
        match self.run(command)? {
            Reply::Change(reply) => Ok(Response::new(reply)),
            other => panic!("{other:?}"),
        }
    }

    async fn report_load(
        &self,
        _: Request<v1::ReportLoadRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        Err(Status::unimplemented("only brokers report their load"))
    }

    async fn describe_balancer(
        &self,
        _: Request<v1::DescribeBalancerRequest>,
    ) -> Result<Response<v1::DescribeBalancerReply>, Status> {
        Ok(Response::new(v1::DescribeBalancerReply::default()))
    }

    async fn report_status(
        &self,
        _: Request<Streaming<v1::NodeStatus>>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        Ok(Response::new(v1::ChangeReply::default()))
    }

    async fn describe_nodes(
        &self,
        _: Request<v1::DescribeNodesRequest>,
    ) -> Result<Response<v1::DescribeNodesReply>, Status> {
        Ok(Response::new(v1::DescribeNodesReply::default()))
    }

    async fn describe_quorum(
        &self,
        _: Request<v1::DescribeQuorumRequest>,
    ) -> Result<Response<v1::DescribeQuorumReply>, Status> {
        if let Some(Fault::Refuse(status)) = self.state.lock().faults.pop_front() {
            return Err(status);
        }
        Ok(Response::new(v1::DescribeQuorumReply {
            leader_id: 1,
            term: 5,
            commit_index: self.image().index.get(),
            voters: vec![v1::QuorumMember {
                node_id: 1,
                storage_id: vec![7; 16].into(),
                matched_index: 42,
                last_contact_ms: 0,
                endpoint: "controller-0:9093".into(),
                generation: 0,
            }],
            learners: vec![v1::QuorumMember {
                node_id: 2,
                storage_id: vec![8; 16].into(),
                matched_index: 40,
                last_contact_ms: 10,
                endpoint: "unix:///tmp/controller".into(),
                generation: 1,
            }],
        }))
    }

    /// Only one learner exists that can become a voter.
    async fn change_quorum(
        &self,
        request: Request<v1::ChangeQuorumRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        if let Some(Fault::Refuse(status)) = self.state.lock().faults.pop_front() {
            return Err(status);
        }
        match request.into_inner().node_id {
            2 => Ok(Response::new(v1::ChangeReply::default())),
            _ => Err(to_status(&service_error(ErrorCode::VoterNotFound, "no member"))),
        }
    }

    async fn join_quorum(
        &self,
        _: Request<v1::JoinQuorumRequest>,
    ) -> Result<Response<v1::JoinQuorumReply>, Status> {
        Err(Status::unimplemented("not for gateways"))
    }

    async fn vote_on_settings(
        &self,
        _: Request<v1::VoteOnSettingsRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        Err(Status::unimplemented("not for gateways"))
    }

    async fn register_broker(
        &self,
        _: Request<v1::RegisterBrokerRequest>,
    ) -> Result<Response<v1::RegisterBrokerReply>, Status> {
        Err(Status::unimplemented("not for gateways"))
    }

    async fn broker_heartbeat(
        &self,
        _: Request<Streaming<v1::BrokerHeartbeatRequest>>,
    ) -> Result<Response<Self::BrokerHeartbeatStream>, Status> {
        Err(Status::unimplemented("not for gateways"))
    }

    async fn register_gateway(
        &self,
        _: Request<Streaming<v1::RegisterGatewayRequest>>,
    ) -> Result<Response<Self::RegisterGatewayStream>, Status> {
        Err(Status::unimplemented("not needed here"))
    }

    async fn alter_partition(
        &self,
        _: Request<v1::AlterPartitionRequest>,
    ) -> Result<Response<v1::AlterPartitionReply>, Status> {
        Err(Status::unimplemented("not for gateways"))
    }

    async fn allocate_producer_ids(
        &self,
        _: Request<v1::AllocateProducerIdsRequest>,
    ) -> Result<Response<v1::AllocateProducerIdsReply>, Status> {
        Err(Status::unimplemented("not for gateways"))
    }

    async fn assign_replicas_to_dirs(
        &self,
        _: Request<v1::AssignReplicasToDirsRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        Err(Status::unimplemented("not for gateways"))
    }

    async fn restore_points(
        &self,
        _: Request<Streaming<v1::RestorePointReport>>,
    ) -> Result<Response<Self::RestorePointsStream>, Status> {
        Err(Status::unimplemented("not for gateways"))
    }

    async fn record_manifests(
        &self,
        _: Request<v1::RecordManifestsRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        Err(Status::unimplemented("not for gateways"))
    }

    async fn forget_removed_topics(
        &self,
        _: Request<v1::ForgetRemovedTopicsRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        Err(Status::unimplemented("not for gateways"))
    }

    async fn restore_cluster(
        &self,
        _: Request<v1::RestoreClusterRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        Err(Status::unimplemented("not for gateways"))
    }

    async fn complete_restore(
        &self,
        _: Request<v1::CompleteRestoreRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        Err(Status::unimplemented("not for gateways"))
    }
}
