//! The scrub: repeatedly reads all complete segments from the disk, piece by piece, to find damage.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use strom_types::{Offset, TopicIdPartition, WallMs};

use super::LogDir;
use crate::error::LogError;
use crate::log::{Log, ScrubOutcome, SegmentScrub};
use crate::scrub::{ScrubPass, rate_max, time_for};
use crate::storage::{read_file, replace_file};

const FILE: &str = "scrub-position";
const FILE_BYTES_MAX: u64 = 1 << 10;
const SAVE_EVERY: Duration = Duration::from_secs(60);
/// The longest pause, so that a changed interval takes effect soon.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Logs that are checked in one step. Most may have nothing to read.
const LOGS_PER_STEP: usize = 64;
/// Number of logs that are sorted at a time.
const LOGS_AT_ONCE: usize = 4_096;
/// Pause after a pass that found nothing to read.
const EMPTY_PAUSE: Duration = Duration::from_secs(600);

/// Reads a directory's logs again and again. See [`step`](Self::step).
pub struct Scrubber {
    dir: Arc<LogDir>,
    pass: ScrubPass,
    /// The next logs of the pass.
    logs: BTreeMap<TopicIdPartition, Arc<Log>>,
    /// Bytes of these logs and all that follow, less what was read since.
    left: u64,
    /// Bytes of all logs of the directory.
    total: u64,
    /// Bytes that this process has read in this pass.
    read: u64,
    segment: Option<SegmentScrub>,
    rests_until: Option<Instant>,
    saved_at: Instant,
}

/// The outcome of a step of a [`Scrubber`].
#[derive(Debug, Default)]
pub struct ScrubStep {
    pub bytes: u64,
    /// A damaged log. It stays in service, and the caller [repairs](Log::repair) it.
    pub damage: Option<(Arc<Log>, LogError)>,
    /// How long to wait before the next step.
    pub pause: Duration,
}

impl Scrubber {
    /// Continues where the last process stopped.
    pub fn new(dir: Arc<LogDir>, now: WallMs) -> Self {
        let bytes = read_file(&*dir.shared.storage, &position_path(&dir), FILE_BYTES_MAX);
        let found = bytes.ok().flatten().and_then(|bytes| ScrubPass::decode(&bytes));
        let pass = found.unwrap_or(ScrubPass {
            begun: now,
            next: None,
        });
        Scrubber {
            pass: ScrubPass {
                begun: pass.begun.min(now),
                ..pass
            },
            dir,
            logs: BTreeMap::new(),
            left: 0,
            total: 0,
            read: 0,
            segment: None,
            rests_until: None,
            saved_at: Instant::now(),
        }
    }

    /// Reads up to a megabyte, or one batch if it is larger. A pass over all logs takes about `interval`. Blocks.
    ///
    /// `rate_limit` is in bytes per second. With `None`, the limit grows with the directory, so that passes end in time.
    pub fn step(&mut self, interval: Duration, rate_limit: Option<u64>, now: WallMs) -> ScrubStep {
        let rest = self
            .rests_until
            .map(|until| until.saturating_duration_since(Instant::now()));
        if let Some(rest) = rest.filter(|rest| !rest.is_zero()) {
            return ScrubStep {
                pause: rest.min(PAUSE_MAX),
                ..ScrubStep::default()
            };
        }
        let (mut step, begun) = (ScrubStep::default(), Instant::now());
        let time = match self.read_on(&mut step) {
            Ok(true) => {
                let rate = rate_max(rate_limit, self.total, interval);
                let time = time_for(step.bytes, self.left, self.pass.time_left(interval, now), rate);
                time.saturating_sub(begun.elapsed())
            }
            Ok(false) => self.end_pass(interval, now),
            Err(error) => {
                tracing::warn!(%error, "cannot read a segment; the scrub skips it");
                self.segment = None;
                PAUSE_MAX
            }
        };
        self.left = self.left.saturating_sub(step.bytes);
        self.read += step.bytes;
        self.rests_until = Instant::now().checked_add(time);
        step.pause = time.min(PAUSE_MAX);
        if self.saved_at.elapsed() >= SAVE_EVERY {
            self.save();
        }
        step
    }

