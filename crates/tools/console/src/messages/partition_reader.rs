//! Reads one partition in windows of offsets, and orders its messages by time.

use std::collections::VecDeque;
use std::ops::Range;

use strom_types::Offset;

use super::message::Message;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Order {
    #[default]
    Newest,
    Oldest,
}

impl Order {
    /// Messages are shown by ascending rank.
    fn rank(self, time: i64) -> i64 {
        match self {
            Order::Newest => time.saturating_neg(),
            Order::Oldest => time,
        }
    }
}

#[derive(Debug)]
pub(super) struct PartitionReader {
    order: Order,
    /// Offsets that have not been read yet.
    unread: Range<Offset>,
    /// Messages in the order of their offsets. Their ranks never decrease, even if the clocks of producers differ.
    found: VecDeque<(i64, Message)>,
    /// The minimum rank of all unread messages.
    pub(super) reached: i64,
}

/// A range of unread offsets. It is always read from its first offset, also in the order `Newest`.
#[derive(Debug)]
pub(super) struct Window {
    pub(super) range: Range<Offset>,
    limit: usize,
    order: Order,
    found: VecDeque<Message>,
    /// Time of the record where the next window continues.
    edge: Option<i64>,
    /// The next offset to read.
    next: Offset,
}

impl PartitionReader {
    pub(super) fn new(order: Order, unread: Range<Offset>) -> Self {
        PartitionReader {
            order,
            unread,
            found: VecDeque::new(),
            reached: i64::MIN,
        }
    }

    pub(super) fn has_unread(&self) -> bool {
        !self.unread.is_empty()
    }

    pub(super) fn ranks(&self) -> impl Iterator<Item = i64> + '_ {
        self.found.iter().map(|(rank, _)| *rank)
    }

    /// The next window of `len` offsets, which keeps at most `limit` messages.
    pub(super) fn window(&self, len: i64, limit: usize) -> Window {
        let Range { start, end } = self.unread;
        let range = match self.order {
            Order::Newest => end.saturating_sub(len).max(start)..end,
            Order::Oldest => start..start.saturating_add(len).min(end),
        };
        Window {
            next: range.start,
            range,
            limit,
            order: self.order,
            found: VecDeque::new(),
            edge: None,
        }
    }

    /// Adds the messages of a window. In the order `Newest`, an incomplete window is discarded, because its newest
    /// messages are missing.
    pub(super) fn close(&mut self, window: Window) {
        match self.order {
            Order::Newest if !window.is_done() => return,
            Order::Newest => self.unread.end = window.oldest_kept(),
            Order::Oldest => self.unread.start = window.next,
        }
        let found: Vec<Message> = match self.order {
            Order::Newest => window.found.into_iter().rev().collect(),
            Order::Oldest => window.found.into(),
        };
        for message in found {
            self.reached = self.reached.max(self.order.rank(message.time.unwrap_or(0)));
            self.found.push_back((self.reached, message));
        }
        if let Some(edge) = window.edge {
            self.reached = self.reached.max(self.order.rank(edge));
        }
    }

    pub(super) fn first(&self) -> Option<i64> {
        self.found.front().map(|(rank, _)| *rank)
    }

    pub(super) fn take_first(&mut self) -> Option<Message> {
        self.found.pop_front().map(|(_, message)| message)
    }

    /// Where the next page continues: at the first message that was not taken. `None` at the end.
    pub(super) fn cursor(&self) -> Option<Offset> {
        let left = self.found.front().map(|(_, message)| message.offset);
        match self.order {
            Order::Newest => left
                .map(|offset| offset + 1)
                .or(self.has_unread().then_some(self.unread.end)),
            Order::Oldest => left.or(self.has_unread().then_some(self.unread.start)),
        }
    }
}

impl Window {
    pub(super) fn is_done(&self) -> bool {
        self.next >= self.range.end
    }

    /// Adds a record. `message` is `None` if the record does not match the search.
    pub(super) fn add(&mut self, offset: Offset, time: i64, message: Option<Message>) {
        if self.is_done() || offset < self.next {
            return;
        }
        self.next = offset.saturating_add(1);
        match self.order {
            Order::Newest => self.edge = self.edge.or(Some(time)),
            Order::Oldest => self.edge = Some(time),
        }
        let Some(message) = message else { return };
        self.found.push_back(message);
        match self.order {
            Order::Newest if self.found.len() > self.limit => {
                self.found.pop_front();
                self.edge = self.found.front().and_then(|oldest| oldest.time);
            }
            Order::Oldest if self.found.len() >= self.limit => self.range.end = self.next,
            _ => {}
        }
    }

    /// Skips offsets without records, such as control records or compacted ones.
    pub(super) fn skip_to(&mut self, next: Offset) {
        self.next = self.next.max(next.min(self.range.end));
    }

    /// The offset of the oldest message that was kept. Messages before it are read again later.
    fn oldest_kept(&self) -> Offset {
        match self.found.front() {
            Some(oldest) if self.found.len() >= self.limit => oldest.offset,
            _ => self.range.start,
        }
    }
}
