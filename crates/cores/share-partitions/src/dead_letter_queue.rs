//! The records of a partition that wait for their dead letters, and the decisions after each attempt to write them.
//!
//! A record leaves the queue only when its dead letter is written, or when the group has no dead-letter topic any more.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_types::Offset;

use crate::effect::{DeadLetterReason, DeadLetters};

/// Records that arrive within this time share a batch, and a write of the share partition's state.
const LINGER: Duration = Duration::from_millis(20);
/// Pause after a failed attempt. It doubles with each failure.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Number of records in one attempt.
const LETTERS_MAX: usize = 4_096;

/// One record for the dead-letter topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeadLetter {
    pub offset: Offset,
    pub delivery_count: u16,
    pub reason: DeadLetterReason,
}

/// What to write next. The caller writes one batch with as many of the first `letters` as fit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CopyAttempt {
    /// In the order of offsets.
    pub letters: Vec<DeadLetter>,
    /// The topic has refused this single record for its size. Leave out its key, value and headers.
    pub is_too_large: bool,
}

/// How a [`CopyAttempt`] has ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CopyOutcome {
    /// The topic has acknowledged a batch with this many letters.
    Written(usize),
    /// The topic has refused a batch with this many letters for its size.
    TooLarge(usize),
    /// Nothing was written, or the outcome is unknown. The text is the reason, for operators.
    Failed(String),
    /// The group has no dead-letter topic any more.
    NoTopic,
}

/// How the next attempt is reduced after a batch was too large.
#[derive(Clone, Copy, Debug)]
enum Reduction {
    Letters(usize),
    WithoutRecord(DeadLetter),
}

/// One attempt is under way at a time. Records can be added meanwhile.
#[derive(Debug, Default)]
pub struct DeadLetterQueue {
    waiting: BTreeMap<Offset, DeadLetter>,
    reduction: Option<Reduction>,
    /// `None` = [`LINGER`].
    pause: Option<Duration>,
    failures: u32,
    failure: Option<String>,
}

impl DeadLetterQueue {
    /// Adds the records of an [`Effect::CopyDeadLetters`](crate::Effect::CopyDeadLetters).
    pub fn add(&mut self, all: impl IntoIterator<Item = DeadLetters>) {
        for letters in all {
            for offset in letters.first_offset..=letters.last_offset {
                self.waiting.entry(offset).or_insert(DeadLetter {
                    offset,
                    delivery_count: letters.delivery_count,
                    reason: letters.reason,
                });
            }
        }
    }

    /// Number of records that wait.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// How long to wait before the next attempt. `None` = no record waits.
    pub fn pause(&self) -> Option<Duration> {
        (!self.waiting.is_empty()).then(|| self.pause.unwrap_or(LINGER))
    }

