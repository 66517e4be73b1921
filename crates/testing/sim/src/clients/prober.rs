//! A client that repeats each kind of request, and notes when it has last succeeded. Like a real client, it stays with
//! its gateway after errors, and leaves only one that is closed or silent.

use std::time::Duration;

use strom_groups::{OffsetCommit, OffsetCommitPartition, Reply, RequestedOffset};
use strom_replication::Acks;
use strom_types::{ErrorCode, LeaderEpoch, Mono, Offset, TopicId, TopicIdPartition};

use super::{Caller, Connection, Keys, TOPIC};
use crate::message::{Answer, GroupRequest, Request};
use crate::node_context::NodeContext;

const PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
enum ProbeKind {
    Write(TopicIdPartition),
    ReadEnd(TopicIdPartition),
    Commit,
    ReadCommitted,
}

struct Probe {
    kind: ProbeKind,
    /// The call in flight, its time, and the offset that was committed then.
    asked: Option<(u64, Mono, Offset)>,
    next: Mono,
    /// In simulated time.
    succeeded_at: Option<u64>,
}

pub(crate) struct Prober {
    caller: Caller,
    connection: Connection,
    probes: Vec<Probe>,
    /// The last offset whose commit was acknowledged.
    committed: Offset,
    pub errors: u64,
}

impl Prober {
    /// Consecutive clients begin at different gateways.
    pub(crate) fn new(index: usize, gateways: usize, keys: &Keys) -> Self {
        let of_partitions = keys
            .iter()
            .flat_map(|key| [ProbeKind::Write(*key), ProbeKind::ReadEnd(*key)]);
        let kinds = of_partitions.chain([ProbeKind::Commit, ProbeKind::ReadCommitted]);
        let probe = |kind| Probe {
            kind,
            asked: None,
            next: Mono(0),
            succeeded_at: None,
        };
        Prober {
            caller: Caller {
                index,
                gateway: index % gateways,
                gateways,
            },
            connection: Connection::default(),
            probes: kinds.map(probe).collect(),
            committed: -1,
            errors: 0,
        }
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.probes.iter().all(|probe| probe.succeeded_at.is_some())
    }

    pub(super) fn oldest_success(&self) -> Option<(u64, String)> {
        let oldest = self.probes.iter().min_by_key(|probe| probe.succeeded_at)?;
        let what = format!("{:?} at gateway {}", oldest.kind, self.caller.gateway);
        Some((oldest.succeeded_at?, what))
    }

    pub(super) fn wake(&mut self, ctx: &mut NodeContext) {
        let now = ctx.mono(self.caller.addr());
        let mut asked = self.probes.iter().filter_map(|probe| probe.asked);
        if asked.any(|(_, at, _)| now.since(at) > ctx.times.client_request_max) || self.caller.is_refused(ctx)
        {
            self.caller.reconnect(ctx);
        }
        let connection = self.caller.connection(ctx);
        let is_broken = std::mem::replace(&mut self.connection, connection) != connection;
        for probe in &mut self.probes {
            self.errors += u64::from(probe.asked.take_if(|_| is_broken).is_some());
            if probe.asked.is_none() && now >= probe.next {
                let request = request(ctx, probe.kind, self.caller.index, self.committed + 1);
                probe.asked = Some((self.caller.send_request(ctx, request), now, self.committed));
            }
        }
    }

    pub(super) fn handle_answer(&mut self, ctx: &mut NodeContext, call: u64, answer: &Answer) {
        let is_asked = |probe: &&mut Probe| probe.asked.is_some_and(|(asked, ..)| asked == call);
        let Some(probe) = self.probes.iter_mut().find(is_asked) else {
            return;
        };
        let known = probe.asked.take().map_or(-1, |(.., committed)| committed);
        probe.next = ctx.mono(self.caller.addr()) + PAUSE;
        match answer {
            Answer::Produced { .. } | Answer::Offset { .. } => {}
            Answer::Group(Reply::OffsetCommit(codes)) if codes.as_slice() == [ErrorCode::None] => {
                self.committed += 1;
            }
            Answer::Offsets(found) if found.iter().all(|(_, offset)| *offset >= known) => {}
            Answer::Offsets(found) => {
                let what = format!("StaleCommit: found {found:?} after the commit of {known}");
                ctx.invariants.fail(what);
            }
            _ => return self.errors += 1,
        }
        probe.succeeded_at = Some(ctx.now);
    }
}

/// Each client commits `offset` for a group of its own.
fn request(ctx: &mut NodeContext, kind: ProbeKind, client: usize, offset: Offset) -> Request {
    let (topic, topic_id, partition) = (TOPIC.to_owned(), TopicId::ZERO, 0);
    let group = format!("prober-{client}");
    let request = match kind {
        ProbeKind::Write(key) => {
            return Request::Produce {
                key,
                acks: Acks::All,
                id: ctx.number(),
                producer: None,
                transaction: None,
            };
        }
        ProbeKind::ReadEnd(key) => return Request::Latest { key, epoch: None },
        ProbeKind::Commit => GroupRequest::Commit(OffsetCommit {
            group_id: group.clone(),
            generation: -1,
            partitions: vec![OffsetCommitPartition {
                topic,
                topic_id,
                partition,
                offset,
                leader_epoch: LeaderEpoch::NONE,
                metadata: String::new(),
            }],
            retention_ms: -1,
            ..OffsetCommit::default()
        }),
        ProbeKind::ReadCommitted => GroupRequest::Offsets(vec![RequestedOffset {
            topic,
            topic_id,
            partition,
        }]),
    };
    Request::Group { group, request }
}
