//! The rules that keep records from getting lost. All are on in production. Tests and the simulator switch single rules
//! off and must detect the difference.

strom_types::switchable_rules! {
    /// Local records may be deleted once a manifest that names them is written, not once they are uploaded.
    write_before_local_deletion,
    /// Objects are deleted once a manifest that does not name them is written.
    write_before_remote_deletion,
    /// Nothing is deleted because of a manifest before it is known that every later leader finds it.
    confirm_leadership,
    /// The names of manifests contain the leader epoch, so that former leaders overwrite nothing.
    epoch_in_manifest_names,
    /// After an unclean leader election, records that the leader's log contradicts are no longer part of the log.
    follow_local_history,
    /// Nothing is deleted because of a manifest before the metadata records it or a later one.
    record_before_deletion,
    /// A leader takes over no manifest that is older than the witness.
    wait_for_witnessed_manifest,
    /// A rebuilt manifest counts only if it matches the witness.
    check_rebuilt_manifest,
    /// A segment is no orphan if the manifest may not descend from the one that named it.
    keep_unlisted_segments,
    /// Records that leave a tiered log stay in its trash.
    keep_deleted_records,
}
