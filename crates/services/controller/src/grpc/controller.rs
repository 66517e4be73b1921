//! The `Controller` gRPC service.

use bytes::Bytes;
use strom_metadata::{Command, Reply};
use strom_proto::v1;
use strom_proto::v1::controller_server::Controller;
use strom_tasks::random_id;
use strom_transport::Caller;
use strom_types::{BrokerId, Role, is_internal_topic};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::{Answer, Service, mismatch};

type Updates<T> = ReceiverStream<Result<T, Status>>;

/// Unwraps a request in which a broker names itself, and checks that the caller is this broker.
fn own<Q>(request: Request<Q>, what: &str, broker: impl Fn(&Q) -> i32) -> Result<Q, Status> {
    let id = BrokerId(broker(request.get_ref()));
    Caller::of(request.extensions()).check_broker(id, what)?;
    Ok(request.into_inner())
}

/// Whether a broker may create this topic. The prefix of the name is not checked, since only the broker may know it.
fn is_dead_letter_topic(topic: &v1::NewTopic) -> bool {
    let enabled = topic.configs.get("errors.deadletterqueue.group.enable");
    let has_defaults = topic.partitions == -1
        && topic.replication_factor == -1
        && topic.assignments.is_empty()
        && topic.configs.len() == 1;
    has_defaults && enabled.is_some_and(|value| value == "true") && !is_internal_topic(&topic.name)
}

#[tonic::async_trait]
impl Controller for Service {
    type WatchMetadataStream = Updates<v1::MetadataUpdate>;
    type BrokerHeartbeatStream = Updates<v1::BrokerHeartbeatReply>;
    type RegisterGatewayStream = Updates<v1::RegisterGatewayReply>;
    type RestorePointsStream = Updates<v1::RestorePointCommand>;

    async fn watch_metadata(
        &self,
        request: Request<v1::WatchMetadataRequest>,
    ) -> Answer<Self::WatchMetadataStream> {
        self.watch(request.into_inner()).map(Response::new)
    }

    async fn register_broker(
        &self,
        request: Request<v1::RegisterBrokerRequest>,
    ) -> Answer<v1::RegisterBrokerReply> {
        let request = own(request, "RegisterBroker", |request| request.broker_id)?;
        if self.inner.check_cluster(&request.cluster_id).is_ok() {
            let recovery = &self.inner.recovery;
            recovery.check_broker(request.broker_id, &request.endpoint, request.timeline)?;
        }
        let waited = self
            .inner
            .first_broker
            .wait(self.inner.log.image(), &request)
            .await;
        waited.map_err(|error| self.refusal(error))?;
        change!(self, request, RegisterBroker)
    }

    async fn broker_heartbeat(
        &self,
        request: Request<Streaming<v1::BrokerHeartbeatRequest>>,
    ) -> Answer<Self::BrokerHeartbeatStream> {
        let caller = Caller::of(request.extensions());
        let peer = caller
            .address()
            .or(request.remote_addr())
            .map(|address| address.ip());
        Ok(Response::new(self.heartbeats(caller, peer, request.into_inner())))
    }

    async fn alter_moves(&self, request: Request<v1::AlterMovesRequest>) -> Answer<v1::ChangeReply> {
        change!(self, request.into_inner(), AlterMoves => Change)
    }

    async fn alter_safe_mode(&self, request: Request<v1::AlterSafeModeRequest>) -> Answer<v1::ChangeReply> {
        change!(self, request.into_inner(), AlterSafeMode => Change)
    }

    async fn unregister_broker(
        &self,
        request: Request<v1::UnregisterBrokerRequest>,
    ) -> Answer<v1::ChangeReply> {
        change!(self, request.into_inner(), UnregisterBroker => Change)
    }

    async fn register_gateway(
        &self,
        request: Request<Streaming<v1::RegisterGatewayRequest>>,
    ) -> Answer<Self::RegisterGatewayStream> {
        Ok(Response::new(self.gateway(request.into_inner())))
    }

    async fn alter_partition(
        &self,
        request: Request<v1::AlterPartitionRequest>,
    ) -> Answer<v1::AlterPartitionReply> {
        let request = own(request, "AlterPartition", |request| request.broker_id)?;
        change!(self, request, AlterPartition)
    }

