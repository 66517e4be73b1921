//! The modes of a subject or context, which say what may be written.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    /// Also applies to subjects that have a mode of their own.
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    /// Clients choose the ids and versions, and compatibility is not checked.
    Import,
    /// Only in the data of another registry, which sent its writes elsewhere. Strom treats it as read-only.
    Forward,
}

impl Mode {
    pub(crate) fn is_read_only(self) -> bool {
        !matches!(self, Mode::ReadWrite | Mode::Import)
    }
}
