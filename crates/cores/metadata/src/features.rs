//! The feature `strom.version` and its levels. A record, RPC or format that older processes would misunderstand needs a
//! new level.
//!
//! Strom's first release does not store a level, so a cluster without one has level 1. The levels of config
//! keys are in `keys/levels.tsv` of `strom-config`.

use strom_proto::v1;

/// Name of the feature in Kafka's tools.
pub const STROM_VERSION: &str = "strom.version";

/// The level of a cluster without a finalized level.
pub const FIRST_LEVEL: i32 = 1;

/// An event that changes many partitions is one record, from which readers derive the changes.
pub(crate) const BULK_PARTITION_CHANGES: i32 = 2;

/// Retention deletes old records. The first release kept them all, and an upgrade alone must not delete any.
pub const RETENTION_LEVEL: i32 = 2;

/// Logs may lack offsets that compaction has removed. The first release treats this as damage.
pub const COMPACTION_LEVEL: i32 = 2;

/// Brokers may have several log directories. The metadata contains the directory of each replica.
pub(crate) const SEVERAL_LOG_DIRS: i32 = 3;

/// Partitions can be reassigned. Older processes store the lists of added and removed replicas, but ignore them.
pub(crate) const REASSIGNMENT_LEVEL: i32 = 4;

/// The members of the metadata quorum can change, and the metadata contains them.
pub const CONTROLLER_CHANGES: i32 = 5;

/// Transactions, and groups with the consumer protocol (KIP-848). Older brokers would ignore their markers and records.
pub const TRANSACTIONS_LEVEL: i32 = 6;

/// ACLs, SCRAM credentials, quotas and delegation tokens. Older gateways would not enforce ACLs.
pub const SECURITY_LEVEL: i32 = 7;

/// Share groups, Streams groups and subscriptions to client metrics. Older coordinators would ignore the records of
/// these groups, and older gateways do not serve the requests with which clients send their metrics.
pub const SHARE_GROUPS_LEVEL: i32 = 8;

/// Topics may have older segments in the object store. Older leaders would report the start of their local log as the
/// start of the partition.
pub const TIERED_STORAGE_LEVEL: i32 = 8;

/// Restore points for backups. Older brokers would not take part in them, and older processes cannot read their records.
pub const BACKUP_LEVEL: i32 = 8;

/// Topics can be mirrors of topics in another cluster. Older leaders would accept records for them.
pub const MIRRORS_LEVEL: i32 = 8;

/// The cluster allots producer ids from a range that other clusters do not use.
pub(crate) const OWN_PRODUCER_IDS_LEVEL: i32 = 8;

/// The deletion of a topic waits for a restore point. Older leaders would continue to accept records for it.
pub const PENDING_DELETIONS_LEVEL: i32 = 9;

/// A mirror can be a standby, and stores the id of its source cluster. Older brokers would let the groups of a standby
/// begin, and older controllers would drop both fields.
pub const STANDBY_MIRRORS_LEVEL: i32 = 9;

/// Gateways ask partition leaders why dead letters cannot be written. Older brokers would refuse the call.
pub const DEAD_LETTER_FAILURES_LEVEL: i32 = 9;

/// Subscriptions to client metrics and mirrors may have patterns in Java's own syntax. Older processes would ignore
/// them.
pub(crate) const JAVA_PATTERNS_LEVEL: i32 = 9;

/// Log levels can be changed at run time. Older processes would ignore them.
pub(crate) const LOG_LEVELS_LEVEL: i32 = 9;

/// Gateways in brokers' processes register direct addresses. Older gateways would return other addresses for these brokers,
/// and clients would reconnect after each Metadata request.
pub(crate) const DIRECT_ADDRESSES_LEVEL: i32 = 9;

/// Brokers report their load, and the active controller moves replicas. Older controllers would refuse the reports, and
/// older brokers would not limit the rate of the moves.
pub const BALANCER_LEVEL: i32 = 9;

/// Nodes report their status, and coordinators the progress of their groups. Older nodes would refuse these calls.
pub const HEALTH_LEVEL: i32 = 9;

