//! Shares threads and memory among the registry's decisions and the validation of records.
//!
//! All work begins in the lane for quick work. If it exceeds a lane's time or memory, it ends, frees its memory, and
//! begins again in a later lane. So slow work cannot occupy the threads of quick work. Each thread has a fixed share of
//! the memory budget, and work that waits for a thread holds none of it, so the two cannot deadlock.

mod fair_queue;
mod lane;
#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use strom_schema_registry::MemoryEstimate;
use strom_settings::cores;
use thiserror::Error;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};

pub(crate) use self::fair_queue::WorkOwner;
use self::lane::{Lane, LaneLimits};
use crate::net::{MemoryBudget, MemoryPermit};

/// The time for waiting and retrying. It covers the election of a new leader.
const WAITING_MAX: Duration = Duration::from_secs(10);
/// The time for all work of a request. A write decides again after each conflict.
const WORKING_MAX: Duration = Duration::from_secs(30);
const QUICK_TIME: Duration = Duration::from_millis(20);
const QUICK_BYTES: usize = 4 << 20;
/// New work waits for at most two turns of each other client in this lane.
const MEDIUM_TIME: Duration = Duration::from_millis(250);
const MEDIUM_BYTES: usize = 32 << 20;
/// The lanes may use the budget divided by these numbers. Another quarter is for the cache of parsed schemas.
const SHARE_OF_QUICK: usize = 16;
const SHARE_OF_MEDIUM: usize = 8;
const SHARE_OF_SLOW: usize = 2;
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The time that a request has used.
pub(crate) struct RequestTime {
    began: Instant,
    working: Duration,
    /// Whether slow work waits until the budget has room for it.
    waits_for_memory: bool,
}

impl RequestTime {
    pub(crate) fn start() -> Self {
        RequestTime {
            began: Instant::now(),
            working: Duration::ZERO,
            waits_for_memory: true,
        }
    }

    /// Produce requests hold memory of the budget. If they waited for more, they could wait for each other forever.
    pub(crate) fn start_produce() -> Self {
        RequestTime {
            waits_for_memory: false,
            ..RequestTime::start()
        }
    }

    /// The request waits for nothing after this time.
    pub(crate) fn deadline(&self) -> Instant {
        self.began + WAITING_MAX + self.working
    }
}

/// How a turn has ended.
pub(crate) enum TurnOutcome<T> {
    Complete(T),
    /// The next turn continues where this one has stopped.
    Paused,
    /// The turn was too short for any progress.
    Interrupted,
}

#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum WorkError {
    #[error("too many requests are waiting")]
    Busy,
    #[error("it takes too much time")]
    TooSlow,
    #[error(
        "it needs about {} MiB of memory, and this gateway allows {} MiB. Make it smaller, or give the gateways more memory",
        .needed_bytes.div_ceil(1 << 20),
        .bytes_max >> 20
    )]
    TooLarge { needed_bytes: usize, bytes_max: usize },
    #[error("{0}")]
    Panicked(String),
}

/// The time and the memory that work has on a thread.
pub(crate) struct Turn {
    began: Instant,
    limits: LaneLimits,
    is_slow_lane: bool,
    /// Whether the work has waited for its memory, and gets no more in this turn.
    has_fixed_memory: bool,
    memory: RefCell<MemoryPermit>,
    /// The memory that the work has requested in vain.
    lacking: Cell<Option<MemoryEstimate>>,
}

impl Turn {
    /// Once it is true, it stays true.
    pub(crate) fn is_over(&self) -> bool {
        self.lacking.get().is_some() || self.began.elapsed() >= self.limits.time
    }

    /// Raises the memory of the work to at least `estimate`, or ends the turn.
    pub(crate) fn reserve(&self, estimate: MemoryEstimate) -> bool {
        let mut memory = self.memory.borrow_mut();
        let bytes = estimate.bytes;
        let fits = bytes <= self.limits.bytes && (!self.has_fixed_memory || bytes <= memory.bytes());
        if !fits {
            self.lacking.set(self.lacking.get().or(Some(estimate)));
        } else if bytes > memory.bytes() {
            memory.resize(bytes);
        }
        self.lacking.get().is_none()
    }
}

pub(crate) struct Workers {
    /// For quick and for medium work.
    short_lanes: [Arc<Lane>; 2],
    slow_lane: Arc<Lane>,
    memory: MemoryBudget,
}

impl Workers {
    pub(crate) fn new(memory: &MemoryBudget) -> Self {
        Workers::with_threads(cores().div_ceil(2), memory)
    }

