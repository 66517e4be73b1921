//! Maps the hash of each key to its latest offset, in memory of a fixed size, like Kafka's `SkimpyOffsetMap`.

use ring::digest::{SHA256, digest};
use strom_types::Offset;

use super::CompactionMemory;

const HASH_LEN: usize = 16;
const SLOT_BYTES: usize = HASH_LEN + size_of::<Offset>();
const EMPTY: Offset = -1;

#[derive(Clone, Copy)]
struct Slot {
    hash: [u8; HASH_LEN],
    offset: Offset,
}

/// The latest offsets by key. If two keys had the same hash, a record would be lost. With 128 bits of SHA-256 this does
/// not happen, not even on purpose.
pub(crate) struct KeyMap {
    slots: Vec<Slot>,
    len: usize,
    len_max: usize,
    /// All keys of the dirty part below this offset are in the map.
    pub(crate) end: Offset,
}

impl KeyMap {
    /// A map for at most `records` keys.
    pub(crate) fn new(memory: CompactionMemory, records: u64) -> Self {
        let load_factor = memory.load_factor.clamp(0.1, 0.95);
        let slots_max = (memory.keys_bytes_max / SLOT_BYTES).max(2);
        let wanted = records as f64 / load_factor + 2.0;
        // A float that is too large becomes the largest integer.
        let slots = slots_max.min(wanted as usize);
        KeyMap {
            len: 0,
            len_max: ((slots as f64 * load_factor) as usize).clamp(1, slots - 1),
            slots: vec![
                Slot {
                    hash: [0; HASH_LEN],
                    offset: EMPTY
                };
                slots
            ],
            end: 0,
        }
    }

    /// Adds a record that follows all earlier ones. Returns `false` if there is no room for its key.
    pub(crate) fn put(&mut self, key: &[u8], offset: Offset) -> bool {
        let hash = hash(key);
        let (at, is_new) = self.find(&hash);
        if is_new && self.len == self.len_max {
            return false;
        }
        self.len += usize::from(is_new);
        if let Some(slot) = self.slots.get_mut(at) {
            *slot = Slot { hash, offset };
        }
        true
    }

    /// The latest offset of the key in the dirty part.
    pub(crate) fn latest(&self, key: &[u8]) -> Option<Offset> {
        if self.len == 0 {
            return None;
        }
        let (at, is_new) = self.find(&hash(key));
        let slot = self.slots.get(at).filter(|_| !is_new)?;
        Some(slot.offset)
    }

    /// The slot of the key, or the free slot that it would get. There is always one.
    fn find(&self, hash: &[u8; HASH_LEN]) -> (usize, bool) {
        let start = hash.first_chunk().map_or(0, |front| u64::from_be_bytes(*front));
        let mut at = usize::try_from(start % self.slots.len() as u64).unwrap_or(0);
        loop {
            match self.slots.get(at) {
                Some(slot) if slot.offset == EMPTY => return (at, true),
                Some(slot) if slot.hash == *hash => return (at, false),
                Some(_) => at += 1,
                None => at = 0,
            }
        }
    }
}

fn hash(key: &[u8]) -> [u8; HASH_LEN] {
    let digest = digest(&SHA256, key);
    digest.as_ref().first_chunk().copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    const MEMORY: CompactionMemory = CompactionMemory {
        keys_bytes_max: usize::MAX,
        load_factor: 0.9,
        io_bytes: 0,
    };

    #[test]
    fn it_is_a_map_until_it_is_full() {
        let memory = CompactionMemory {
            keys_bytes_max: 100 * SLOT_BYTES,
            ..MEMORY
        };
        let mut map = KeyMap::new(memory, 1_000_000);
        let mut model: HashMap<[u8; 2], Offset> = HashMap::new();
        let mut refused = 0;
        for offset in 0..3_000 {
            let key = u16::try_from(offset * 31 % 150).unwrap().to_be_bytes();
            if map.put(&key, offset) {
                model.insert(key, offset);
            } else {
                assert!(!model.contains_key(&key));
                refused += 1;
            }
        }
        assert_eq!((model.len(), refused > 0), (90, true));
        for key in 0..150u16 {
            let key = key.to_be_bytes();
            assert_eq!(map.latest(&key), model.get(&key).copied());
        }
    }

    #[test]
    fn the_map_is_no_larger_than_the_records_need() {
        let mut map = KeyMap::new(MEMORY, 10);
        assert!(map.slots.len() < 20);
        for key in 0..10 {
            assert!(map.put(&[key], 0));
        }
        let mut none = KeyMap::new(
            CompactionMemory {
                keys_bytes_max: 0,
                ..MEMORY
            },
            10,
        );
        assert!(none.put(b"a", 1) && none.put(b"a", 2) && !none.put(b"b", 3));
    }
}