    /// Number of attempts that have failed since the last success.
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// The reason of the last of these failures.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    pub fn attempt(&self) -> CopyAttempt {
        let first = |count: usize| self.waiting.values().take(count).copied().collect::<Vec<_>>();
        let (letters, is_too_large) = match self.reduction {
            None => (first(LETTERS_MAX), false),
            Some(Reduction::Letters(count)) => (first(count), false),
            Some(Reduction::WithoutRecord(letter)) => (vec![letter], true),
        };
        CopyAttempt {
            letters,
            is_too_large,
        }
    }

    /// Ends an attempt. Returns the ranges to pass to
    /// [`SharePartition::dead_letters_done`](crate::SharePartition::dead_letters_done).
    pub fn finish(&mut self, attempt: &CopyAttempt, outcome: CopyOutcome) -> Vec<(Offset, Offset)> {
        self.reduction = None;
        match outcome {
            CopyOutcome::Written(count) => return self.remove(attempt, count),
            CopyOutcome::NoTopic => return self.remove(attempt, attempt.letters.len()),
            CopyOutcome::Failed(reason) => self.fail(reason),
            CopyOutcome::TooLarge(_) if attempt.is_too_large => {
                self.fail("the topic's max.message.bytes is too small even for the headers".to_owned());
            }
            CopyOutcome::TooLarge(count) => {
                self.pause = Some(Duration::ZERO);
                self.reduction = match count {
                    0 | 1 => attempt.letters.first().copied().map(Reduction::WithoutRecord),
                    _ => Some(Reduction::Letters(count / 2)),
                };
            }
        }
        Vec::new()
    }

    fn fail(&mut self, reason: String) {
        let pause = PAUSE_MIN.saturating_mul(2_u32.saturating_pow(self.failures));
        self.pause = Some(pause.min(PAUSE_MAX));
        self.failures = self.failures.saturating_add(1);
        self.failure = Some(reason);
    }

    fn remove(&mut self, attempt: &CopyAttempt, count: usize) -> Vec<(Offset, Offset)> {
        // After a full batch, there is no reason to wait for more records.
        self.pause = (count < attempt.letters.len()).then_some(Duration::ZERO);
        self.failures = 0;
        self.failure = None;
        let mut ranges: Vec<(Offset, Offset)> = Vec::new();
        for letter in attempt.letters.iter().take(count) {
            self.waiting.remove(&letter.offset);
            match ranges.last_mut() {
                Some((_, last)) if *last + 1 == letter.offset => *last = letter.offset,
                _ => ranges.push((letter.offset, letter.offset)),
            }
        }
        ranges
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(queue: &mut DeadLetterQueue, ranges: &[(Offset, Offset)]) {
        queue.add(ranges.iter().map(|&(first_offset, last_offset)| DeadLetters {
            first_offset,
            last_offset,
            delivery_count: 1,
            reason: DeadLetterReason::Rejected,
        }));
    }

    fn queue_of(ranges: &[(Offset, Offset)]) -> DeadLetterQueue {
        let mut queue = DeadLetterQueue::default();
        add(&mut queue, ranges);
        queue
    }

    fn finish(queue: &mut DeadLetterQueue, outcome: CopyOutcome) -> Vec<(Offset, Offset)> {
        let attempt = queue.attempt();
        queue.finish(&attempt, outcome)
    }

    #[test]
    fn only_the_written_records_are_archived() {
        let mut queue = queue_of(&[(10, 11), (20, 20), (30, 31), (11, 11)]);
        let attempt = queue.attempt();
        assert_eq!(attempt.letters.len(), 5);
        add(&mut queue, &[(5, 5), (12, 12)]);
        let archived = queue.finish(&attempt, CopyOutcome::Written(4));
        assert_eq!(archived, [(10, 11), (20, 20), (30, 30)]);
        assert_eq!(queue.pause(), Some(Duration::ZERO));
        let archived = finish(&mut queue, CopyOutcome::Written(3));
        assert_eq!(archived, [(5, 5), (12, 12), (31, 31)]);
        assert_eq!(queue.pause(), None);
    }

    #[test]
    fn records_wait_as_long_as_the_group_has_a_topic() {
        for end in [CopyOutcome::Written(2), CopyOutcome::NoTopic] {
            let mut queue = queue_of(&[(0, 1)]);
            for _ in 0..1_000 {
                assert!(finish(&mut queue, CopyOutcome::Failed("no leader".into())).is_empty());
            }
            assert_eq!(queue.failure(), Some("no leader"));
            assert_eq!(queue.pause(), Some(PAUSE_MAX));
            assert_eq!(finish(&mut queue, end), [(0, 1)]);
            assert_eq!(queue.failure(), None);
        }
    }

    #[test]
    fn only_records_that_are_too_large_alone_are_left_out() {
        let size = |letter: &DeadLetter| if letter.offset % 7 == 3 { 101 } else { 30 };
        let mut queue = queue_of(&[(0, 19)]);
        let (mut archived, mut left_out) = (Vec::new(), Vec::new());
        while queue.pause().is_some() {
            let attempt = queue.attempt();
            let fits = attempt.letters.iter().map(size).sum::<u32>() <= 100;
            if attempt.is_too_large {
                left_out.extend(attempt.letters.iter().map(|letter| letter.offset));
            }
            let outcome = match fits || attempt.is_too_large {
                true => CopyOutcome::Written(attempt.letters.len()),
                false => CopyOutcome::TooLarge(attempt.letters.len()),
            };
            let ranges = queue.finish(&attempt, outcome);
            archived.extend(ranges.into_iter().flat_map(|(first, last)| first..=last));
        }
        assert_eq!(archived, Vec::from_iter(0..20_i64));
        assert_eq!(left_out, [3, 10, 17]);
    }

    #[test]
    fn a_topic_without_room_for_the_headers_is_a_failure() {
        let mut queue = queue_of(&[(0, 0)]);
        for _ in 0..2 {
            assert!(finish(&mut queue, CopyOutcome::TooLarge(1)).is_empty());
        }
        assert_eq!(queue.failures(), 1);
        assert!(!queue.attempt().is_too_large, "the limit may be raised meanwhile");
    }
}