    async fn allocate_producer_ids(
        &self,
        request: Request<v1::AllocateProducerIdsRequest>,
    ) -> Answer<v1::AllocateProducerIdsReply> {
        let request = own(request, "AllocateProducerIds", |request| request.broker_id)?;
        change!(self, request, AllocateProducerIds)
    }

    async fn assign_replicas_to_dirs(
        &self,
        request: Request<v1::AssignReplicasToDirsRequest>,
    ) -> Answer<v1::ChangeReply> {
        let request = own(request, "AssignReplicasToDirs", |request| request.broker_id)?;
        change!(self, request, AssignReplicasToDirs => Change)
    }

    async fn record_manifests(
        &self,
        request: Request<v1::RecordManifestsRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let request = own(request, "RecordManifests", |request| request.broker_id)?;
        change!(self, request, RecordManifests => Change)
    }

    async fn forget_removed_topics(
        &self,
        request: Request<v1::ForgetRemovedTopicsRequest>,
    ) -> Answer<v1::ChangeReply> {
        let request = own(request, "ForgetRemovedTopics", |request| request.broker_id)?;
        change!(self, request, ForgetRemovedTopics => Change)
    }

    async fn restore_points(
        &self,
        request: Request<Streaming<v1::RestorePointReport>>,
    ) -> Answer<Self::RestorePointsStream> {
        let caller = Caller::of(request.extensions());
        let commands = self.restore_point_stream(caller, request.into_inner());
        Ok(Response::new(commands))
    }

    async fn report_load(&self, request: Request<v1::ReportLoadRequest>) -> Answer<v1::ChangeReply> {
        let request = own(request, "ReportLoad", |request| request.broker_id)?;
        self.load_report(request).map(Response::new)
    }

    async fn describe_balancer(
        &self,
        _: Request<v1::DescribeBalancerRequest>,
    ) -> Answer<v1::DescribeBalancerReply> {
        self.balancer_status().map(Response::new)
    }

    async fn report_status(&self, request: Request<Streaming<v1::NodeStatus>>) -> Answer<v1::ChangeReply> {
        let caller = Caller::of(request.extensions());
        let peer = caller
            .address()
            .or(request.remote_addr())
            .map(|address| address.ip());
        self.receive_statuses(&caller, peer, request.into_inner()).await?;
        Ok(Response::new(v1::ChangeReply::default()))
    }

    async fn describe_nodes(
        &self,
        request: Request<v1::DescribeNodesRequest>,
    ) -> Answer<v1::DescribeNodesReply> {
        match request.into_inner().only_config {
            true => self.config_description().map(Response::new),
            false => self.node_descriptions().map(Response::new),
        }
    }

    async fn alter_mirror(&self, request: Request<v1::AlterMirrorRequest>) -> Answer<v1::ChangeReply> {
        change!(self, request.into_inner(), AlterMirror => Change)
    }

    async fn follow_mirror(
        &self,
        request: Request<v1::FollowMirrorRequest>,
    ) -> Answer<v1::FollowMirrorReply> {
        let request = own(request, "FollowMirror", |request| request.broker_id)?;
        change!(self, request, FollowMirror)
    }

    async fn report_mirror_partitions(
        &self,
        request: Request<v1::ReportMirrorPartitionsRequest>,
    ) -> Answer<v1::ReportMirrorPartitionsReply> {
        let request = own(request, "ReportMirrorPartitions", |request| request.broker_id)?;
        change!(self, request, ReportMirrorPartitions)
    }

    async fn create_topics(
        &self,
        request: Request<v1::CreateTopicsRequest>,
    ) -> Answer<v1::CreateTopicsReply> {
        if !request.get_ref().topics.iter().all(is_dead_letter_topic) {
            let caller = Caller::of(request.extensions());
            caller.check_role(
                &[Role::Gateway],
                &"CreateTopics for other topics than dead-letter topics",
            )?;
        }
        let mut request = request.into_inner();
        for topic in request
            .topics
            .iter_mut()
            .filter(|topic| topic.topic_id.is_empty())
        {
            topic.topic_id = Bytes::copy_from_slice(random_id().as_bytes());
        }
        change!(self, request, CreateTopics)
    }

