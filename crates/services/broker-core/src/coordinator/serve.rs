//! The task of a coordinator, which runs for the time of the leadership.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use strom_records::{BatchBuilder, BuildError, Compression, NO_SEQUENCE, NewRecord};
use strom_replication::AcksState;
use strom_tasks::LazySleep;
use strom_types::{ErrorCode, ExpiryHold, LeaderEpoch, Mono, Offset};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, info};

use super::active::{ActiveCoordinator, Host};
use super::command::{Answer, Command};
use super::load::load;
use super::{BatchKind, Core, CurrentTime, KeyValue};
use crate::expiry_clock::CoordinatorRetention;
use crate::partition::{Ack, AckResult, AckSink, Partition};

/// Number of commands to handle together. Their records share batches.
const COMMANDS_TOGETHER: usize = 256;

/// `max.message.bytes` does not apply here, since it could make a large group unusable. Batches of this size can be
/// read back with every codec.
const BATCH_BYTES_MAX: usize = 32 << 20;

/// A leadership of a partition, with the channels to its coordinator.
pub(super) struct Leadership<C: Core> {
    pub(super) partition: Arc<Partition>,
    pub(super) epoch: LeaderEpoch,
    pub(super) commands: mpsc::Receiver<Command<C>>,
    /// Events that need no reply. They wait here until the core is loaded.
    pub(super) events: mpsc::UnboundedReceiver<C::Event>,
    /// Cancelled when the leadership has ended.
    pub(super) stop: CancellationToken,
    pub(super) compression: Compression,
}

/// Loads the core and serves until the leadership ends.
pub(super) async fn run<C: Core>(leadership: Leadership<C>, make_core: Arc<dyn Fn() -> C + Send + Sync>) {
    let Leadership {
        partition,
        epoch,
        mut commands,
        events,
        stop,
        compression,
    } = leadership;
    let mut loading = pin!(load(partition.clone(), epoch, make_core));
    let core = loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            core = &mut loading => break core,
            command = commands.recv() => match command {
                Some(command) => command.refuse(ErrorCode::CoordinatorLoadInProgress),
                None => return,
            },
        }
    };
    let (sink, acks) = mpsc::unbounded_channel();
    let host = LedLog {
        partition,
        epoch,
        compression,
        sink: Arc::new(OutcomeSink(sink)),
    };
    let mut task = CoordinatorTask {
        coordinator: ActiveCoordinator::new(core, host.now()),
        host,
        events,
    };
    task.take_events();
    task.coordinator.finish_turn(&mut task.host);
    task.serve(commands, acks, stop).await;
}

struct CoordinatorTask<C: Core> {
    coordinator: ActiveCoordinator<C, oneshot::Sender<Answer<C>>>,
    host: LedLog,
    events: mpsc::UnboundedReceiver<C::Event>,
}

impl<C: Core> CoordinatorTask<C> {
    async fn serve(
        mut self,
        mut commands: mpsc::Receiver<Command<C>>,
        mut acks: mpsc::UnboundedReceiver<AppendOutcome>,
        stop: CancellationToken,
    ) {
        let mut sleep = LazySleep::default();
        loop {
            let due = self.coordinator.next_deadline();
            let wake_at = due.map_or_else(Instant::now, |due| self.host.instant(due));
            // Queued requests are handled before the clock advances, so that members whose heartbeats arrived during
            // a stall do not expire.
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                Some(outcome) = acks.recv() => self.take_outcome(outcome),
                Some(event) = self.events.recv() => self.coordinator.event(self.host.now(), event),
                command = commands.recv() => match command {
                    Some(command) => {
                        stop.run_until_cancelled(self.host.partition.lease().await_grant()).await;
                        self.take_command(command);
                    }
                    None => break,
                },
                () = sleep.wait_until(wake_at), if due.is_some() => {}
            }
            while let Ok(outcome) = acks.try_recv() {
                self.take_outcome(outcome);
            }
            self.take_events();
            for _ in 1..COMMANDS_TOGETHER {
                if commands.is_empty() || self.host.partition.lease().is_in_gap() {
                    break;
                }
                match commands.try_recv() {
                    Ok(command) => self.take_command(command),
                    Err(_) => break,
                }
            }
            self.coordinator.finish_turn(&mut self.host);
        }
        // Appends that were committed in time are still reported as committed.
        while let Ok(outcome) = acks.try_recv() {
            self.take_outcome(outcome);
        }
        let CoordinatorTask {
            coordinator,
            mut host,
            ..
        } = self;
        coordinator.end(&mut host);
        info!(partition = host.partition.key().partition, epoch = %host.epoch, "{} unloaded", C::NAME);
    }

    fn take_events(&mut self) {
        while let Ok(event) = self.events.try_recv() {
            self.coordinator.event(self.host.now(), event);
        }
    }

    fn take_command(&mut self, command: Command<C>) {
        let now = self.host.now();
        // Without a lease another broker may already have changed the state.
        let may_answer = || {
            self.host
                .partition
                .admit_read(Some(self.host.epoch), None)
                .is_ok()
        };
        match command {
            command if !may_answer() => command.refuse(ErrorCode::NotCoordinator),
            Command::Request { make_event, answer } => self.coordinator.request(now, answer, make_event),
            Command::ReadState(read_state) => read_state(Ok(self.coordinator.core())),
        }
    }

    fn take_outcome(&mut self, AppendOutcome { index, committed }: AppendOutcome) {
        self.coordinator.acknowledged(self.host.now(), index, committed);
    }
}

