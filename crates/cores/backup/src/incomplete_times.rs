//! The times at which restore points had outdated partitions. Each restore point has all earlier ones, because only
//! reading every restore point would find them otherwise.

use strom_proto::v1;
use strom_types::WallMs;

/// With more spans, the oldest two become one.
const SPANS_MAX: usize = 100;

/// In ascending order. The last span has no end if it includes the restore point itself.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct IncompleteTimes(pub(crate) Vec<v1::IncompleteSpan>);

impl IncompleteTimes {
    /// The times for the next restore point.
    #[must_use]
    pub fn followed_by(&self, time: WallMs, is_complete: bool) -> IncompleteTimes {
        let mut spans = self.0.clone();
        match (
            spans.last_mut().filter(|last| last.until_ms.is_none()),
            is_complete,
        ) {
            (Some(open), true) => open.until_ms = Some(time.0),
            (None, false) => spans.push(v1::IncompleteSpan {
                from_ms: time.0,
                until_ms: None,
            }),
            (Some(_), false) | (None, true) => {}
        }
        if spans.len() > SPANS_MAX
            && let [first, second, ..] = spans.as_mut_slice()
        {
            second.from_ms = first.from_ms;
            spans.remove(0);
        }
        IncompleteTimes(spans)
    }

    /// Without the times before the first restore point that still exists.
    pub fn since(&self, first: WallMs) -> impl Iterator<Item = v1::IncompleteSpan> + '_ {
        let spans = self
            .0
            .iter()
            .filter(move |span| span.until_ms.is_none_or(|until| until > first.0));
        spans.map(move |span| v1::IncompleteSpan {
            from_ms: span.from_ms.max(first.0),
            ..*span
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One restore point for each millisecond.
    fn spans(complete: impl Iterator<Item = bool>, first: i64) -> Vec<(i64, Option<i64>)> {
        let next = |times: IncompleteTimes, (time, is_complete)| times.followed_by(WallMs(time), is_complete);
        let times = (0..).zip(complete).fold(IncompleteTimes::default(), next);
        times
            .since(WallMs(first))
            .map(|span| (span.from_ms, span.until_ms))
            .collect()
    }

    #[test]
    fn a_span_ends_with_the_next_complete_restore_point() {
        let complete = [true, false, false, true, true, false];
        assert_eq!(spans(complete.into_iter(), 0), [(1, Some(3)), (5, None)]);
        assert_eq!(spans(complete.into_iter(), 2), [(2, Some(3)), (5, None)]);
        assert_eq!(spans(complete.into_iter(), 3), [(5, None)]);
    }

    #[test]
    fn no_incomplete_time_is_forgotten() {
        let spans = spans((0..204).map(|time| time % 2 == 1), 0);
        assert_eq!((spans.len(), spans[0]), (SPANS_MAX, (0, Some(5))));
    }
}
