//! The rules of the protocol, which `OVERVIEW.md` lists with their names (E1, F1). All are on in production. Tests and
//! the simulator switch single rules off and must detect the difference.

strom_types::switchable_rules! {
    /// Check 2 of a follower's fetch: a fetch with another leader epoch is refused (KIP-320).
    fence_fetch_epoch,
    /// Check 4: a fetch with another broker epoch than the registered one never counts (KIP-903, KAFKA-14139).
    fetch_broker_epoch,
    /// Check 6: a diverging follower gets no records and does not count (KAFKA-13141).
    check_divergence,
    /// Stricter than Kafka: a follower restarts its log if the log ends at the leader's log start, in an epoch of which
    /// the leader has no records.
    refuse_unverifiable,
    /// F1: replies to an older state of the follower's log are dropped (KIP-320).
    match_replies,
    /// F2: followers truncate by epoch, never to their own high watermark (KIP-101).
    truncate_by_epoch,
    /// F2: both leader and follower use the largest epoch that is not above the other's (KIP-279).
    floor_on_both_sides,
    /// F3: records with a wrong CRC or that start before the log end are not appended.
    verify_records,
    /// F4: a truncation below the high watermark stops the replica, unless an unclean election requires it.
    stop_truncation_below_hw,
    /// F5: a follower whose log ends below the leader's log start restarts its log there.
    restart_at_log_start,
    /// F6: an incomplete copy of a compacted log restarts when the leader changes.
    copy_from_one_leader,
    /// E2: a restarted broker ignores roles in metadata from before its registration (ABA, KAFKA-10527).
    act_only_when_registered,
    /// E3: the start of a new epoch is persisted before the first append (KAFKA-7415).
    persist_epoch_start,
    /// E4: requests that wait since an older leader epoch fail, even if this broker leads again (KAFKA-13574).
    fail_waiters_of_old_epochs,
    /// E5: the epoch of a batch is neither below the last epoch of the log nor above the leader's.
    batch_epoch_order,
    /// A leader forgets the state of its followers at each new leader epoch.
    clear_follower_state,
    /// Records with acks=all are refused before the append while the ISR is too small.
    min_isr_before_append,
    /// Records with acks=all are not acknowledged if the ISR has become too small since the append.
    min_isr_after_append,
    /// The high watermark does not advance while the ISR is too small (KIP-966).
    hw_needs_min_isr,
    /// The high watermark is the minimum over the maximal ISR, which includes proposed members (KIP-497).
    hw_over_maximal_isr,
    /// F7: a follower joins the ISR only if the records before its log are deleted or in the object store.
    join_needs_old_records,
    /// Only durable records count.
    count_durable_only,
    /// A follower joins the ISR only at or above the start offset of the leader epoch.
    join_needs_epoch_start,
    /// A fenced or stopping follower is not proposed for the ISR (KAFKA-15021).
    propose_only_eligible,
    /// A proposed ISR is rolled back only if the controller definitely did not and will not commit it (KIP-497).
    roll_back_only_when_refused,
    /// Without a valid lease, nothing is acknowledged and the high watermark does not advance.
    lease_fences_acks,
    /// Without a valid lease, nothing is read (etcd#20418).
    lease_fences_reads,
    /// L1: without the controller's grant, a leader also needs those of the ELR's members.
    lease_needs_elr,
    /// L2: a new leader answers only after the leases of former leaders have ended.
    wait_for_predecessors,
    /// The latest offset is unavailable until the high watermark reaches the start of the epoch (KIP-207).
    latest_waits_for_epoch_start,
    /// Compaction keeps tombstones while a replica is out of sync.
    tombstones_wait_for_replicas,
    /// A restore point has everything up to the start of the leader's epoch. The high watermark of a new leader may be
    /// behind what its predecessor has shown.
    restore_points_have_epoch_start,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_can_be_switched_off_alone() {
        for name in Rules::NAMES {
            let rules = Rules::without(name);
            assert!(
                rules.is_some_and(|rules| rules != Rules::default()),
                "{name} cannot be switched off"
            );
        }
        assert_eq!(Rules::without("gravity"), None);
    }
}
