//! Metadata watches of this controller: `grpc/watch.rs` of the controller service without channels.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_controller::{MetadataLog, QuorumCheckTimes, QuorumLiveness};
use strom_proto::convert::service_error;
use strom_proto::v1::{self, metadata_update::Update};
use strom_raft_node::ReadId;
use strom_types::{ErrorCode, MetadataOffset, Mono};

use super::Raft;
use crate::message::{Addr, Body, ControllerReply};
use crate::mutants::Mutant;
use crate::network::Link;
use crate::node_context::NodeContext;

/// Interval of messages on an idle stream.
const KEEP_ALIVE: Duration = Duration::from_millis(250);

const ENTRIES_AT_ONCE: usize = 16;
const SNAPSHOT_EVERY: u64 = 12;

pub(super) struct Watchers {
    open: BTreeMap<Addr, Watch>,
    contact: QuorumLiveness,
    asked: Option<(ReadId, Mono)>,
    next_check: Mono,
    check_interval: Duration,
}

struct Watch {
    call: u64,
    position: MetadataOffset,
    link: Link,
    last_sent: Mono,
}

impl Watchers {
    pub(super) fn new(now: Mono, times: QuorumCheckTimes) -> Self {
        Watchers {
            open: BTreeMap::new(),
            contact: QuorumLiveness::new(times),
            check_interval: times.check_interval,
            asked: None,
            next_check: now,
        }
    }

    pub(super) fn open(
        &mut self,
        ctx: &NodeContext,
        own: Addr,
        (from, call): (Addr, u64),
        request: &v1::WatchMetadataRequest,
    ) {
        // Requests that the network repeats are ignored.
        let is_new = self.open.get(&from).is_none_or(|watch| watch.call < call);
        if let Some(link) = ctx.connect(own, from).filter(|_| is_new) {
            let watch = Watch {
                call,
                position: MetadataOffset(request.applied),
                link,
                last_sent: ctx.mono(own),
            };
            self.open.insert(from, watch);
        }
    }

    /// Requests a read index from the quorum if one is due.
    pub(super) fn request_read_index(&mut self, now: Mono, raft: &mut Raft) {
        if self.asked.is_none() && now >= self.next_check {
            self.asked = raft.read_index().ok().map(|id| (id, now));
            self.next_check = now + self.check_interval;
        }
    }

    pub(super) fn handle_reads(&mut self, read: &[(ReadId, bool)]) {
        for (id, confirmed) in read {
            if let Some((_, asked)) = self.asked.take_if(|(asked, _)| asked == id)
                && *confirmed
            {
                self.contact.confirmed(asked);
            }
        }
    }

    pub(super) fn has_quorum(&self, now: Mono) -> bool {
        self.contact.holds(now)
    }

    /// Sends new entries to all watchers. Watchers without new entries learn regularly that they have caught up, if a
    /// quorum confirms it.
    pub(super) fn feed(&mut self, ctx: &mut NodeContext, own: Addr, log: &MetadataLog) {
        let now = ctx.mono(own);
        let has_quorum = self.has_quorum(now) || ctx.is_without(Mutant::WatchQuorum);
        self.open.retain(|to, watch| {
            if ctx.is_broken(watch.link) {
                return false;
            }
            if ctx.net.stalled_watch == Some(*to) {
                return true;
            }
            let mut since = log.updates_since(watch.position, ENTRIES_AT_ONCE);
            // In a large cluster, one burst of entries can make a watcher need a snapshot.
            if !ctx.healed && log.messages(&since).next().is_some() && ctx.rng.one_in(SNAPSHOT_EVERY) {
                since = log.updates_since(MetadataOffset(0), ENTRIES_AT_ONCE);
            }
            let (indexes, mut updates): (Vec<_>, Vec<_>) = log.messages(&since).unzip();
            if updates.is_empty() && now.since(watch.last_sent) >= KEEP_ALIVE {
                updates.push(Update::CaughtUp(watch.position.get()));
            }
            let call = watch.call;
            let reply = match updates.last() {
                None => return true,
                Some(Update::CaughtUp(_)) if !has_quorum => {
                    let error = service_error(ErrorCode::ControllerUnavailable, "no quorum");
                    ControllerReply::Refused(error)
                }
                Some(_) => {
                    watch.position = indexes.last().copied().unwrap_or(watch.position);
                    watch.last_sent = now;
                    ControllerReply::Updates(updates)
                }
            };
            let stays = matches!(reply, ControllerReply::Updates(_));
            // The stream may have broken unnoticed. Then the message is lost, because a stream has no gaps.
            if ctx.is_open(watch.link) {
                ctx.send(own, *to, Body::ControllerReply { call, reply });
            }
            stays
        });
    }
}
