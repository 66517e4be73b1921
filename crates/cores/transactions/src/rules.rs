//! The coordinator's rules that can be switched off. All are on in production. Tests switch them off one at a time and
//! must notice.

strom_types::switchable_rules! {
    /// A request gets its reply once its record is committed.
    answer_when_committed,
    /// A partition is in a transaction once its record is committed, not while the record is being written.
    add_when_committed,
    /// EndTxn ends only the transaction of the epoch that it names (KAFKA-17754).
    end_by_epoch,
    /// A previous user of a transactional id does not get the new producer id and epoch.
    fence_predecessors,
    /// The epoch grows when a transaction times out.
    fence_timed_out,
    /// A producer id without epochs left is replaced by a new one.
    replace_exhausted_ids,
    /// After a failover, the next coordinator completes the transactions that were ending.
    finish_after_load,
    /// Failed markers are sent again.
    repeat_failed_markers,
    /// Reports on the markers of an earlier transaction are ignored.
    match_markers,
    /// A transaction is complete only when all its markers are written.
    complete_when_marked,
}
