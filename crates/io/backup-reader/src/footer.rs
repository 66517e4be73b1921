//! Reads the footer of a segment in the object store.

use strom_object_store::{Error as StoreError, ErrorKind, ObjectStore};
use strom_remote_log::{FormatError, RemoteSegment, SegmentFooter};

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
    segment
        .decode_footer(&store.get_range(name, range).await?)
        .map_err(unreadable)
}

/// Returns [`StoreError::Damaged`] if the object has the footer of another segment. A damaged footer is no error, because
/// a restore needs only the records.
pub async fn refuse_other_segment(
    store: &ObjectStore,
    name: &str,
    segment: &RemoteSegment,
) -> Result<(), StoreError> {
    match read_footer(store, name, segment).await {
        Err(BackupError::Format {
            name,
            error: error @ FormatError::OtherSegment,
        }) => Err(StoreError::Damaged {
            name,
            cause: error.to_string(),
        }),
        Err(BackupError::Store(error)) if error.kind() != ErrorKind::Damaged => Err(error),
        _ => Ok(()),
    }
}
