//! The layout of `first-batches`, which has the CRC of the first batch of each log's segment with the recovery point.
//!
//! These values belong to the checkpoint, but releases before 0.5 refuse further fields there. So the file names the checksum of
//! its checkpoint, and is ignored beside any other one.

use std::fmt::Write;

use crate::checksummed_text::{number, verified_lines, with_checksum};
use crate::format::log_checkpoint::Checkpoint;

pub(crate) const FIRST_BATCHES_FILE: &str = "first-batches";
const VERSION_LINE: &str = "strom-first-batches 1";

/// `encoded` is the checkpoint's own file.
pub(crate) fn encode(checkpoint: &Checkpoint, encoded: &[u8]) -> Vec<u8> {
    let mut text = format!("{VERSION_LINE}\ncheckpoint {}\n", crc32c::crc32c(encoded));
    for (id, entry) in &checkpoint.logs {
        if let Some(crc) = entry.first_batch_crc {
            let _ = writeln!(text, "{id} {crc}");
        }
    }
    with_checksum(text)
}

/// Adds the values in `bytes` to the checkpoint. `None` if they are damaged, or belong to another checkpoint.
pub(super) fn decode_into(checkpoint: &mut Checkpoint, encoded: &[u8], bytes: &[u8]) -> Option<()> {
    let mut lines = verified_lines(bytes)?;
    if lines.next()? != VERSION_LINE || crc32c::crc32c(encoded) != number::<u32>(lines.next(), "checkpoint")?
    {
        return None;
    }
    for line in lines {
        let (id, crc) = line.split_once(' ')?;
        checkpoint.logs.get_mut(&id.parse().ok()?)?.first_batch_crc = crc.parse().ok();
    }
    Some(())
}
