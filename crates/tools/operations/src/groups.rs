//! The offsets and the lag of groups, and how a reset changes them.

pub mod lag;
pub mod offsets;
pub mod reset;
pub mod waiting_letters;