    /// Returns `false` at the end of the pass.
    fn read_on(&mut self, step: &mut ScrubStep) -> Result<bool, LogError> {
        if self.segment.is_none() {
            for _ in 0..LOGS_PER_STEP {
                let Some((id, log)) = self.next_log() else {
                    return Ok(false);
                };
                let from = self.pass.next.filter(|(next, _)| *next == id);
                let found = SegmentScrub::next(&log, from.map_or(0, |(_, from)| from));
                if let Ok(Some(segment)) = found {
                    self.segment = Some(segment);
                    break;
                }
                self.logs.remove(&id);
                self.pass.next = Some((id, Offset::MAX));
                match found {
                    Err(error @ LogError::Corrupt { .. }) => {
                        step.damage = Some((log, error));
                        return Ok(true);
                    }
                    found => drop(found?),
                }
            }
        }
        let Some(segment) = &mut self.segment else {
            return Ok(true);
        };
        let after = Some((segment.log().id(), segment.end_offset()));
        match segment.read_on().inspect_err(|_| self.pass.next = after)? {
            ScrubOutcome::Sound(bytes) => {
                step.bytes = bytes;
                return Ok(true);
            }
            ScrubOutcome::Whole(bytes) => step.bytes = bytes,
            ScrubOutcome::Damaged(error) => step.damage = Some((segment.log().clone(), error)),
            // Another segment may have replaced it, so the next check begins at the same offset.
            ScrubOutcome::Gone => {
                self.segment = None;
                return Ok(true);
            }
        }
        self.pass.next = after;
        self.segment = None;
        Ok(true)
    }

    fn next_log(&mut self) -> Option<(TopicIdPartition, Arc<Log>)> {
        if self.logs.is_empty() {
            let after = self.pass.next.map(|(id, from)| (id, from == Offset::MAX));
            let is_left =
                |id: &TopicIdPartition| after.is_none_or(|(last, done)| *id > last || (*id == last && !done));
            let mut logs: Vec<_> = {
                let all = self.dir.inner.logs.read();
                all.iter().map(|(id, log)| (*id, log.clone())).collect()
            };
            self.total = logs.iter().map(|(_, log)| log.size_bytes()).sum();
            logs.retain(|(id, _)| is_left(id));
            self.left = logs.iter().map(|(_, log)| log.size_bytes()).sum();
            if logs.len() > LOGS_AT_ONCE {
                logs.select_nth_unstable_by_key(LOGS_AT_ONCE, |(id, _)| *id);
                logs.truncate(LOGS_AT_ONCE);
            }
            self.logs = logs.into_iter().collect();
        }
        self.logs.first_key_value().map(|(id, log)| (*id, log.clone()))
    }

    /// Ends a pass. Returns the time until the next one, which begins when this one was due to end.
    fn end_pass(&mut self, interval: Duration, now: WallMs) -> Duration {
        let left = match std::mem::take(&mut self.read) {
            0 => EMPTY_PAUSE,
            _ => self.pass.time_left(interval, now),
        };
        let left_ms = i64::try_from(left.as_millis()).unwrap_or(i64::MAX);
        self.pass = ScrubPass {
            begun: WallMs(now.0.saturating_add(left_ms)),
            next: None,
        };
        self.save();
        left
    }

    /// Saves the position, which also happens every minute. If the file is lost, only a part of a pass is repeated.
    pub fn save(&mut self) {
        self.saved_at = Instant::now();
        let path = position_path(&self.dir);
        if let Err(error) = replace_file(&*self.dir.shared.storage, &path, &self.pass.encode(), false) {
            tracing::debug!(path = %path.display(), %error, "cannot save the position of the scrub");
        }
    }
}

fn position_path(dir: &LogDir) -> PathBuf {
    dir.shared.path.join(FILE)
}
