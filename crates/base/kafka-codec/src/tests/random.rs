//! Random messages that a given version supports.

use bytes::Bytes;
use uuid::Uuid;

use crate::ByteStr;

/// A seeded source of randomness.
pub(super) struct Gen {
    numbers: strom_datadriven::Random,
    /// Maximum length of an array. Each level of nesting halves it.
    breadth: u64,
}

impl Gen {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            numbers: strom_datadriven::Random(seed),
            breadth: 5,
        }
    }

    pub(super) fn next(&mut self) -> u64 {
        self.numbers.next_u64()
    }

    pub(super) fn below(&mut self, bound: u64) -> u64 {
        self.numbers.below(bound.max(1))
    }

    pub(super) fn optional<T: Random>(&mut self, v: i16, nullable: bool) -> Option<T> {
        if nullable && self.below(3) == 0 {
            None
        } else {
            Some(T::random(self, v))
        }
    }
}

pub(super) trait Random {
    fn random(g: &mut Gen, v: i16) -> Self;
}

macro_rules! numbers {
    ($($ty:ty)*) => {$(
        impl Random for $ty {
            fn random(g: &mut Gen, _: i16) -> Self {
                // A value of full width, a small one, or the most frequent default.
                match g.below(4) {
                    0 => g.next() as $ty,
                    1 => (0 as $ty).wrapping_sub(1),
                    _ => g.below(100) as $ty,
                }
            }
        }
    )*};
}

numbers!(i8 i16 u16 i32 i64);

impl Random for bool {
    fn random(g: &mut Gen, _: i16) -> Self {
        g.below(2) == 0
    }
}

impl Random for f64 {
    fn random(g: &mut Gen, _: i16) -> Self {
        g.below(1_000_000) as f64 / 8.0
    }
}

impl Random for Uuid {
    fn random(g: &mut Gen, _: i16) -> Self {
        if g.below(4) == 0 {
            Self::nil()
        } else {
            Self::from_u64_pair(g.next(), g.next())
        }
    }
}

impl Random for ByteStr {
    fn random(g: &mut Gen, _: i16) -> Self {
        let alphabet = ['a', 'Z', '0', '.', '_', '-', 'ż', '語', '🦀', '\0'];
        let len = if g.below(20) == 0 {
            g.below(300)
        } else {
            g.below(12)
        };
        let text: String = (0..len).map(|_| alphabet[g.below(10) as usize]).collect();
        text.into()
    }
}

impl Random for Bytes {
    fn random(g: &mut Gen, _: i16) -> Self {
        // Sometimes long enough to become a separate chunk.
        let len = if g.below(10) == 0 {
            1000 + g.below(100)
        } else {
            g.below(40)
        };
        (0..len).map(|_| g.next() as u8).collect()
    }
}

impl<T: Random> Random for Vec<T> {
    fn random(g: &mut Gen, v: i16) -> Self {
        let breadth = g.breadth;
        let len = g.below(breadth);
        g.breadth = breadth / 2 + 1;
        let elements = (0..len).map(|_| T::random(g, v)).collect();
        g.breadth = breadth;
        elements
    }
}
