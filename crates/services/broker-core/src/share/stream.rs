//! A gateway's stream. A fetch without records waits here as an entry, not as a task. The end of the stream ends the
//! share sessions of its consumers.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use strom_proto::splice::{Payload, SplicedMessage, SplicedSender, SplicedStream};
use strom_proto::v1::{ShareReplyHead, ShareRequestHead, ShareSessionEnd};
use strom_share_partitions::SessionEnd;
use strom_tasks::LazySleep;
use strom_types::{ErrorCode, Mono};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::warn;

use super::context::ShareContext;
use super::fetch::{Attempt, ShareFetch};
use super::led::PartitionOwner;
use super::open_groups::OpenGroups;
use super::pending_reply::PendingReply;
use super::session::ShareSession;
use super::stream_replies::{ReplyMemory, StreamReplies};
use crate::data::{QueryWake, ReadClass, RemoteOutcomes, RemoteRead, StreamDiskReads, StreamRemoteReads};
use crate::partition::Wake;

pub(super) async fn serve(
    groups: Arc<OpenGroups>,
    mut requests: SplicedStream<ShareRequestHead>,
    sender: SplicedSender<ShareReplyHead>,
) {
    let (wakes, mut woken) = mpsc::unbounded_channel();
    let (returns, mut returned) = mpsc::unbounded_channel();
    let mut stream = ShareStream {
        disk_reads: groups.context().limits.disk_reads.of_stream(),
        remote_reads: groups.context().limits.remote_reads.of_stream(),
        replies: StreamReplies::new(&groups.context().limits),
        groups,
        sender,
        wakes,
        returns,
        sessions: HashMap::new(),
        parked: HashMap::new(),
        deadlines: BTreeSet::new(),
    };
    let mut sleep = LazySleep::default();
    loop {
        let due = stream
            .context()
            .wait_until(stream.deadlines.first().map(|(due, _)| *due));
        tokio::select! {
            biased;
            Some(correlation) = woken.recv() => stream.with_grant().await.retry(correlation),
            Some(fetch) = returned.recv() => stream.take_back(fetch),
            request = requests.next() => match request {
                Some(Ok(request)) => stream.with_grant().await.handle(request.head),
                Some(Err(error)) => {
                    warn!(%error, "a gateway's stream for share groups broke");
                    return;
                }
                None => return,
            },
            () = sleep.wait_until(Instant::now() + due) => stream.with_grant().await.expire(),
        }
    }
}

struct ParkedFetch {
    fetch: Arc<ShareFetch>,
    wake: Arc<QueryWake>,
}

struct ShareStream {
    groups: Arc<OpenGroups>,
    disk_reads: StreamDiskReads,
    remote_reads: StreamRemoteReads,
    replies: StreamReplies,
    sender: SplicedSender<ShareReplyHead>,
    wakes: mpsc::UnboundedSender<u64>,
    /// Fetches that have found no records on disk.
    returns: mpsc::UnboundedSender<ParkedFetch>,
    sessions: HashMap<u64, Arc<ShareSession>>,
    parked: HashMap<u64, ParkedFetch>,
    deadlines: BTreeSet<(Mono, u64)>,
}

impl Drop for ShareStream {
    fn drop(&mut self) {
        // A fetch that reads from disk may still refer to its session.
        self.sessions
            .values()
            .for_each(|session| session.end(SessionEnd::Failure));
    }
}

impl ShareStream {
    fn context(&self) -> &ShareContext {
        self.groups.context()
    }

    async fn with_grant(&mut self) -> &mut Self {
        self.groups.context().broker.lease().await_grant().await;
        self
    }

    fn handle(&mut self, head: ShareRequestHead) {
        let session = match self.session(&head) {
            Ok(session) => session,
            Err(code) => return self.refuse(head.correlation, code),
        };
        let end = match head.end_reason() {
            ShareSessionEnd::Consumer => SessionEnd::Consumer,
            ShareSessionEnd::Restart => SessionEnd::Restart,
            ShareSessionEnd::Failure => SessionEnd::Failure,
        };
        let reply = ShareReplyHead {
            correlation: head.correlation,
            lock_duration_ms: session.group().settings().lock_duration_ms(),
            ..Default::default()
        };
        let (count, fetches) = (head.acknowledgements.len(), head.fetch.is_some());
        let reply = PendingReply::new(reply, count, fetches, self.sender.clone());
        session.acknowledge(head.acknowledgements, head.is_renew, &reply);
        if let Some(query) = head.fetch {
            let replies = self.replies.clone();
            let fetch = ShareFetch::new(head.correlation, &query, session, reply.clone(), replies);
            self.answer_or_park(Arc::new(fetch));
        }
        if head.ends_session {
            self.end_session(head.session, end);
        }
        reply.handled();
    }

