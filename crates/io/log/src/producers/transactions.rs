//! The transactions that hold back a log's last stable offset.

use imbl::OrdMap;
use strom_types::{Offset, ProducerId};

/// Clones are cheap.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Transactions {
    /// Open transactions by their first offsets.
    open: OrdMap<Offset, ProducerId>,
    /// Ended transactions whose marker may still be lost, because the high watermark has not passed it. Maps their
    /// first offsets to the markers' offsets.
    unreplicated: OrdMap<Offset, Offset>,
}

impl Transactions {
    pub(super) fn begin(&mut self, first: Offset, producer: ProducerId) {
        self.open.insert(first, producer);
    }

    pub(super) fn end(&mut self, first: Offset, marker: Offset) {
        self.open.remove(&first);
        self.unreplicated.insert(first, marker);
    }

    pub(super) fn forget(&mut self, first: Offset) {
        self.open.remove(&first);
    }

    pub(super) fn open_before(&self, offset: Offset) -> impl Iterator<Item = (Offset, ProducerId)> + '_ {
        self.open.range(..offset).map(|(first, id)| (*first, *id))
    }

    pub(super) fn first_open(&self) -> Option<(Offset, ProducerId)> {
        self.open.get_min().copied()
    }

    /// The first offset of a transaction whose outcome may still change.
    pub(super) fn first_unstable(&self, high_watermark: Offset) -> Option<Offset> {
        let unreplicated = self
            .unreplicated
            .iter()
            .find(|(_, marker)| **marker >= high_watermark);
        let open = self.first_open().map(|(first, _)| first);
        open.into_iter()
            .chain(unreplicated.map(|(first, _)| *first))
            .min()
    }

    /// Forgets ended transactions that the high watermark has passed, up to the first one that it has not.
    pub(super) fn forget_replicated(&mut self, high_watermark: Offset) {
        while let Some((first, marker)) = self.unreplicated.get_min().copied()
            && marker < high_watermark
        {
            self.unreplicated.remove(&first);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.unreplicated.is_empty()
    }

    /// First offsets and markers' offsets.
    pub(super) fn unreplicated(&self) -> impl Iterator<Item = (Offset, Offset)> + '_ {
        self.unreplicated.iter().map(|(first, marker)| (*first, *marker))
    }

    pub(super) fn restored(
        open: impl Iterator<Item = (Offset, ProducerId)>,
        unreplicated: impl Iterator<Item = (Offset, Offset)>,
    ) -> Self {
        Transactions {
            open: open.collect(),
            unreplicated: unreplicated.collect(),
        }
    }
}
