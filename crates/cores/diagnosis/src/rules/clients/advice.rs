//! The error codes whose cause follows from the code, and what to do about them.

use strom_types::ErrorCode;

/// The reason as a clause, and the advice. Both must be true for every way in which the code can arise.
pub(super) fn explanation(error: ErrorCode) -> Option<(&'static str, &'static str)> {
    let (_, reason, advice) = EXPLANATIONS.iter().find(|(codes, ..)| codes.contains(&error))?;
    Some((reason, advice))
}

/// The explanation for deletions that are late or time out in a cluster with backups.
pub(super) const PENDING_DELETION: (&str, &str) = (
    "deletions wait for a restore point",
    "A topic is deleted as soon as its open transactions have ended and a restore point has its records. DeleteRecords \
     waits for up to 25 s, and then deletes only what the backup has. After such a timeout, repeat it with the same \
     offsets. Do not use -1, which would also delete newer records.",
);

/// Whether a consumer with this error cannot be a member of its group.
pub(super) fn refuses_members(error: ErrorCode) -> bool {
    use ErrorCode as E;
    matches!(
        error,
        E::InconsistentGroupProtocol
            | E::FencedInstanceId
            | E::UnreleasedInstanceId
            | E::GroupMaxSizeReached
            | E::InvalidSessionTimeout
            | E::UnsupportedAssignor
    )
}

const EXPLANATIONS: &[(&[ErrorCode], &str, &str)] = &[
    (
        &[ErrorCode::InconsistentGroupProtocol],
        "the members have no protocol or assignor in common",
        "Refused consumers read nothing, and more of them do not help. Give all members the same group.protocol and a \
         common partition.assignment.strategy. To change the strategy, list both in one deployment, and remove the old \
         one in the next. librdkafka cannot list cooperative-sticky with another strategy, so stop all members for that \
         change. Applications of different kinds need different group ids.",
    ),
    (
        &[ErrorCode::FencedInstanceId, ErrorCode::UnreleasedInstanceId],
        "several consumers use the same group.instance.id",
        "Give each consumer a group.instance.id of its own, and stop the old instance before its replacement starts.",
    ),
    (
        &[ErrorCode::ProducerFenced, ErrorCode::InvalidProducerEpoch],
        "another producer has taken over the transactional id, or transactions time out",
        "Give each producer a transactional.id of its own, and stop the old instance before its replacement starts. \
         Transactions must end within transaction.timeout.ms.",
    ),
    (
        &[ErrorCode::UnknownMemberId, ErrorCode::FencedMemberEpoch],
        "members were removed from the group",
        "Members are removed if they miss session.timeout.ms or max.poll.interval.ms, and their records are then read \
         again. Look for pauses and slow processing in the consumers. A commit from outside the group also fails while \
         it has members.",
    ),
    (
        &[ErrorCode::IllegalGeneration, ErrorCode::StaleMemberEpoch],
        "the group has rebalanced in the meantime",
        "Records whose commit has failed are read again. Find out why members join or leave.",
    ),
    (
        &[ErrorCode::GroupMaxSizeReached],
        "the group has as many members as it may have",
        "More consumers do not help. Stop the surplus ones, or raise group.max.size or the limit for its type of group, \
         such as group.consumer.max.size.",
    ),
    (
        &[ErrorCode::InvalidSessionTimeout],
        "session.timeout.ms is outside the allowed range",
        "Set the consumer's session.timeout.ms between group.min.session.timeout.ms and group.max.session.timeout.ms.",
    ),
    (
        &[ErrorCode::UnsupportedAssignor],
        "the cluster does not have the assignor that the consumers name",
        "Correct or remove group.remote.assignor in the consumers.",
    ),
    (
        &[ErrorCode::OutOfOrderSequenceNumber, ErrorCode::UnknownProducerId],
        "a producer's batches do not follow the last one that the leader knows",
        "An earlier batch has failed or was lost, or the producer's state has expired. Search the producer's log for \
         its first error, and check that it handles failed sends.",
    ),
    (
        &[ErrorCode::OffsetOutOfRange],
        "consumers ask for offsets that the partition does not have",
        "Retention has deleted these records, or the offsets come from another topic or cluster. Compare them with the \
         partition's offsets before you change auto.offset.reset or reset the group, which skips or repeats records.",
    ),
    (
        &[ErrorCode::InvalidTransactionTimeout],
        "transaction.timeout.ms is outside the allowed range",
        "Lower the producer's transaction.timeout.ms to transaction.max.timeout.ms or less. A higher limit lets open \
         transactions block consumers for longer.",
    ),
    (
        &[ErrorCode::InvalidProducerIdMapping],
        "the transactional id has expired or belongs to another producer",
        "Create a new producer after this error. Ids expire after transactional.id.expiration.ms without a transaction.",
    ),
    (
        &[ErrorCode::UnstableOffsetCommit],
        "an open transaction has committed offsets for the group",
        "Consumers start when that transaction ends or times out. Check the producer that has begun it.",
    ),
    (
        &[
            ErrorCode::NotEnoughReplicas,
            ErrorCode::NotEnoughReplicasAfterAppend,
        ],
        "fewer replicas are in sync than min.insync.replicas",
        "Compare the topic's replicas and ISR with its min.insync.replicas, and bring the missing replicas back. \
         Lowering the setting risks the loss of acknowledged records.",
    ),
    (
        &[ErrorCode::PolicyViolation],
        "a rule of the cluster forbids them",
        "Change the request as the error message says, or ask the cluster's operators.",
    ),
    (
        &[ErrorCode::ClusterAuthorizationFailed],
        "the ACLs do not allow them",
        "The audit log names the operation. Check that the client authenticates as the intended user, and change the \
         ACLs only if that user should have this access.",
    ),
    (
        &[ErrorCode::ThrottlingQuotaExceeded],
        "the client exceeds the quota controller_mutation_rate",
        "Create and delete fewer partitions, or raise the quota with `strom quota alter`.",
    ),
    (
        &[ErrorCode::InvalidTopicException],
        "the topic's name is invalid, or the topic is internal",
        "Correct the name in the client.",
    ),
    (
        &[ErrorCode::InvalidReplicationFactor],
        "the cluster cannot provide the replication factor",
        "Compare the requested or default replication factor with the brokers that are up. Fewer replicas tolerate \
         fewer failures.",
    ),
    (
        &[ErrorCode::OffsetMetadataTooLarge],
        "the metadata of a commit is too large",
        "Commit less metadata, or raise offset.metadata.max.bytes.",
    ),
    (
        &[ErrorCode::UnsupportedCompressionType],
        "the client is too old for the compression of the records",
        "Upgrade the client's library, or use another compression.type.",
    ),
    (
        &[ErrorCode::UnsupportedVersion],
        "the cluster or the request's version lacks a feature that the client uses",
        "Compare the client's settings with the cluster's feature level, and upgrade the older side.",
    ),
];
