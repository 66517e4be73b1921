//! The rules of mirrors. All are on in production. Tests switch single rules off and must detect the difference.

strom_types::switchable_rules! {
    /// The last copied batch is compared when the source has another leader.
    compare_with_new_leader,
    /// A promotion asks the source for its end, and copies up to there.
    promotion_asks_for_end,
    /// A promotion waits for forwarded writes that are in flight, and copies them.
    promotion_waits_for_writes,
    /// Nothing switches while a write with an unknown outcome can still reach the source.
    wait_for_late_writes,
    /// A write that follows a failed one of the same producer is refused.
    keep_producer_order,
    /// A reverse copy checks which producer wrote the batches at the source.
    check_source_writer,
    /// A revert holds new writes until the source has all records.
    revert_holds_writes,
}
