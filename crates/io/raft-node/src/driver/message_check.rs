//! Checks a peer's message before raft-rs sees it, because raft-rs panics on several kinds of invalid messages.

use std::collections::BTreeSet;

use protobuf::Message as _;
use raft::eraftpb::{ConfChangeV2, ConfState, Entry, EntryType, Message, MessageType};

use crate::identity::RaftId;

/// Why a message from a peer was dropped.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum DropReason {
    OtherCluster,
    NotForMe,
    ForMyFormerStorage,
    UnknownSender,
    NoStorage,
    OtherStorage,
    OtherVoters,
    RefusedByPeer,
    NotIntroduced,
    Undecodable,
    LocalType,
    WrongSender,
    NoTerm,
    TermJump,
    OtherLeader,
    BadEntries,
    MembershipEntry,
    CommitOutOfRange,
    IndexOutOfRange,
    BadRead,
    BadSnapshot,
    SnapshotWithoutChunks,
}

impl DropReason {
    /// The label in metrics.
    pub(super) fn name(self) -> &'static str {
        match self {
            DropReason::OtherCluster => "other_cluster",
            DropReason::NotForMe => "not_for_me",
            DropReason::ForMyFormerStorage => "for_my_former_storage",
            DropReason::UnknownSender => "unknown_sender",
            DropReason::NoStorage => "no_storage",
            DropReason::OtherStorage => "other_storage",
            DropReason::OtherVoters => "other_voters",
            DropReason::RefusedByPeer => "refused_by_peer",
            DropReason::NotIntroduced => "not_introduced",
            DropReason::Undecodable => "undecodable",
            DropReason::LocalType => "local_type",
            DropReason::WrongSender => "wrong_sender",
            DropReason::NoTerm => "no_term",
            DropReason::TermJump => "term_jump",
            DropReason::OtherLeader => "other_leader",
            DropReason::BadEntries => "bad_entries",
            DropReason::MembershipEntry => "membership_entry",
            DropReason::CommitOutOfRange => "commit_out_of_range",
            DropReason::IndexOutOfRange => "index_out_of_range",
            DropReason::BadRead => "bad_read",
            DropReason::BadSnapshot => "bad_snapshot",
            DropReason::SnapshotWithoutChunks => "snapshot_without_chunks",
        }
    }
}

/// The state of the receiving member, which messages are compared with.
#[derive(Debug)]
pub(super) struct ReceiverState {
    pub(super) me: u64,
    /// The sender of the envelope.
    pub(super) peer: u64,
    pub(super) term: u64,
    pub(super) leader: u64,
    pub(super) is_leader: bool,
    pub(super) last_index: u64,
}

/// A term may be at most this far above ours, which is 16 million missed elections.
const TERM_JUMP_MAX: u64 = 1 << 24;
/// No log ever reaches this index. Keeps sums of indexes far from an overflow.
const INDEX_MAX: u64 = 1 << 56;
const CONTEXT_BYTES_MAX: usize = 256;
const MEMBERS_MAX: usize = 100;

fn ensure(holds: bool, reason: DropReason) -> Result<(), DropReason> {
    if holds { Ok(()) } else { Err(reason) }
}

/// Accepts only messages that raft-rs handles without a panic.
pub(super) fn check_message(message: &Message, receiver: &ReceiverState) -> Result<(), DropReason> {
    use MessageType as T;
    ensure(
        message.from == receiver.peer && message.from != receiver.me,
        DropReason::WrongSender,
    )?;
    ensure(message.to == receiver.me, DropReason::NotForMe)?;
    let kind = message.get_msg_type();
    ensure(is_sent_between_members(kind), DropReason::LocalType)?;
    if kind == T::MsgReadIndex {
        // The only message without a term.
        ensure(message.term == 0, DropReason::BadRead)?;
    } else {
        ensure(message.term != 0, DropReason::NoTerm)?;
        ensure(
            message.term <= receiver.term.saturating_add(TERM_JUMP_MAX),
            DropReason::TermJump,
        )?;
    }
    for index in [
        message.index,
        message.commit,
        message.reject_hint,
        message.log_term,
        message.commit_term,
    ] {
        ensure(index < INDEX_MAX, DropReason::IndexOutOfRange)?;
    }
    ensure(
        message.context.len() <= CONTEXT_BYTES_MAX,
        DropReason::Undecodable,
    )?;
    ensure(message.request_snapshot == 0, DropReason::IndexOutOfRange)?;
    match kind {
        T::MsgAppend => {
            from_leader(message, receiver)?;
            entries(message)
        }
        T::MsgHeartbeat => {
            from_leader(message, receiver)?;
            ensure(
                message.commit <= receiver.last_index,
                DropReason::CommitOutOfRange,
            )
        }
        T::MsgSnapshot => {
            from_leader(message, receiver)?;
            snapshot(message, receiver)
        }
        T::MsgTimeoutNow => from_leader(message, receiver),
        T::MsgAppendResponse if message.reject => Ok(()),
        T::MsgAppendResponse => ensure(message.index <= receiver.last_index, DropReason::IndexOutOfRange),
        T::MsgReadIndex | T::MsgReadIndexResp => read(message),
        _ => Ok(()),
    }
}

