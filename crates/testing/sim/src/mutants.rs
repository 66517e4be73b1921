//! Mutants: rules that can be switched off, to prove that the simulator finds a violation without them.

use strom_metadata::RestorePointRules;
use strom_replication::Rules;

use crate::scenario::Scenario;

/// A rule that is switched off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// A rule of `strom_replication::Rules`, by name.
    Rule(&'static str),
    /// A rule of `strom_metadata::RestorePointRules`, by name.
    RestorePointRule(&'static str),
    /// Controllers lose synced writes in a crash.
    RaftSync,
    /// A call to the controllers returns the outcome of its last attempt, although an earlier one may have succeeded.
    LostAnswer,
    /// A metadata watch stays with a controller without a quorum.
    WatchQuorum,
    /// A broker applies metadata from before its registration. Only about one seed in 7,000 shows the harm.
    WatchRegistration,
    /// After a recovery below feature level 10, brokers trust the ISR in the recovered metadata.
    OverratedStop,
    /// A recovery continues the coordinator's own metadata.
    NewestMetadata,
    /// Brokers promise nothing in a recovery.
    Promises,
    /// All logs look the same to a recovery.
    SurveyedLogs,
    /// Compaction treats uncommitted records as the last values of their keys.
    CleaningBound,
    /// Compaction removes the first batch of a leader epoch.
    EpochStarts,
    /// Compaction removes the last batch before a log's end.
    LastBatch,
    /// New replicas join the ISR before they have caught up.
    AddedWait,
    /// A removed replica continues to run.
    RemovedStop,
    /// Controllers become voters before they have caught up.
    LearnersFirst,
    /// A controller with an empty disk continues as the same member.
    NewDisk,
    /// A leader that steps down answers producers with a definite error.
    UnknownOutcomes,
    /// Copies in other log directories do not notice that the log was truncated.
    CopyEpochs,
    /// Leaders take the first batch of a transaction without asking its coordinator.
    Verification,
    /// EndTxn ends any open transaction of the producer (KAFKA-17754).
    EndByEpoch,
    /// A new producer takes over a transactional id without a new epoch.
    InitFencing,
    /// Read_committed consumers do not wait for open transactions.
    StableOffset,
    /// Transaction coordinators answer before their log entry is committed.
    AnswerWhenCommitted,
    /// Transaction coordinators answer before they have loaded all their state.
    LoadFirst,
    /// Offsets are visible before their transaction is committed.
    PendingOffsets,
    /// Offsets expire as soon as their group is empty.
    OffsetRetention,
    /// Committed offsets belong to topic names instead of topic ids.
    TopicIds,
    /// Unused transactional ids do not expire.
    IdleIds,
    /// Leaders answer acknowledgements of share groups before the coordinator has stored them.
    ShareWrites,
    /// Compaction drops tombstones that the next restore point needs.
    BackupTombstones,
    /// Grants count although the broker has not closed the partitions that it has lost.
    DeposedAt,
    /// After a snapshot or a change of the active controller, grants name no lost leadership.
    SnapshotDeposes,
    /// A broker that learns of its leadership from a snapshot does not wait for its predecessor.
    SnapshotWaits,
    /// Planned leader changes do not wait for the last records.
    LastRecords,
    /// The cluster stays at the feature level with long leases.
    ShortLeases,
    /// Broken links are not bypassed.
    Tunnels,
    /// Brokers do not report their bad links.
    Demotion,
    /// A gateway that has lost the cluster keeps its clients.
    StepAside,
    /// All logs look the same to an unclean election.
    LogComparison,
}

/// Mutants that are not rules of `strom_replication::Rules`.
const OTHERS: [(&str, Mutant); 38] = [
    ("raft_sync", Mutant::RaftSync),
    ("lost_answer_stays_unknown", Mutant::LostAnswer),
    ("watch_needs_quorum", Mutant::WatchQuorum),
    ("watch_begins_at_registration", Mutant::WatchRegistration),
    ("overrated_replicas_stop", Mutant::OverratedStop),
    ("recoveries_take_newest_metadata", Mutant::NewestMetadata),
    ("recoveries_need_promises", Mutant::Promises),
    ("recoveries_compare_logs", Mutant::SurveyedLogs),
    ("cleaning_stays_below_high_watermark", Mutant::CleaningBound),
    ("cleaning_keeps_epoch_starts", Mutant::EpochStarts),
    ("cleaning_keeps_last_batch", Mutant::LastBatch),
    ("added_replicas_catch_up_first", Mutant::AddedWait),
    ("removed_replicas_stop", Mutant::RemovedStop),
    ("learners_catch_up_before_they_vote", Mutant::LearnersFirst),
    ("new_disk_is_new_member", Mutant::NewDisk),
    ("unknown_outcomes_stay_unknown", Mutant::UnknownOutcomes),
    ("copies_notice_cuts", Mutant::CopyEpochs),
    ("leaders_verify_transactions", Mutant::Verification),
    ("end_txn_names_its_transaction", Mutant::EndByEpoch),
    ("init_producer_id_fences", Mutant::InitFencing),
    ("open_transactions_are_not_read", Mutant::StableOffset),
    ("coordinators_answer_when_committed", Mutant::AnswerWhenCommitted),
    ("coordinators_load_first", Mutant::LoadFirst),
    ("offsets_wait_for_their_transaction", Mutant::PendingOffsets),
    ("offsets_of_empty_groups_stay", Mutant::OffsetRetention),
    ("offsets_belong_to_topic_ids", Mutant::TopicIds),
    ("idle_ids_make_room", Mutant::IdleIds),
    ("share_acknowledgements_are_stored_first", Mutant::ShareWrites),
    ("backups_keep_tombstones", Mutant::BackupTombstones),
    ("grants_name_lost_leaderships", Mutant::DeposedAt),
    ("grants_name_snapshots", Mutant::SnapshotDeposes),
    ("leaders_wait_after_snapshots", Mutant::SnapshotWaits),
    ("handovers_wait_for_last_records", Mutant::LastRecords),
    ("leases_are_short", Mutant::ShortLeases),
    ("tunnels_bypass_links", Mutant::Tunnels),
    ("brokers_are_demoted", Mutant::Demotion),
    ("gateways_step_aside", Mutant::StepAside),
    ("unclean_elections_compare_logs", Mutant::LogComparison),
];

/// Number of seeds within which the absence of a rule must be found.
pub struct Claim {
    pub name: &'static str,
    pub seeds: u64,
}

const fn claim(name: &'static str, seeds: u64) -> Claim {
    Claim { name, seeds }
}

/// Every `cargo test` checks the claims with at most this many seeds. `make sim-claims` checks all.
pub const QUICK_SEEDS_MAX: u64 = 50;

pub const CLAIMS: &[Claim] = &[
    claim("truncate_by_epoch", 50),
    claim("floor_on_both_sides", 3000),
    claim("fence_fetch_epoch", 2000),
    claim("persist_epoch_start", 200),
    claim("check_divergence", 50),
    claim("act_only_when_registered", 3000),
    claim("refuse_unverifiable", 1000),
    claim("hw_needs_min_isr", 50),
    claim("hw_over_maximal_isr", 50),
    claim("roll_back_only_when_refused", 200),
    claim("latest_waits_for_epoch_start", 200),
    claim("lease_fences_acks", 100),
    claim("lease_fences_reads", 100),
    claim("count_durable_only", 50),
    claim("restart_at_log_start", 50),
    claim("match_replies", 50),
    claim("propose_only_eligible", 4000),
    claim("fail_waiters_of_old_epochs", 1000),
    claim("raft_sync", 50),
    claim("lost_answer_stays_unknown", 300),
    claim("watch_needs_quorum", 50),
    claim("overrated_replicas_stop", 200),
    claim("recoveries_take_newest_metadata", 50),
    claim("recoveries_need_promises", 50),
    claim("recoveries_compare_logs", 1000),
    claim("cleaning_stays_below_high_watermark", 50),
    claim("cleaning_keeps_epoch_starts", 200),
    claim("tombstones_wait_for_replicas", 200),
    claim("added_replicas_catch_up_first", 50),
    claim("removed_replicas_stop", 200),
    claim("learners_catch_up_before_they_vote", 200),
    claim("new_disk_is_new_member", 50),
    claim("unknown_outcomes_stay_unknown", 50),
    claim("leaders_verify_transactions", 50),
    claim("end_txn_names_its_transaction", 50),
    claim("init_producer_id_fences", 50),
    claim("open_transactions_are_not_read", 50),
    claim("coordinators_answer_when_committed", 200),
    claim("coordinators_load_first", 200),
    claim("offsets_wait_for_their_transaction", 50),
    claim("offsets_of_empty_groups_stay", 50),
    claim("offsets_belong_to_topic_ids", 50),
    claim("idle_ids_make_room", 50),
    claim("share_acknowledgements_are_stored_first", 50),
    claim("hold_all_brokers", 50),
    claim("release_after_record", 50),
    claim("restore_points_have_epoch_start", 1000),
    claim("backups_keep_tombstones", 200),
    claim("wait_for_predecessors", 200),
    claim("lease_needs_elr", 3000),
    claim("grants_name_lost_leaderships", 200),
    claim("handovers_wait_for_last_records", 1000),
    claim("leases_are_short", 50),
    claim("tunnels_bypass_links", 50),
    claim("brokers_are_demoted", 50),
    claim("gateways_step_aside", 50),
    claim("unclean_elections_compare_logs", 200),
];

impl Mutant {
    pub fn named(name: &str) -> Option<Mutant> {
        if let Some((_, mutant)) = OTHERS.iter().find(|(other, _)| *other == name) {
            return Some(*mutant);
        }
        let find = |names: &[&'static str]| names.iter().copied().find(|rule| *rule == name);
        let rule = find(Rules::NAMES).map(Mutant::Rule);
        rule.or_else(|| find(RestorePointRules::NAMES).map(Mutant::RestorePointRule))
    }

    pub(crate) fn rules(self) -> Rules {
        match self {
            Mutant::Rule(name) => Rules::without(name).unwrap_or_default(),
            _ => Rules::default(),
        }
    }

    pub(crate) fn restore_point_rules(self) -> RestorePointRules {
        match self {
            Mutant::RestorePointRule(name) => RestorePointRules::without(name).unwrap_or_default(),
            _ => RestorePointRules::default(),
        }
    }

    /// Whether only a recovery of the controllers can show the mutant.
    pub(crate) fn needs_recovery(self) -> bool {
        matches!(
            self,
            Mutant::OverratedStop | Mutant::NewestMetadata | Mutant::Promises | Mutant::SurveyedLogs
        )
    }

    /// The scenario in which the mutant can be found.
    pub fn scenario(self) -> Scenario {
        match self {
            Mutant::Verification
            | Mutant::EndByEpoch
            | Mutant::InitFencing
            | Mutant::StableOffset
            | Mutant::AnswerWhenCommitted
            | Mutant::LoadFirst
            | Mutant::PendingOffsets => Scenario::Transactions,
            Mutant::ShareWrites => Scenario::Shares,
            Mutant::RestorePointRule(_)
            | Mutant::Rule("restore_points_have_epoch_start")
            | Mutant::BackupTombstones => Scenario::Backups,
            Mutant::OffsetRetention | Mutant::TopicIds | Mutant::IdleIds => Scenario::Idle,
            Mutant::ShortLeases | Mutant::Tunnels | Mutant::Demotion | Mutant::StepAside => Scenario::Network,
            _ => Scenario::Plain,
        }
    }

    /// The names of all rules.
    pub fn names() -> impl Iterator<Item = &'static str> {
        Rules::NAMES
            .iter()
            .chain(RestorePointRules::NAMES)
            .copied()
            .chain(OTHERS.iter().map(|(name, _)| *name))
    }
}