/// See [`ActiveCoordinator::acknowledged`].
struct AppendOutcome {
    index: usize,
    committed: bool,
}

struct OutcomeSink(mpsc::UnboundedSender<AppendOutcome>);

impl AckSink for OutcomeSink {
    fn acknowledge(&self, index: usize, outcome: AckResult) {
        let committed = outcome.is_ok();
        // The receiver ends with the coordinator.
        let _ = self.0.send(AppendOutcome { index, committed });
    }
}

/// The coordinator's access to its partition in one leader epoch.
struct LedLog {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    compression: Compression,
    sink: Arc<dyn AckSink>,
}

impl LedLog {
    fn now(&self) -> CurrentTime {
        let clock = self.partition.clock();
        CurrentTime {
            mono: clock.mono(),
            wall: self.partition.expiry_clock().timestamp(),
        }
    }

    fn instant(&self, due: Mono) -> Instant {
        Instant::now() + due.since(self.partition.clock().mono())
    }
}

impl<C: Core> Host<C> for LedLog {
    type Caller = oneshot::Sender<Answer<C>>;

    fn now(&self) -> CurrentTime {
        self.now()
    }

    fn expiry_time(&self) -> (CurrentTime, ExpiryHold) {
        let (now, clock) = (self.now(), self.partition.expiry_clock());
        // Ticks also stamp records, so a clock that is behind must not count.
        let wall = match now.wall > self.partition.clock().wall() {
            true => now.wall,
            false => clock.now(),
        };
        (CurrentTime { wall, ..now }, clock.hold_at(wall))
    }

    fn retention(&self) -> Option<CoordinatorRetention> {
        self.partition.expiry_clock().coordinator_retention()
    }

    fn reply(&mut self, caller: Self::Caller, reply: C::Reply) {
        // The caller may have gone away.
        let _ = caller.send(Ok(reply));
    }

    fn batch_bytes_max(&self) -> usize {
        let segment = self.partition.config().segment_bytes;
        usize::try_from(segment).unwrap_or(0).min(BATCH_BYTES_MAX)
    }

    fn append(&mut self, kind: BatchKind, records: &[KeyValue], index: usize) -> Result<Offset, ErrorCode> {
        let ack = Ack {
            sink: self.sink.clone(),
            index,
        };
        let builder = BatchBuilder::new().compression(self.compression);
        let builder = match kind {
            BatchKind::Plain => builder,
            BatchKind::Transactional(id, epoch) => {
                builder.producer(id, epoch, NO_SEQUENCE).transactional(true)
            }
            BatchKind::Marker(marker) => {
                return self.partition.write_txn_marker(&marker, Some(self.epoch), ack);
            }
        };
        let batch = build(builder, records, self.now().wall.0).map_err(|error| {
            // Unreachable below 2 GiB.
            error!(%error, "a coordinator's batch cannot be built");
            ErrorCode::UnknownServerError
        })?;
        let appended = self.partition.append_as_coordinator(batch, self.epoch, ack);
        appended.map(|info| info.last_offset).inspect_err(|error| {
            debug!(partition = self.partition.key().partition, %error, "a coordinator's append was rejected");
        })
    }

    fn append_state(&self, last_offset: Offset) -> AcksState {
        self.partition.coordinator_append_state(self.epoch, last_offset)
    }
}

fn build(mut builder: BatchBuilder, records: &[KeyValue], timestamp: i64) -> Result<Bytes, BuildError> {
    for record in records {
        builder.push(&NewRecord {
            timestamp,
            key: Some(&record.key),
            value: record.value.as_deref(),
            headers: &[],
        })?;
    }
    builder.build()
}

#[cfg(test)]
mod tests {
    use strom_records::{Batch, Codec, MAX_DECOMPRESSED_BYTES};

    use super::*;

    #[test]
    fn batches_use_the_configured_codec() {
        let records = vec![KeyValue {
            key: Bytes::from_static(b"group"),
            value: Some(Bytes::from(vec![b'x'; 1000])),
        }];
        let plain = build(BatchBuilder::new(), &records, 7).unwrap().len();
        for codec in Codec::ALL {
            let builder = BatchBuilder::new().compression(Compression::of(codec));
            let built = build(builder, &records, 7).unwrap();
            let batch = Batch::first_of(&built).unwrap().unwrap();
            assert_eq!(batch.header.codec(), Ok(codec));
            assert_eq!(built.len() < plain, codec != Codec::None);
            let read: Vec<_> = batch.records(MAX_DECOMPRESSED_BYTES).unwrap().collect();
            assert_eq!(read.len(), 1);
            let record = read[0].as_ref().unwrap();
            assert_eq!(record.value, records[0].value);
        }
    }
}
