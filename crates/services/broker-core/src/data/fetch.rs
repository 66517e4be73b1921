//! The fetch stream. A query without enough data waits in the purgatory (Kafka's DelayedFetch), without a task of its
//! own, until there is data, it times out, or the gateway asks for the available data.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use strom_proto::local_channel::LocalChannel;
use strom_proto::splice::{SplicedMessage, SplicedSender, SplicedStream};
use strom_proto::v1::{FetchHead, FetchRequestHead, fetch_request_head::Request};
use strom_replication::FetchBounds;
use strom_tasks::LazySleep;
use strom_types::{ErrorCode, Mono};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::warn;

use super::disk_reads::StreamDiskReads;
use super::memory_budget::SMALL_REPLY_BYTES;
use super::query::{Answer, Query, ReadFrom, Readiness, served_bytes};
use super::remote_reads::StreamRemoteReads;
use super::{DISK_REPLY_QUEUE_BYTES, DataContext, QueryWake};
use crate::partition::Wake;

type Bounds = Result<FetchBounds, ErrorCode>;

pub(super) async fn serve(
    context: Arc<DataContext>,
    mut requests: SplicedStream<FetchRequestHead>,
    sender: SplicedSender<FetchHead>,
    local_channel: Option<LocalChannel>,
) {
    let (wakes, mut woken) = mpsc::unbounded_channel();
    let mut stream = FetchStream {
        disk_reads: context.disk_reads.of_stream(),
        remote_reads: context.remote_reads.of_stream(),
        disk_sender: sender.with_own_budget(sender.budget_bytes().min(DISK_REPLY_QUEUE_BYTES)),
        context,
        sender,
        local_channel,
        wakes,
        parked: HashMap::new(),
        deadlines: BTreeSet::new(),
    };
    let mut sleep = LazySleep::default();
    loop {
        let due = stream.next_deadline();
        tokio::select! {
            biased;
            Some(correlation) = woken.recv() => stream.with_grant().await.try_answer(correlation, false),
            request = requests.next() => match request {
                Some(Ok(request)) => stream.with_grant().await.handle_request(request),
                Some(Err(error)) => {
                    warn!(%error, "a fetch stream broke");
                    return;
                }
                None => return,
            },
            () = sleep.wait_until(due) => stream.with_grant().await.expire(),
        }
    }
}

struct ParkedQuery {
    query: Arc<Query>,
    wake: Arc<QueryWake>,
}

struct FetchStream {
    context: Arc<DataContext>,
    disk_reads: StreamDiskReads,
    remote_reads: StreamRemoteReads,
    disk_sender: SplicedSender<FetchHead>,
    sender: SplicedSender<FetchHead>,
    /// Only if the gateway is in this process.
    local_channel: Option<LocalChannel>,
    wakes: mpsc::UnboundedSender<u64>,
    parked: HashMap<u64, ParkedQuery>,
    deadlines: BTreeSet<(Mono, u64)>,
}

impl FetchStream {
    async fn with_grant(&mut self) -> &mut Self {
        self.context.broker.lease().await_grant().await;
        self
    }

    fn handle_request(&mut self, request: SplicedMessage<FetchRequestHead>) {
        match request.head.request {
            Some(Request::Query(query)) => {
                let now = self.context.broker.clock().mono();
                let query = Query::new(&query, &self.context.partitions, self.local_channel.as_ref(), now);
                self.answer_or_park(Arc::new(query));
            }
            Some(Request::Complete(correlation)) => self.try_answer(correlation, true),
            None => {}
        }
    }

    fn answer_or_park(&mut self, query: Arc<Query>) {
        let expired = query.deadline <= self.context.broker.clock().mono();
        let wake = Arc::new(QueryWake::new(query.correlation, self.wakes.clone()));
        let waker: Arc<dyn Wake> = wake.clone();
        let readiness = query.readiness((!expired).then_some(&waker));
        if let Readiness::Ready(bounds) = readiness
            && self.read(&query, &bounds, expired)
        {
            wake.end();
            return;
        }
        if expired {
            self.answer_with_available(&query);
            return;
        }
        self.deadlines.insert((query.deadline, query.correlation));
        self.parked.insert(query.correlation, ParkedQuery { query, wake });
    }