/// raft-rs also has messages that a member sends only to itself.
fn is_sent_between_members(kind: MessageType) -> bool {
    use MessageType as T;
    matches!(
        kind,
        T::MsgAppend
            | T::MsgAppendResponse
            | T::MsgRequestVote
            | T::MsgRequestVoteResponse
            | T::MsgRequestPreVote
            | T::MsgRequestPreVoteResponse
            | T::MsgSnapshot
            | T::MsgHeartbeat
            | T::MsgHeartbeatResponse
            | T::MsgTimeoutNow
            | T::MsgReadIndex
            | T::MsgReadIndexResp
    )
}

/// A term has only one leader. If this member leads or follows a leader in that term, the sender cannot be another one.
fn from_leader(message: &Message, receiver: &ReceiverState) -> Result<(), DropReason> {
    let rival = message.term == receiver.term
        && (receiver.is_leader || (receiver.leader != raft::INVALID_ID && receiver.leader != message.from));
    ensure(!rival, DropReason::OtherLeader)
}

/// Entries must follow `index` without a gap, and their terms must rise up to that of the message.
fn entries(message: &Message) -> Result<(), DropReason> {
    // Every log starts with the bootstrap entry. For raft-rs, term 0 means "past the end of the log", which a zero here
    // would match.
    ensure(message.index > 0 && message.log_term > 0, DropReason::BadEntries)?;
    let mut index = message.index;
    let mut term = message.log_term;
    for entry in message.get_entries() {
        ensure(
            entry.index == index + 1 && entry.index < INDEX_MAX,
            DropReason::BadEntries,
        )?;
        ensure(
            entry.term >= term && entry.term <= message.term && entry.term > 0,
            DropReason::BadEntries,
        )?;
        let sound = match entry.get_entry_type() {
            EntryType::EntryNormal => true,
            EntryType::EntryConfChangeV2 => is_member_change(entry),
            EntryType::EntryConfChange => false,
        };
        ensure(sound, DropReason::MembershipEntry)?;
        index = entry.index;
        term = entry.term;
    }
    Ok(())
}

fn is_member_change(entry: &Entry) -> bool {
    let change = ConfChangeV2::parse_from_carllerche_bytes(&entry.data);
    change.is_ok_and(|change| {
        let changes = change.get_changes();
        let named = changes.iter().all(|one| RaftId::from_raft(one.node_id).is_some());
        named && changes.len() <= MEMBERS_MAX && entry.context.len() <= CONTEXT_BYTES_MAX
    })
}

fn read(message: &Message) -> Result<(), DropReason> {
    let [entry] = message.get_entries() else {
        return Err(DropReason::BadRead);
    };
    ensure(entry.data.len() <= CONTEXT_BYTES_MAX, DropReason::BadRead)
}

fn snapshot(message: &Message, receiver: &ReceiverState) -> Result<(), DropReason> {
    let metadata = message.get_snapshot().get_metadata();
    ensure(
        metadata.index > 0 && metadata.index < INDEX_MAX,
        DropReason::BadSnapshot,
    )?;
    ensure(
        metadata.term > 0 && metadata.term <= message.term,
        DropReason::BadSnapshot,
    )?;
    ensure(message.get_snapshot().data.is_empty(), DropReason::BadSnapshot)?;
    ensure(
        is_sound(metadata.get_conf_state(), receiver.me),
        DropReason::BadSnapshot,
    )
}

/// Whether the membership is valid and includes the receiver. raft-rs panics on an invalid membership, and ignores a
/// snapshot whose members do not include the receiver.
fn is_sound(conf: &ConfState, me: u64) -> bool {
    let (voters, before) = (&conf.voters, &conf.voters_outgoing);
    let (learners, next) = (&conf.learners, &conf.learners_next);
    let lists = [voters, before, learners, next];
    let are_ids = |ids: &Vec<u64>| {
        let unique: BTreeSet<&u64> = ids.iter().collect();
        unique.len() == ids.len()
            && ids.len() <= MEMBERS_MAX
            && ids.iter().all(|id| RaftId::from_raft(*id).is_some())
    };
    !voters.is_empty()
        && lists.iter().all(|ids| are_ids(ids))
        && learners
            .iter()
            .all(|id| !voters.contains(id) && !before.contains(id))
        && next
            .iter()
            .all(|id| before.contains(id) && !voters.contains(id) && !learners.contains(id))
        && lists.iter().any(|ids| ids.contains(&me))
}
