//! One fetch at a time, and the requests that wait for records.

use strom_types::Offset;

/// Remembers why requests wait, so that they are woken only if their next attempt can succeed.
#[derive(Default)]
pub(crate) struct FetchSlot {
    /// Where the fetch that is under way reads.
    under_way: Option<Offset>,
    waits_for_slot: bool,
    waits_for_room: bool,
    waits_for_records: bool,
    has_news: bool,
}

/// Why a request has to wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WaitReason {
    /// Another request fetches.
    Busy,
    /// Members hold too many records, or too many are unfinished.
    NoRoom,
    /// Further records are not in the log yet, or the partition is not ready.
    NoRecords,
}

impl FetchSlot {
    pub(crate) fn under_way(&self) -> Option<Offset> {
        self.under_way
    }

    pub(crate) fn begin(&mut self, offset: Offset) {
        self.under_way = Some(offset);
    }

    pub(crate) fn end(&mut self) -> Option<Offset> {
        self.under_way.take()
    }

    pub(crate) fn wait(&mut self, reason: WaitReason) {
        match reason {
            WaitReason::Busy => self.waits_for_slot = true,
            WaitReason::NoRoom => self.waits_for_room = true,
            WaitReason::NoRecords => self.waits_for_records = true,
        }
    }

    /// Records have become available.
    pub(crate) fn add_news(&mut self) {
        self.has_news = true;
    }

    /// Whether waiting requests should try again.
    pub(crate) fn take_wake(&mut self, has_room: bool) -> bool {
        let has_news = std::mem::take(&mut self.has_news);
        let waits = self.waits_for_slot || self.waits_for_room || self.waits_for_records;
        let wakes = has_news && waits
            || self.waits_for_slot && self.under_way.is_none()
            || self.waits_for_room && has_room;
        if wakes {
            self.waits_for_slot = false;
            self.waits_for_room = false;
            self.waits_for_records = false;
        }
        wakes
    }
}