/// A topic can belong to the schema registry, and topics can validate their records. Older leaders would ignore the
/// condition of an append, and older gateways would not validate.
pub const SCHEMA_REGISTRY_LEVEL: i32 = 9;

/// Nodes ping each other and bypass broken links, leases are short, and brokers can be demoted. Older nodes would refuse
/// the calls, and older leaders would answer before the lease of their predecessor has ended.
pub const LINKS_LEVEL: i32 = 10;

/// Gateways report the levels that Kafka 4.4 adds to its features. Older gateways would report lower ones for the same
/// metadata, and would not enforce ACLs for ranges of addresses, which `metadata.version` 4.4-IV1 promises.
pub const KAFKA_4_4_LEVEL: i32 = 10;

/// The metadata has a lineage, a cluster time and a safe mode. Older processes cannot read these records, and older
/// brokers would continue to delete.
pub const SAFE_MODE_LEVEL: i32 = 10;

/// Restore points go on without the partitions that cannot be backed up yet. An older broker's cleanup could delete the
/// copy that such a partition waits for.
pub(crate) const POSTPONED_PARTITIONS_LEVEL: i32 = 10;

/// A hold begins only when all brokers have reported that they are ready. Older brokers would not answer.
pub(crate) const PREPARED_HOLDS_LEVEL: i32 = 10;

/// The nodes' files vote on the settings for durability and deletion. Older processes would follow their own files.
pub(crate) const CLUSTER_SETTINGS_LEVEL: i32 = 10;

/// Unclean elections compare the logs. Older brokers would not report theirs, and would derive leaders from events.
pub(crate) const LOG_COMPARISON_LEVEL: i32 = 10;

/// The controller carries out drains and rebalances. Older processes cannot read their record.
pub(crate) const MOVES_LEVEL: i32 = 10;

/// Deleted records stay in the trash. Older processes cannot read its records, and older brokers would not purge it.
pub const TRASH_LEVEL: i32 = 10;

/// Mirrors reserve the names of topics, wait for a quiet source, and store when their copies were complete. Older
/// processes would ignore these fields.
pub const MIRROR_CHECKS_LEVEL: i32 = 10;

/// Coordinators store the offsets that a group has in the source cluster of a mirror, and gateways read delivery states.
pub const MIRRORED_GROUPS_LEVEL: i32 = 10;

/// Streams groups have static members and topology descriptions. Older coordinators would ignore instance ids, and
/// would refuse the call that stores a description.
pub const STATIC_STREAMS_MEMBERS_LEVEL: i32 = 10;

/// The host of an ACL can be a CIDR range. Older gateways would not enforce such an ACL.
pub(crate) const HOST_RANGES_LEVEL: i32 = 10;

/// The problems of clients name their transactional ids. Older gateways would return these without checking the ACLs.
pub const TRANSACTION_PROBLEMS_LEVEL: i32 = 10;

/// The metadata log stores the losses that brokers report. Older processes cannot read their record.
pub const REPORTED_EVENTS_LEVEL: i32 = 10;

/// A follower may have several replication streams to one leader. Older leaders would keep only the newest.
pub const REPLICA_FETCHERS_LEVEL: i32 = 10;

/// The levels that this version supports.
pub const SUPPORTED: FeatureRange = FeatureRange {
    min: FIRST_LEVEL,
    max: LINKS_LEVEL,
};

/// The levels of `strom.version` that a process supports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FeatureRange {
    pub min: i32,
    pub max: i32,
}

impl FeatureRange {
    /// The range of the first release, which sends none.
    pub const FIRST_RELEASE: FeatureRange = FeatureRange {
        min: FIRST_LEVEL,
        max: FIRST_LEVEL,
    };

    pub fn contains(self, level: i32) -> bool {
        (self.min..=self.max).contains(&level)
    }

    pub fn from_proto(range: Option<v1::FeatureRange>) -> Self {
        let sent = range.filter(|range| range.max > 0);
        sent.map_or(Self::FIRST_RELEASE, |range| FeatureRange {
            min: range.min,
            max: range.max,
        })
    }

    pub fn to_proto(self) -> v1::FeatureRange {
        v1::FeatureRange {
            min: self.min,
            max: self.max,
        }
    }
}
