//! The names in the trash's folder, which contain all of its state. Unlike a file's contents, a name is never torn, and
//! needs neither a sync nor a free block.

use std::path::{Path, PathBuf};
use std::str::{FromStr, Split};

use strom_trash::eviction::EvictedCut;
use strom_trash::purges::PurgeScope;
use strom_trash::{EntryId, Reason, TrashEntry};
use strom_types::{LeaderEpoch, Offset, TopicId, WallMs};

/// Follows the topic's name, in the name of an empty file in each entry. Together they have at most 255 bytes.
pub(super) const TOPIC_SUFFIX: &str = ".topic";
/// A segment that is being copied into an entry.
pub(super) const PARTIAL_FILE: &str = "partial";
/// An empty file in an entry, for `TrashEntry::follows_eviction`.
pub(super) const EVICTION_MARK: &str = "follows-eviction";
/// The extension of an empty file that is named after a segment of its entry.
pub(super) const SEGMENT_MARK: &str = "received";
/// The extension of a segment's records. Scripts that look for `.log` files must not take them for live ones.
pub(crate) const SEGMENT_EXTENSION: &str = "trashed";

pub(super) fn segment(folder: &Path, base: Offset) -> PathBuf {
    folder.join(format!("{base:020}.{SEGMENT_EXTENSION}"))
}

pub(super) fn segment_mark(folder: &Path, base: Offset) -> PathBuf {
    segment(folder, base).with_extension(SEGMENT_MARK)
}

fn with_crc(text: &str) -> String {
    format!("{text}.{:08x}", crc32c::crc32c(text.as_bytes()))
}

fn fields<'a>(name: &'a str, kind: &str) -> Option<Split<'a, char>> {
    let (text, _) = name.rsplit_once('.')?;
    let mut fields = text.split('.');
    (fields.next() == Some(kind) && with_crc(text) == name).then_some(fields)
}

fn next<T: FromStr>(fields: &mut Split<'_, char>) -> Option<T> {
    fields.next()?.parse().ok()
}

pub(super) fn entry(entry: &TrashEntry) -> String {
    with_crc(&format!(
        "entry.{}.{}.{}.{}.{}.{}.{}.{}.{}.{}.{}",
        entry.id.0,
        entry.partition,
        i32::from(entry.reason),
        entry.original_start,
        entry.offsets.end,
        entry.log_end,
        entry.last_epoch.get(),
        entry.deleted_at.0,
        entry.deleted_uptime_ms,
        entry.retention_ms,
        entry.follows_config_change
    ))
}

/// The topic's name is left empty.
pub(super) fn parse_entry(name: &str) -> Option<TrashEntry> {
    let fields = &mut fields(name, "entry")?;
    let (id, partition) = (EntryId(next(fields)?), next(fields)?);
    let reason = Reason::try_from(next::<i32>(fields)?).ok()?;
    let original_start = next(fields)?;
    let parsed = TrashEntry {
        id,
        partition,
        topic: "".into(),
        reason,
        original_start,
        offsets: original_start..next(fields)?,
        log_end: next(fields)?,
        last_epoch: LeaderEpoch(next(fields)?),
        bytes: 0,
        deleted_at: WallMs(next(fields)?),
        deleted_uptime_ms: next(fields)?,
        retention_ms: next(fields)?,
        follows_config_change: next(fields)?,
        follows_eviction: false,
        lacks_segments: false,
    };
    let is_valid = (1..u64::MAX / 2).contains(&id.0) && (0..=parsed.offsets.end).contains(&original_start);
    (is_valid && entry(&parsed) == name).then_some(parsed)
}

pub(super) fn evicted_cut(cut: &EvictedCut) -> String {
    with_crc(&format!(
        "evicted.{}.{}.{}",
        cut.partition, cut.entry.0, cut.deadline_ms
    ))
}

pub(super) fn parse_evicted_cut(name: &str) -> Option<EvictedCut> {
    let fields = &mut fields(name, "evicted")?;
    let cut = EvictedCut {
        partition: next(fields)?,
        entry: EntryId(next(fields)?),
        deadline_ms: next(fields)?,
    };
    (cut.entry.0 < u64::MAX / 2 && evicted_cut(&cut) == name).then_some(cut)
}

pub(super) fn purge(scope: &PurgeScope, is_done: bool) -> String {
    let topic = scope
        .topic
        .map_or_else(|| "all".to_owned(), |topic| topic.to_string());
    with_crc(&format!(
        "purge.{}.{topic}.{}.{}.{is_done}",
        scope.id, scope.is_final, scope.before.0
    ))
}

pub(super) fn parse_purge(name: &str) -> Option<(PurgeScope, bool)> {
    let fields = &mut fields(name, "purge")?;
    let scope = PurgeScope {
        id: next(fields)?,
        topic: next(fields).map(TopicId),
        is_final: next(fields)?,
        before: EntryId(next(fields)?),
    };
    let is_done = next(fields)?;
    (scope.before.0 < u64::MAX / 2 && purge(&scope, is_done) == name).then_some((scope, is_done))
}

pub(super) fn uptime(uptime_ms: u64) -> String {
    with_crc(&format!("uptime.{uptime_ms}"))
}

pub(super) fn parse_uptime(name: &str) -> Option<u64> {
    next(&mut fields(name, "uptime")?)
}

pub(super) fn reserve(bytes: u64) -> String {
    with_crc(&format!("reserve.{bytes}"))
}

pub(super) fn parse_reserve(name: &str) -> Option<u64> {
    next(&mut fields(name, "reserve")?)
}

pub(super) fn defaults(checksum: u32) -> String {
    with_crc(&format!("defaults.{checksum}"))
}

pub(super) fn parse_defaults(name: &str) -> Option<u32> {
    next(&mut fields(name, "defaults")?)
}