    fn session(&mut self, head: &ShareRequestHead) -> Result<Arc<ShareSession>, ErrorCode> {
        if let Some(session) = self.sessions.get(&head.session) {
            return Ok(session.clone());
        }
        if !head.begins_session {
            return Err(ErrorCode::ShareSessionNotFound);
        }
        let session = ShareSession::begin(&self.groups, &head.group_id)?;
        self.sessions.insert(head.session, session.clone());
        Ok(session)
    }

    fn end_session(&mut self, number: u64, end: SessionEnd) {
        let Some(session) = self.sessions.remove(&number) else {
            return;
        };
        session.end(end);
        let parked = self.parked.values();
        let own = parked.filter(|parked| Arc::ptr_eq(&parked.fetch.session, &session));
        let own: Vec<u64> = own.map(|parked| parked.fetch.correlation).collect();
        own.into_iter().for_each(|correlation| self.retry(correlation));
    }

    fn refuse(&self, correlation: u64, code: ErrorCode) {
        let head = ShareReplyHead {
            correlation,
            error: code as i32,
            ..Default::default()
        };
        // If the queue is full, the gateway no longer reads from the stream.
        let _ = self.sender.try_send(SplicedMessage::new(head, Payload::new()));
    }

    fn answer_or_park(&mut self, fetch: Arc<ShareFetch>) {
        let wake = Arc::new(QueryWake::new(fetch.correlation, self.wakes.clone()));
        let waker: Arc<dyn Wake> = wake.clone();
        match fetch.session.is_open().then(|| fetch.attempt(&waker)) {
            Some(Attempt::Answered) => wake.end(),
            Some(Attempt::NeedsDisk(remote)) => {
                wake.end();
                self.read_from_disk(fetch, remote);
            }
            Some(Attempt::Waits) | None => self.park(ParkedFetch { fetch, wake }),
        }
    }

    fn park(&mut self, ParkedFetch { fetch, wake }: ParkedFetch) {
        if fetch.is_expired() {
            wake.end();
            fetch.answer_empty();
            return;
        }
        self.deadlines.insert((fetch.deadline, fetch.correlation));
        self.parked.insert(fetch.correlation, ParkedFetch { fetch, wake });
    }

    /// Parks a fetch that has found no records on disk.
    fn take_back(&mut self, parked: ParkedFetch) {
        // It was not parked when it was woken.
        let (correlation, is_woken) = (parked.fetch.correlation, parked.wake.is_done());
        self.park(parked);
        if is_woken {
            let _ = self.wakes.send(correlation);
        }
    }

    /// Tries again to answer a waiting fetch.
    fn retry(&mut self, correlation: u64) {
        if let Some(ParkedFetch { fetch, wake }) = self.parked.remove(&correlation) {
            self.deadlines.remove(&(fetch.deadline, correlation));
            wake.end();
            fetch.woken();
            self.answer_or_park(fetch);
        }
    }

    fn expire(&mut self) {
        let now = self.context().now();
        while let Some(&(deadline, correlation)) = self.deadlines.first() {
            if deadline > now {
                break;
            }
            self.retry(correlation);
        }
    }

    /// Disk reads may block, and the object store may be slow, so they run outside the stream's task. No share partition is
    /// locked while the fetch waits for the object store, for its turn and for memory.
    fn read_from_disk(&self, fetch: Arc<ShareFetch>, remote: Vec<RemoteRead>) {
        let (reads, returns) = (self.disk_reads.clone(), self.returns.clone());
        let (remote_reads, replies) = (self.remote_reads.clone(), self.replies.clone());
        let wake = Arc::new(QueryWake::new(fetch.correlation, self.wakes.clone()));
        tokio::spawn(async move {
            let remote = remote_reads.prefetch(remote).await;
            let unsent = replies.begin_read(fetch.max_bytes).await;
            let reservation = replies.reserve(fetch.max_bytes);
            let waker: Arc<dyn Wake> = wake.clone();
            let (reading, waking) = (fetch.clone(), waker.clone());
            let read = move |bytes_max, remote: RemoteOutcomes| {
                let is_open = reading.session.is_open();
                is_open.then(|| reading.attempt_from_disk(bytes_max, &remote, &waking))
            };
            let (attempt, reservation, _read_permit) =
                reads.run(ReadClass::Cold, reservation, remote, read).await;
            let attempt = attempt.map(|attempt| {
                let memory = ReplyMemory::of_read(reservation, unsent, attempt.bytes());
                fetch.finish_from_disk(attempt, memory, &waker)
            });
            // The group's last session may have ended while this fetch kept share partitions in use.
            fetch.session.group().clone().release_if_unused();
            match attempt {
                Some(Attempt::Answered) => wake.end(),
                // If the stream has ended, nobody waits for the reply.
                _ => drop(returns.send(ParkedFetch { fetch, wake })),
            }
        });
    }
}
