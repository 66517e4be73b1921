//! What a listing says about one object.

use strom_types::WallMs;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ObjectInfo {
    /// Relative to the store's address, as in all calls.
    pub name: String,
    pub bytes: u64,
    /// By the store's clock.
    pub modified: WallMs,
}
