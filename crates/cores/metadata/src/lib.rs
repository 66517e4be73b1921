//! The cluster's metadata as a pure state machine: the image, its records and deltas, and the commands that change it.

mod apply;
mod balancer;
mod batch_builder;
mod bulk_change;
mod cluster_events;
mod commands;
mod controller_core;
mod damaged_replica;
mod depositions;
mod directory_placement;
mod election;
mod features;
mod foreign_records;
mod image;
mod inherited_configs;
mod led_partitions;
mod liveness;
mod log_comparison;
mod log_levels;
mod partition_change;
mod placement;
mod range_repair;
mod reassignment;
pub mod recovery;
mod sessions;
#[cfg(test)]
mod testing;
mod topic_settings;
mod unclean_election;

pub use balancer::{Balancer, BalancerMove, BalancerRule};
pub use bulk_change::DemotionCause;
pub use cluster_events::cluster_events;
pub use commands::{
    BrokerChange, Command, Context, ControllerChange, ControllerSettings, DelegationTokenChange, Demotion,
    NewCluster, Outcome, PRODUCER_ID_BLOCK, Reply, SettingVote, UncleanElection, evaluate,
    needs_restore_point,
};
pub use controller_core::{
    Answer, BrokerCommand, CLOCK_SKEW_MS_MAX, ControllerCore, CoreConfig, CoreEvent, DemotionTimes,
    NextBatch, QUOTA_REPORT_INTERVAL, RequestId, RestorePointRules, RestorePointStatus,
    restore_point_hold_max, unconfirmed_heartbeat,
};
pub use damaged_replica::{DamageAction, DamagedReplica, LogReplacement};
pub use depositions::Depositions;
pub use election::{Candidates, ElectedLeader, ElectionKind, elect};
pub use features::{
    BACKUP_LEVEL, BALANCER_LEVEL, COMPACTION_LEVEL, CONTROLLER_CHANGES, DEAD_LETTER_FAILURES_LEVEL,
    FIRST_LEVEL, FeatureRange, HEALTH_LEVEL, KAFKA_4_4_LEVEL, LINKS_LEVEL, MIRROR_CHECKS_LEVEL,
    MIRRORED_GROUPS_LEVEL, MIRRORS_LEVEL, PENDING_DELETIONS_LEVEL, REPLICA_FETCHERS_LEVEL,
    REPORTED_EVENTS_LEVEL, RETENTION_LEVEL, SAFE_MODE_LEVEL, SCHEMA_REGISTRY_LEVEL, SECURITY_LEVEL,
    SHARE_GROUPS_LEVEL, STANDBY_MIRRORS_LEVEL, STATIC_STREAMS_MEMBERS_LEVEL, STROM_VERSION,
    SUPPORTED as SUPPORTED_FEATURES, TIERED_STORAGE_LEVEL, TRANSACTION_PROBLEMS_LEVEL, TRANSACTIONS_LEVEL,
    TRASH_LEVEL,
};
pub use foreign_records::has_foreign_records;
pub use image::{
    BrokerImage, ConfigResource, ControllerId, ControllerImage, Delta, DirectAddress, DynamicConfigs,
    GatewayImage, GatewayListener, Image, ImageError, LeaderChange, Lineage, LogDirectory, MirrorImage,
    MirrorPartitionState, MirrorTopicImage, Mirrors, PartitionState, RemovedTopic, RemovedTopicImage,
    RestoreOrigin, RestorePointImage, RestoredCluster, SCHEMA_IDS_LEVEL, Safeguards, SchemaIds, TopicImage,
    TopicRestore, UnknownConfigResource, UserCredentials, Witnesses,
};
pub use led_partitions::LedPartitions;
pub use liveness::{replica_is_online, restoring_broker};
pub use log_levels::log_directives_of;
pub use partition_change::{ChangedPartition, PartitionChange, change_partition};
pub use placement::{Placement, PlacementError, SizedPartition};
pub use range_repair::{QuarantineAttempts, RangeCopies};
pub use reassignment::Assignment;
pub use sessions::BrokerSessions;
pub use strom_java_regex::NameFilter;
pub use strom_proto::v1;
pub use topic_settings::{BACKUP_DISABLE, TRASH_RETENTION, trash_retention_ms};
pub use unclean_election::{ReportedLogs, describe_election};
