//! The partition directories in a data directory, and the file in each that names its topic.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use strom_types::TopicIdPartition;

use crate::error::{LogError, is_out_of_handles};
use crate::storage::{Storage, read_file, write_all_at};

pub(crate) const TRASH_SUFFIX: &str = ".deleted";
/// Releases without a trash remove this folder at their start, because of its suffix.
pub(crate) const TRASH_FOLDER: &str = "trash.deleted";
/// Kafka's suffix for logs that belong to no replica of the broker.
pub(crate) const STRAY_SUFFIX: &str = "-stray";
pub(crate) const DAMAGED_SUFFIX: &str = "-damaged";
pub(crate) const DAMAGE_MARK_SUFFIX: &str = ".replace";
pub(crate) const PARTITION_METADATA: &str = "partition.metadata";
const PARTITION_METADATA_BYTES_MAX: u64 = 4 << 10;

pub(crate) type Partitions = HashMap<TopicIdPartition, Option<Arc<str>>>;

/// What a data directory holds, according to the names in it.
#[derive(Default)]
pub(crate) struct DataDirContents {
    pub(crate) partitions: Partitions,
    /// Leftovers of earlier deletions.
    pub(crate) trash: Vec<PathBuf>,
    /// Logs that were set aside as strays.
    pub(crate) strays: Vec<PathBuf>,
    /// Damaged logs that were set aside, and those that are about to be.
    pub(crate) damaged: Vec<PathBuf>,
    pub(crate) damage_marks: BTreeSet<TopicIdPartition>,
}

pub(crate) fn list_partitions(storage: &dyn Storage, path: &Path) -> Result<DataDirContents, LogError> {
    let mut contents = DataDirContents::default();
    for entry in storage
        .list(path)
        .map_err(|error| LogError::io("list", path, error))?
    {
        if !entry.is_dir {
            let marked = entry.name.strip_suffix(DAMAGE_MARK_SUFFIX);
            contents
                .damage_marks
                .extend(marked.and_then(|id| id.parse::<TopicIdPartition>().ok()));
        } else if entry.name.ends_with(DAMAGED_SUFFIX) {
            contents.damaged.push(path.join(entry.name));
        } else if entry.name.ends_with(TRASH_SUFFIX) && entry.name != TRASH_FOLDER {
            contents.trash.push(path.join(entry.name));
        } else if entry.name.ends_with(STRAY_SUFFIX) {
            contents.strays.push(path.join(entry.name));
        } else if let Ok(id) = entry.name.parse() {
            contents.partitions.insert(id, None);
        }
    }
    Ok(contents)
}

/// Creates a partition's directory with the file that names the topic. The file is synced later.
pub(crate) fn create_partition(
    storage: &dyn Storage,
    path: &Path,
    id: TopicIdPartition,
    topic: &str,
) -> io::Result<()> {
    let (topic_id, partition) = (id.topic_id, id.partition);
    let text = format!("version: 1\ntopic: {topic}\ntopic_id: {topic_id}\npartition: {partition}\n");
    storage.create_dir(path)?;
    let file = storage.open(&path.join(PARTITION_METADATA), true)?;
    write_all_at(&*file, text.as_bytes(), 0)
}

/// Syncs the file that names the topic, unless the log was deleted meanwhile.
pub(crate) fn sync_topic(storage: &dyn Storage, partition: &Path) -> io::Result<()> {
    match storage.open(&partition.join(PARTITION_METADATA), false) {
        Ok(file) => file.sync_data(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        // Syncing the whole file system needs no file handle.
        Err(error) if is_out_of_handles(&error) => storage.sync_all(),
        Err(error) => Err(error),
    }
}

/// The topic's name from the partition's own file. `None` if the file is missing or damaged.
pub(crate) fn read_topic(storage: &dyn Storage, path: &Path, id: TopicIdPartition) -> Option<Arc<str>> {
    read_topic_in(storage, &path.join(id.to_string()))
}

/// The partition of a log that was set aside.
pub(crate) fn partition_of(log: &Path) -> Option<TopicIdPartition> {
    log.file_name()?.to_str()?.split('.').next()?.parse().ok()
}

/// Like [`read_topic`], for a log's directory with any name.
pub(crate) fn read_topic_in(storage: &dyn Storage, log: &Path) -> Option<Arc<str>> {
    let text = read_metadata(storage, log)?;
    let topic = field(&text, "topic: ")?;
    strom_types::validate_topic_name(topic).ok()?;
    Some(topic.into())
}

/// Fails if the directory of `id` has the files of another partition. A file that is missing or incomplete shows nothing,
/// because it is synced late. It has no checksum, so it must also name a partition that exists beside this one.
pub(crate) fn check_owner(
    storage: &dyn Storage,
    partition: &Path,
    id: TopicIdPartition,
) -> Result<(), String> {
    let owner = || {
        let text = read_metadata(storage, partition).filter(|text| text.ends_with('\n'))?;
        let name = format!("{}-{}", field(&text, "topic_id: ")?, field(&text, "partition: ")?);
        name.parse::<TopicIdPartition>().ok()
    };
    let exists = |other: TopicIdPartition| storage.list(&partition.with_file_name(other.to_string())).is_ok();
    match owner() {
        Some(owner) if owner != id && exists(owner) => {
            Err(format!("the {PARTITION_METADATA} in {id} belongs to {owner}"))
        }
        _ => Ok(()),
    }
}

fn read_metadata(storage: &dyn Storage, partition: &Path) -> Option<String> {
    let bytes = read_file(
        storage,
        &partition.join(PARTITION_METADATA),
        PARTITION_METADATA_BYTES_MAX,
    );
    String::from_utf8(bytes.ok()??).ok()
}

fn field<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(prefix))
}
