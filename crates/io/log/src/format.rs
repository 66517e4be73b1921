//! The layouts of files that describe logs: each is text under a checksum, and is replaced as a whole.

pub(crate) mod leader_epoch_checkpoint;
pub(crate) mod log_checkpoint;
pub(crate) mod oldest_segments;