    fn with_threads(threads: usize, memory: &MemoryBudget) -> Self {
        let [quick, medium, slow] =
            [SHARE_OF_QUICK, SHARE_OF_MEDIUM, SHARE_OF_SLOW].map(|share| memory.bytes() / share);
        let quick_threads = (quick / QUICK_BYTES).clamp(1, threads.max(2));
        let medium_threads = (medium / MEDIUM_BYTES).clamp(1, threads);
        let limits = |time, bytes| LaneLimits { time, bytes };
        Workers {
            short_lanes: [
                Lane::new(quick_threads, limits(QUICK_TIME, quick.min(QUICK_BYTES))),
                Lane::new(medium_threads, limits(MEDIUM_TIME, medium.min(MEDIUM_BYTES))),
            ],
            slow_lane: Lane::new(1, limits(WORKING_MAX, slow)),
            memory: memory.clone(),
        }
    }

    /// Calls `work` on blocking threads until it is complete. It must end soon after its turn is over.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        owner: &WorkOwner,
        time: &mut RequestTime,
        mut work: impl FnMut(&Turn) -> TurnOutcome<T> + Send + 'static,
    ) -> Result<T, WorkError> {
        let (mut level, mut is_new, mut needed) = (0_usize, true, MemoryEstimate::default());
        loop {
            let lane = self.short_lanes.get(level).unwrap_or(&self.slow_lane);
            let permit = timeout_at(time.deadline(), lane.enter(owner, is_new)).await;
            let permit = permit.ok().and_then(Result::ok).ok_or(WorkError::Busy)?;
            let turn = self.begin_turn(lane, needed, time).await?;
            let (began, is_slow_lane) = (turn.began, turn.is_slow_lane);
            // The thread continues if the client disconnects.
            let ended = spawn_blocking(move || {
                let outcome = work(&turn);
                let lacking = turn.lacking.get();
                drop((turn, permit));
                (work, outcome, lacking)
            });
            let ended = ended
                .await
                .map_err(|error| WorkError::Panicked(error.to_string()))?;
            time.working += began.elapsed();
            work = ended.0;
            let next_level = match (ended.1, ended.2) {
                (TurnOutcome::Complete(result), _) => return Ok(result),
                _ if time.working >= WORKING_MAX => return Err(WorkError::TooSlow),
                (_, Some(lacking)) => {
                    needed = needed.or(lacking);
                    level.max(self.level_for(needed)?)
                }
                (TurnOutcome::Paused, None) => level.max(1),
                (TurnOutcome::Interrupted, None) if is_slow_lane => return Err(WorkError::TooSlow),
                (TurnOutcome::Interrupted, None) => level + 1,
            };
            (level, is_new) = (next_level, next_level != level);
        }
    }

    /// The first lane with enough memory.
    fn level_for(&self, needed: MemoryEstimate) -> Result<usize, WorkError> {
        let bytes_max = self.slow_lane.limits.bytes;
        if needed.bytes > bytes_max {
            return Err(WorkError::TooLarge {
                needed_bytes: needed.bytes,
                bytes_max,
            });
        }
        let level = self
            .short_lanes
            .iter()
            .position(|lane| needed.bytes <= lane.limits.bytes);
        Ok(level.unwrap_or(self.short_lanes.len()))
    }

    async fn begin_turn(
        &self,
        lane: &Arc<Lane>,
        needed: MemoryEstimate,
        time: &RequestTime,
    ) -> Result<Turn, WorkError> {
        let (mut limits, is_slow_lane) = (lane.limits, Arc::ptr_eq(lane, &self.slow_lane));
        limits.time = limits.time.min(WORKING_MAX.saturating_sub(time.working));
        let has_fixed_memory = is_slow_lane && time.waits_for_memory;
        let memory = match has_fixed_memory {
            true => {
                // With room to grow, the work rarely has to begin again.
                let bytes = needed.bytes.saturating_mul(2).max(MEDIUM_BYTES);
                self.wait_for_memory(bytes.min(limits.bytes), time.deadline())
                    .await?
            }
            false => self.memory.take(0),
        };
        Ok(Turn {
            began: Instant::now(),
            limits,
            is_slow_lane,
            has_fixed_memory,
            memory: RefCell::new(memory),
            lacking: Cell::new(None),
        })
    }

    /// Does not join the budget's queue, where it would hold up all large Kafka requests.
    async fn wait_for_memory(&self, bytes: usize, deadline: Instant) -> Result<MemoryPermit, WorkError> {
        loop {
            match self.memory.reserve_request(bytes, false).await {
                Some(memory) => return Ok(memory),
                None if Instant::now() >= deadline => return Err(WorkError::Busy),
                None => sleep(MEMORY_POLL_INTERVAL).await,
            }
        }
    }
}
