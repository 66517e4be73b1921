//! Counts the records that are written to the source of a promoted partition that is not copied back.

use strom_types::{Mono, Offset};

use super::{MirrorStatus, PAUSE_MAX, SourceExtent, WATCH_INTERVAL};

#[derive(Debug)]
pub(crate) struct SourceWatch {
    promoted: Offset,
    extent: Option<SourceExtent>,
    due: Mono,
    problem: Option<String>,
}

impl SourceWatch {
    pub(crate) fn new(now: Mono, promoted: Offset) -> Self {
        SourceWatch {
            promoted,
            extent: None,
            due: now,
            problem: None,
        }
    }

    pub(crate) fn needs_offsets(&self, now: Mono) -> bool {
        now >= self.due
    }

    pub(crate) fn on_offsets(&mut self, now: Mono, extent: SourceExtent) {
        (self.extent, self.due, self.problem) = (Some(extent), now + WATCH_INTERVAL, None);
    }

    /// A partition that does not exist has no late records. Those that were counted before stay.
    pub(crate) fn on_absent(&mut self, now: Mono) {
        self.on_offsets(now, self.extent.unwrap_or(SourceExtent { start: 0, end: 0 }));
    }

    pub(crate) fn on_unavailable(&mut self, now: Mono, problem: String) {
        (self.due, self.problem) = (now + PAUSE_MAX, Some(problem));
    }

    pub(crate) fn status(&self) -> MirrorStatus {
        MirrorStatus {
            extent: self.extent,
            late: self
                .extent
                .map_or(0, |extent| (extent.end - self.promoted).max(0)),
            problem: self.problem.clone(),
            ..MirrorStatus::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_records_at_the_source_are_counted() {
        let mut watch = SourceWatch::new(Mono(0), 20);
        assert!(watch.needs_offsets(Mono(0)));
        watch.on_offsets(Mono(0), SourceExtent { start: 0, end: 23 });
        assert_eq!(watch.status().late, 3);
        assert!(!watch.needs_offsets(Mono(0)) && watch.needs_offsets(Mono(0) + WATCH_INTERVAL));
    }
}