    async fn delete_topics(
        &self,
        request: Request<v1::DeleteTopicsRequest>,
    ) -> Answer<v1::DeleteTopicsReply> {
        change!(self, request.into_inner(), DeleteTopics)
    }

    async fn create_partitions(
        &self,
        request: Request<v1::CreatePartitionsRequest>,
    ) -> Answer<v1::CreatePartitionsReply> {
        change!(self, request.into_inner(), CreatePartitions)
    }

    async fn alter_configs(
        &self,
        request: Request<v1::AlterConfigsRequest>,
    ) -> Answer<v1::AlterConfigsReply> {
        let mut resources = request.get_ref().resources.iter();
        if resources.any(|resource| resource.resource_type() != v1::ConfigResourceType::Group) {
            let caller = Caller::of(request.extensions());
            caller.check_role(&[Role::Gateway], &"AlterConfigs for other resources than groups")?;
        }
        change!(self, request.into_inner(), AlterConfigs)
    }

    async fn elect_leaders(
        &self,
        request: Request<v1::ElectLeadersRequest>,
    ) -> Answer<v1::ElectLeadersReply> {
        change!(self, request.into_inner(), ElectLeaders)
    }

    async fn alter_partition_reassignments(
        &self,
        request: Request<v1::AlterPartitionReassignmentsRequest>,
    ) -> Answer<v1::AlterPartitionReassignmentsReply> {
        change!(self, request.into_inner(), AlterPartitionReassignments)
    }

    async fn describe_quorum(
        &self,
        _request: Request<v1::DescribeQuorumRequest>,
    ) -> Answer<v1::DescribeQuorumReply> {
        self.quorum().await.map(Response::new)
    }

    async fn join_quorum(&self, request: Request<v1::JoinQuorumRequest>) -> Answer<v1::JoinQuorumReply> {
        self.join(request.into_inner()).await.map(Response::new)
    }

    async fn vote_on_settings(&self, request: Request<v1::VoteOnSettingsRequest>) -> Answer<v1::ChangeReply> {
        self.vote(request.into_inner()).await.map(Response::new)
    }

    async fn change_quorum(&self, request: Request<v1::ChangeQuorumRequest>) -> Answer<v1::ChangeReply> {
        self.change(request.into_inner()).await.map(Response::new)
    }

    async fn restore_cluster(&self, request: Request<v1::RestoreClusterRequest>) -> Answer<v1::ChangeReply> {
        let request = own(request, "RestoreCluster", |request| request.broker_id)?;
        change!(self, request, RestoreCluster => Change)
    }

    async fn record_schema_ids(
        &self,
        request: Request<v1::RecordSchemaIdsRequest>,
    ) -> Answer<v1::ChangeReply> {
        change!(self, request.into_inner(), RecordSchemaIds => Change)
    }

    async fn purge_trash(&self, request: Request<v1::PurgeTrashRequest>) -> Answer<v1::ChangeReply> {
        change!(self, request.into_inner(), PurgeTrash => Change)
    }

    async fn restore_topic(
        &self,
        request: Request<v1::RestoreTopicRequest>,
    ) -> Answer<v1::CreateTopicsReply> {
        change!(self, Box::new(request.into_inner()), RestoreTopic => CreateTopics)
    }

    async fn complete_restore(
        &self,
        request: Request<v1::CompleteRestoreRequest>,
    ) -> Answer<v1::ChangeReply> {
        let request = own(request, "CompleteRestore", |request| request.broker_id)?;
        change!(self, request, CompleteRestore => Change)
    }

    async fn update_features(&self, request: Request<v1::UpdateFeaturesRequest>) -> Answer<v1::ChangeReply> {
        let command = Command::UpdateFeatures {
            request: request.into_inner(),
            controllers: self.controller_features().await?,
        };
        match self.submit(command).await? {
            Reply::Change(reply) => Ok(Response::new(reply)),
            other => Err(mismatch(&other)),
        }
    }
}