    /// Tries again to answer a waiting query. With `now`, it is answered with the available data.
    fn try_answer(&mut self, correlation: u64, now: bool) {
        let Some(ParkedQuery { query, wake }) = self.parked.remove(&correlation) else {
            return;
        };
        self.deadlines.remove(&(query.deadline, correlation));
        query.woken(self.context.broker.clock().mono());
        wake.end();
        if now {
            self.answer_with_available(&query);
        } else {
            self.answer_or_park(query);
        }
    }

    fn expire(&mut self) {
        let now = self.context.broker.clock().mono();
        while let Some(&(deadline, correlation)) = self.deadlines.first() {
            if deadline > now {
                break;
            }
            self.try_answer(correlation, true);
        }
    }

    fn answer_with_available(&self, query: &Arc<Query>) {
        self.read(query, &query.bounds(), true);
    }

    /// Reads and sends a reply. Returns `false` if there is too little data.
    fn read(&self, query: &Arc<Query>, bounds: &[Bounds], final_answer: bool) -> bool {
        let is_sent = match query.read(bounds, final_answer, ReadFrom::Memory) {
            Answer::Reply(mut reply) => {
                let served = served_bytes(&reply.head);
                reply.head.times = Some(query.times(self.context.broker.clock().mono()));
                let is_sent = self.send(reply);
                if is_sent {
                    query.count(&served);
                }
                is_sent
            }
            Answer::TooLittle => return false,
            Answer::NeedsDisk => false,
        };
        if !is_sent {
            // The records are not in memory, or the gateway receives so slowly that the memory budget is used up. In
            // the second case they are read again when there is room.
            self.read_from_disk(query.clone());
        }
        true
    }

    /// Returns whether the reply was queued. A small reply always is.
    fn send(&self, reply: SplicedMessage<FetchHead>) -> bool {
        if reply.payload.len() <= SMALL_REPLY_BYTES {
            if let Err(Ok(reply)) = self.sender.try_send(reply) {
                let sender = self.sender.clone();
                tokio::spawn(async move { sender.send(reply).await });
            }
            return true;
        }
        let permit = self.context.memory.try_reserve_reply(reply.payload.len());
        permit.is_some() && !matches!(self.sender.try_send_with(reply, permit), Err(Ok(_)))
    }

    /// Disk reads may block, and the object store may be slow, so they run outside the stream's task. A consumer that reads
    /// from there is behind, so the reply may be smaller than `min_bytes`.
    fn read_from_disk(&self, query: Arc<Query>) {
        let (reads, sender) = (self.disk_reads.clone(), self.disk_sender.clone());
        let remote_reads = self.remote_reads.clone();
        let memory = self.context.memory.clone();
        let bytes_max = memory.fetch_reply_bytes(self.sender.budget_bytes());
        let clock = self.context.broker.clock().clone();
        tokio::spawn(async move {
            let remote = remote_reads.prefetch(query.remote_reads()).await;
            let reservation = memory.reserve_reply(query.max_bytes.min(bytes_max));
            let (stream, read_query) = (sender.clone(), query.clone());
            let read = move |bytes_max, remote| match stream.is_closed() {
                true => Answer::TooLittle,
                // The read may have waited for a while, so the bounds are checked again.
                false => {
                    let remote = &remote;
                    read_query.read(&read_query.bounds(), true, ReadFrom::Disk { bytes_max, remote })
                }
            };
            let (answer, reservation, _read_permit) =
                reads.run(query.read_class(), reservation, remote, read).await;
            if let Answer::Reply(mut reply) = answer {
                reply.head.times = Some(query.times(clock.mono()));
                let permit = reservation.shrink(reply.payload.len());
                query.count(&served_bytes(&reply.head));
                // The stream may have ended.
                let _ = sender.send_with(reply, permit).await;
            }
        });
    }

    fn next_deadline(&self) -> Instant {
        let now = self.context.broker.clock().mono();
        let wait = self
            .deadlines
            .first()
            .map_or(std::time::Duration::from_secs(3600), |(due, _)| due.since(now));
        Instant::now() + wait
    }
}
