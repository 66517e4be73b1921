//! Which requests can be sent again when their response was lost.

use strom_kafka_codec::ApiKey;

/// Whether a repeated request has no second effect.
pub(crate) fn may_repeat(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::ApiVersions
            | ApiKey::Metadata
            | ApiKey::Fetch
            | ApiKey::ListOffsets
            | ApiKey::OffsetFetch
            | ApiKey::FindCoordinator
            | ApiKey::DescribeGroups
            | ApiKey::ConsumerGroupDescribe
            | ApiKey::ListGroups
            | ApiKey::DescribeConfigs
            | ApiKey::DescribeBackup
            | ApiKey::DescribeBalancer
            | ApiKey::DescribeCluster
            | ApiKey::DescribeHealth
            | ApiKey::DescribeMoves
            | ApiKey::DescribeQuorum
            | ApiKey::DescribeSchemaRegistry
            | ApiKey::DescribeTrash
            | ApiKey::DescribeTrashRetention
            | ApiKey::DescribeLogDirs
            | ApiKey::DescribeTopicPartitions
            | ApiKey::ListPartitionReassignments
            | ApiKey::DescribeProducers
            | ApiKey::DescribeTransactions
            | ApiKey::ListTransactions
            | ApiKey::DescribeAcls
            | ApiKey::DescribeUserScramCredentials
            | ApiKey::DescribeClientQuotas
            // An ACL that exists counts as created, and quotas are set to absolute values.
            | ApiKey::CreateAcls
            | ApiKey::AlterClientQuotas
            // Replicas and offsets are set to absolute values, and unused producer ids do no harm.
            | ApiKey::AlterPartitionReassignments
            | ApiKey::OffsetCommit
            | ApiKey::InitProducerId
            // The coordinator recognizes the transaction by its epoch (KIP-890).
            | ApiKey::EndTxn
            // Every action leads to a state.
            | ApiKey::AlterMirror
            | ApiKey::AlterMoves
            | ApiKey::AlterSafeMode
            | ApiKey::DescribeMirrors
            // A member repeats its requests under its own id.
            | ApiKey::JoinGroup
            | ApiKey::SyncGroup
            | ApiKey::Heartbeat
            | ApiKey::LeaveGroup
    )
}
