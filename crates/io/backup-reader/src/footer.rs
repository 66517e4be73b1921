//! Reads the footer of a segment in the object store.

use strom_object_store::ObjectStore;
use strom_remote_log::{RemoteSegment, SegmentFooter};

use crate::error::BackupError;

/// `name` is the name of the segment's object.
pub async fn read_footer(
    store: &ObjectStore,
    name: &str,
    segment: &RemoteSegment,
) -> Result<SegmentFooter, BackupError> {
    let unreadable = |error| BackupError::Format {
        name: name.to_owned(),
        error,
    };
    let range = segment.footer_range().map_err(unreadable)?;
    SegmentFooter::decode(&store.get_range(name, range).await?).map_err(unreadable)
}
