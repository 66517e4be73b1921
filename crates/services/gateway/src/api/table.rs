//! The table of all served APIs. Each row has the handler and the required permissions, and does not compile without
//! them. `docs/reference/permissions.md` is generated from it.

use std::sync::LazyLock;

use strom_kafka_codec::ApiKey;
use strom_security::acl::{Operation, ResourceType};

use super::*;

type Row = (ApiKey, Handler, Access);

macro_rules! access {
    (anyone) => {
        Access::Anyone
    };
    ((cluster $operation:ident)) => {
        Access::Cluster(Operation::$operation)
    };
    ([$($operation:ident $resource:ident),+]) => {
        Access::Named(&[$((Operation::$operation, ResourceType::$resource)),+])
    };
}

macro_rules! rows {
    ($name:ident: $($api:ident => $start:path, $access:tt;)*) => {
        const $name: &[Row] = &[$((ApiKey::$api, $start, access!($access)),)*];
    };
}

rows! { PIPELINED:
    Produce => produce::start, [Write Topic, Write TransactionalId];
}

rows! { ONE_AT_A_TIME:
    Fetch => fetch::start, [Read Topic];
    ShareAcknowledge => share_acknowledge::start, [Read Group, Read Topic];
    ShareFetch => share_fetch::start, [Read Group, Read Topic];
}

rows! { SERIAL:
    AddOffsetsToTxn => add_offsets_to_txn::start, [Write TransactionalId, Read Group];
    AddPartitionsToTxn => add_partitions_to_txn::start, [Write TransactionalId, Write Topic, ClusterAction Cluster];
    AddRaftVoter => raft_voters::add, (cluster Alter);
    AlterClientQuotas => client_quotas::alter, [AlterConfigs Cluster];
    AlterConfigs => alter_configs::start, [AlterConfigs Topic, AlterConfigs Group, AlterConfigs Cluster];
    AlterMirror => alter_mirror::start, (cluster Alter);
    AlterMoves => moves::alter, (cluster Alter);
    AlterPartitionReassignments => alter_partition_reassignments::start, (cluster Alter);
    AlterReplicaLogDirs => alter_replica_log_dirs::start, [Alter Cluster];
    AlterSafeMode => alter_safe_mode::start, (cluster Alter);
    AlterShareGroupOffsets => alter_share_group_offsets::start, [Read Group, Read Topic];
    AlterUserScramCredentials => scram_credentials::alter, [Alter Cluster];
    ApiVersions => api_versions::start, anyone;
    ConsumerGroupDescribe => consumer_group_describe::start, [Describe Group, Describe Topic];
    ConsumerGroupHeartbeat => consumer_group_heartbeat::start, [Read Group, Describe Topic];
    CreateAcls => acls::create, [Alter Cluster];
    CreateDelegationToken => delegation_tokens::create, [CreateTokens User];
    CreatePartitions => create_partitions::start, [Alter Topic];
    CreateTopics => create_topics::start, [Create Cluster, Create Topic, DescribeConfigs Topic, Alter Cluster];
    DeleteAcls => acls::delete, [Alter Cluster];
    DeleteGroups => delete_groups::start, [Delete Group];
    DeleteRecords => delete_records::start, [Delete Topic];
    DeleteShareGroupOffsets => delete_share_group_offsets::start, [Delete Group, Read Topic];
    DeleteShareGroupState => share_state_writes::delete, [ClusterAction Cluster];
    DeleteTopics => delete_topics::start, [Delete Cluster, Delete Topic, Describe Topic];
    DescribeAcls => acls::describe, (cluster Describe);
    DescribeBackup => describe_backup::start, (cluster Describe);
    DescribeBalancer => describe_balancer::start, (cluster Describe);
    DescribeClientQuotas => client_quotas::describe, (cluster DescribeConfigs);
    DescribeCluster => describe_cluster::start, [Describe Cluster];
    DescribeConfigs => describe_configs::start, [DescribeConfigs Topic, DescribeConfigs Group, DescribeConfigs Cluster];
    DescribeDelegationToken => delegation_tokens::describe, [Describe DelegationToken, DescribeTokens User];
    DescribeGroups => describe_groups::start, [Describe Group];
    DescribeHealth => describe_health::start, [Describe Cluster, Describe Group, Describe Topic,
        Describe TransactionalId, DescribeConfigs Cluster, DescribeConfigs Group, DescribeConfigs Topic];
    DescribeLogDirs => describe_log_dirs::start, (cluster Describe);
    DescribeMirrors => describe_mirrors::start, (cluster Describe);
    DescribeMoves => moves::describe, (cluster Describe);
    DescribeProducers => describe_producers::start, [Read Topic];
    DescribeQuorum => describe_quorum::start, (cluster Describe);
    DescribeSchemaRegistry => describe_schema_registry::start, [Describe Cluster];
    DescribeShareGroupOffsets => describe_share_group_offsets::start, [Describe Group, Describe Topic];
    DescribeTopicPartitions => describe_topic_partitions::start, [Describe Topic];
    DescribeTransactions => describe_transactions::start, [Describe TransactionalId, Describe Topic];
    DescribeTrash => trash::describe::start, (cluster Alter);
    DescribeTrashRetention => trash::retention::start, [Delete Cluster, Delete Topic];
    DescribeUserScramCredentials => scram_credentials::describe, (cluster Describe);
    ElectLeaders => elect_leaders::start, [Alter Cluster];
    EndTxn => end_txn::start, [Write TransactionalId];
    ExpireDelegationToken => delegation_tokens::expire, anyone;
    FindCoordinator => find_coordinator::start, [Describe Group, Describe TransactionalId];
    GetTelemetrySubscriptions => client_telemetry::subscriptions, anyone;
    Heartbeat => heartbeat::start, [Read Group];
    IncrementalAlterConfigs => alter_configs::start_incremental, [AlterConfigs Topic, AlterConfigs Group, AlterConfigs Cluster];
    InitProducerId => init_producer_id::start, [Write TransactionalId, IdempotentWrite Cluster, Write Topic];
    InitializeShareGroupState => share_state_writes::initialize, [ClusterAction Cluster];
    JoinGroup => join_group::start, [Read Group];
    LeaveGroup => leave_group::start, [Read Group];
    ListConfigResources => list_config_resources::start, (cluster DescribeConfigs);
    ListGroups => list_groups::start, [Describe Cluster, Describe Group];
    ListOffsets => list_offsets::start, [Describe Topic];
    ListPartitionReassignments => list_partition_reassignments::start, (cluster Describe);
    ListTransactions => list_transactions::start, [Describe TransactionalId];
    Metadata => metadata::start, [Describe Topic, Create Topic, Create Cluster, Describe Cluster];
    OffsetCommit => offset_commit::start, [Read Group, Read Topic];
    OffsetDelete => offset_delete::start, [Delete Group, Read Topic];
    OffsetFetch => offset_fetch::start, [Describe Group, Describe Topic];
    OffsetForLeaderEpoch => offset_for_leader_epoch::start, [Describe Topic, ClusterAction Cluster];
    PurgeTrash => trash::purge::start, (cluster Alter);
    PushTelemetry => client_telemetry::push, anyone;
    ReadShareGroupState => read_share_group_state::start, [ClusterAction Cluster];
    ReadShareGroupStateSummary => read_share_group_state::start_summary, [ClusterAction Cluster];
    RemoveRaftVoter => raft_voters::remove, (cluster Alter);
    RenewDelegationToken => delegation_tokens::renew, anyone;
    SaslAuthenticate => sasl::authenticate, anyone;
    SaslHandshake => sasl::handshake, anyone;
    ShareGroupDescribe => share_group_describe::start, [Describe Group, Describe Topic];
    ShareGroupHeartbeat => share_group_heartbeat::start, [Read Group, Describe Topic];
    SkipDamage => skip_damage::start, (cluster Alter);
    StreamsGroupDescribe => streams_group_describe::start, [Describe Group, Describe Topic];
    StreamsGroupHeartbeat => streams_group_heartbeat::start, [Read Group, Describe Topic, Create Cluster, Create Topic];
    StreamsGroupTopologyDescriptionUpdate => streams_group_topology_description_update::start, [Read Group];
    SyncGroup => sync_group::start, [Read Group];
    TxnOffsetCommit => txn_offset_commit::start, [Write TransactionalId, Read Group, Read Topic];
    UnregisterBroker => unregister_broker::start, (cluster Alter);
    UnregisterController => unregister_controller::start, (cluster Alter);
    UpdateFeatures => update_features::start, (cluster Alter);
    WriteShareGroupState => share_state_writes::write, [ClusterAction Cluster];
    WriteTxnMarkers => write_txn_markers::start, [Alter Cluster, ClusterAction Cluster];
}

static TABLE: LazyLock<Vec<Api>> = LazyLock::new(|| {
    let of = |order, rows: &'static [Row]| rows.iter().map(move |row| Api::new(order, *row));
    let mut apis: Vec<Api> = of(Concurrency::Pipelined, PIPELINED)
        .chain(of(Concurrency::OneAtATime, ONE_AT_A_TIME))
        .chain(of(Concurrency::Serial, SERIAL))
        .collect();
    apis.sort_by_key(|api| api.key.as_i16());
    apis
});

/// The served APIs, sorted by key.
pub(crate) fn table() -> &'static [Api] {
    &TABLE
}

pub(super) fn find(key: ApiKey) -> Option<&'static Api> {
    let found = TABLE.binary_search_by_key(&key.as_i16(), |api| api.key.as_i16());
    TABLE.get(found.ok()?)
}

/// Whether a frame that starts with this API key and version can be a request.
pub(crate) fn is_served(key: i16, version: i16) -> bool {
    let api = ApiKey::from_i16(key).and_then(find);
    api.is_some_and(|api| api.versions.contains(version))
}
