"""Compares logs and committed offsets with the ledger at a moment: now, or the moment of a restore point."""

import dataclasses
import functools
import hashlib
import struct
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator

from chaos.everything.client import Entry, Log
from chaos.everything.ledger import NEVER, Change, Ledger, Record, Topic, Transaction
from harness import wire

# The kind of a violation, and its description.
Anomaly = tuple[str, str]
# The header of a batch and of its record, or a transaction marker.
_OVERHEAD_BYTES = 100
# By the digest of the bytes. The same batches are read many times, and a CRC in Python is so slow that it would starve the
# object store in this process.
_CRCS: dict[bytes, int] = {}


@dataclasses.dataclass
class PartitionLog:
    topic: Topic
    partition: int
    log: Log
    # It had no leader or was postponed at the restore point, so it is the log of an earlier one.
    is_outdated: bool = False
    # That restore point is not older than this.
    backed_up_at: float = 0.0
    has_outdated_coordinator: bool = False

    @functools.cached_property
    def last_offset(self) -> int:
        return max((entry.offset for entry in self.log.entries), default=-1)

    @functools.cached_property
    def last_records(self) -> dict[str, Record]:
        """By producer."""
        stored = {entry.id for entry in self.log.entries}
        return {record.producer: record for record in list(self.topic.records[self.partition]) if record.producer and record.id in stored}

    def may_end_before(self, record: Record) -> bool:
        return self.is_outdated and record.acked_at >= self.backed_up_at and (record.offset is None or record.offset > self.last_offset)

    def may_have_aborted(self, record: Record) -> bool:
        """A restore aborts an open transaction whose outcome is unknown. Only a producer's last one can be open."""
        if not record.transaction or not (self.is_outdated or self.has_outdated_coordinator):
            return False
        last = self.last_records.get(record.producer or "", record)
        return last.id < record.id or last.transaction is record.transaction

    def describe(self, record: Record, offset: int | None = None) -> str:
        at = record.offset if offset is None else offset
        log = f"{self.topic.name}-{self.partition} [{self.log.start}, {self.log.end})"
        return f"record {record.id} with key {record.key.decode()} at offset {at} of {log}"


def check_logs(ledger: Ledger, logs: Iterable[PartitionLog], moment: float) -> Iterator[Anomaly]:
    """The logs have no open transactions."""
    outcomes: defaultdict[Transaction, dict[bool, str]] = defaultdict(dict)
    for each in logs:
        yield from _entries(ledger, each, moment)
        if any(moment in period for period in each.topic.left_out):
            continue
        if each.is_outdated and any(period.start < moment and period.end > each.backed_up_at for period in each.topic.left_out):
            # It may be the empty log of a topic that was left out.
            if not each.log.entries:
                continue
            each = dataclasses.replace(each, backed_up_at=0.0)
        yield from _start(each, moment)
        yield from (_last_values if each.topic.may_be_compacted else _lost)(each, moment)
        for record, is_visible in _transactional_records(each):
            outcomes[record.transaction][is_visible] = each.describe(record)
    for outcome in outcomes.values():
        if len(outcome) == 2:
            yield "torn", f"{outcome[True]} is committed, but {outcome[False]} of the same transaction is not"


def _entries(ledger: Ledger, each: PartitionLog, moment: float) -> Iterator[Anomaly]:
    """Each record in the log belongs there."""
    acknowledged = {record.offset: record for record in list(each.topic.records[each.partition])}
    last: dict[str, int] = {}
    for entry in each.log.entries:
        record = ledger.records.get(entry.id)
        if record is None or not _is_copy(entry, record, each):
            yield "invented", f"{each.topic.name}-{each.partition} has {entry}"
            continue
        where = each.describe(record, entry.offset)
        if acknowledged.get(entry.offset, record) is not record:
            yield "inconsistent-offset", f"{where}, which was acknowledged for record {acknowledged[entry.offset].id}"
        if record.sent_at > moment:
            yield "later", f"{where} was sent {record.sent_at - moment:.3f} s after the restore point"
        elif entry.is_visible and not record.may_be_visible(moment):
            yield "aborted-read", f"read_committed returns {where}, whose transaction was aborted or still open"
        if record.producer:
            before = last.get(record.producer, -1)
            if record.id <= before:
                yield "duplicate" if record.id == before else "out-of-order", f"{where} follows record {before}"
            last[record.producer] = record.id


def _is_copy(entry: Entry, record: Record, each: PartitionLog) -> bool:
    # A request without an answer may reach a later topic with the same name.
    is_here = record.topic is each.topic or (record.topic.name == each.topic.name and record.acked_at == NEVER)
    return is_here and (record.partition, record.key, record.value) == (each.partition, entry.key, entry.value)


def _start(each: PartitionLog, moment: float) -> Iterator[Anomaly]:
    """Only retention and DeleteRecords move the start of a log."""
    topic, deletions = each.topic, list(each.topic.deletions[each.partition])
    known_until = each.backed_up_at if each.is_outdated else moment
    deleted = max((deletion.offset for deletion in deletions if deletion.acked_at < known_until), default=0)
    if any(entry.offset < deleted for entry in each.log.entries):
        yield "deleted-read", f"{topic.name}-{each.partition} starts at {each.log.start} after a deletion up to {deleted}"
    retention_s = int(topic.config.get("retention.ms", -1)) / 1000
    if _size_max(each, moment) >= int(topic.config.get("retention.bytes", sys.maxsize)):
        return
    allowed = max((deletion.offset for deletion in deletions if deletion.sent_at < moment), default=0)
    for record in _acknowledged(each, moment):
        has_expired = retention_s >= 0 and record.sent_at < moment - retention_s
        if allowed <= record.offset < each.log.start and not has_expired:
            yield "lost", f"{each.describe(record)} is before the start, but was not deleted"


def _size_max(each: PartitionLog, moment: float) -> int:
    """How large the leader's log may have been. It also had records that were not acknowledged yet."""
    log, sent = each.log, [record for record in list(each.topic.records[each.partition]) if record.sent_at < moment]
    stored = {entry.id for entry in log.entries}
    later = [record for record in sent if record.id not in stored and (record.offset is None or record.offset >= log.end)]
    sizes = [len(item.key or b"") + len(item.value or b"") for item in [*log.entries, *later]]
    return sum(sizes) + _OVERHEAD_BYTES * (log.end - log.start + len(later))


def _acknowledged(each: PartitionLog, moment: float) -> list[Record]:
    records = list(each.topic.records[each.partition])
    return [record for record in records if record.must_be_visible(moment) and record.offset is not None]


def _lost(each: PartitionLog, moment: float) -> Iterator[Anomaly]:
    entries = {entry.id: entry for entry in each.log.entries}
    for record in list(each.topic.records[each.partition]):
        is_retained = record.offset >= each.log.start if record.offset is not None else each.log.start == 0
        if record.must_be_visible(moment) and is_retained and not each.may_end_before(record):
            if record.id not in entries:
                yield "lost", f"{each.describe(record)} is missing"
            elif not entries[record.id].is_visible and not each.may_have_aborted(record):
                yield "lost", f"{each.describe(record)} was committed, but read_committed skips it"


def _last_values(each: PartitionLog, moment: float) -> Iterator[Anomaly]:
    """Each key has its last acknowledged value, or a later one."""
    certain = [record for record in _acknowledged(each, moment) if not each.may_end_before(record) and not each.may_have_aborted(record)]
    latest = {entry.key: entry for entry in each.log.entries if entry.is_visible}
    wanted = {record.key: record for record in sorted(certain, key=lambda record: record.offset)}
    tombstones = defaultdict(list)
    for record in list(each.topic.records[each.partition]):
        if record.size is None and record.may_be_visible(moment):
            tombstones[record.key].append(record)
    for key, record in wanted.items():
        entry = latest.get(key)
        if record.offset < each.log.start or (entry and entry.offset >= record.offset):
            continue
        if entry and entry.value is not None:
            kind = "deleted-key-returned" if record.size is None else "stale-value"
            yield kind, f"the last value is at offset {entry.offset}, but {each.describe(record)} replaced it"
        elif not any(tombstone.offset is None or tombstone.offset >= record.offset for tombstone in tombstones[key]):
            yield "lost", f"{each.describe(record)} is missing, and is the last value of its key"


def _transactional_records(each: PartitionLog) -> Iterator[tuple[Record, bool]]:
    """The records of transactions, and whether they are visible. Skips those that may have been deleted."""
    entries = {entry.id: entry for entry in each.log.entries}
    for record in list(each.topic.records[each.partition]):
        if not record.transaction:
            continue
        entry = entries.get(record.id)
        if entry and entry.is_visible:
            yield record, True
        elif not (each.may_have_aborted(record) if entry else each.may_end_before(record)):
            first_kept = each.log.end if each.topic.may_be_compacted else each.log.start
            if entry or (record.offset is not None and record.offset >= first_kept):
                yield record, False


def check_handovers(acknowledged: dict[int, int], log: Log) -> Iterator[Anomaly]:
    """Planned leader changes keep the records with acks=1, whose offsets are given by their ids."""
    found = {entry.offset: entry.id for entry in log.entries}
    for record_id, offset in acknowledged.items():
        if offset >= log.start and found.get(offset) != record_id:
            yield "lost-in-handover", f"record {record_id} was acknowledged with acks=1 at offset {offset}, and is missing"


def _crc32c(data: bytes) -> int:
    digest = hashlib.sha256(data).digest()
    if digest not in _CRCS:
        _CRCS[digest] = wire.crc32c(data)
    return _CRCS[digest]


def check_crcs(data: bytes) -> Iterator[Anomaly]:
    """Checks the batches of a fetch reply. The last one may be incomplete."""
    at = 0
    while at + 61 <= len(data):
        base, length, crc = struct.unpack_from(">qi5xI", data, at)
        end = at + 12 + length
        if end > len(data):
            return
        if end < at + 61 or _crc32c(data[at + 21 : end]) != crc:
            yield "corrupt", f"the batch at offset {base} has a wrong CRC or length (byte {at} of {len(data)} in the reply)"
            return
        at = end


def check_offset(commits: list[Change], offset: int, moment: float) -> Iterator[Anomaly]:
    """A committed offset comes from a commit that no later acknowledged commit has replaced. -1 means none."""
    replaced_before = max((commit.sent_at for commit in commits if commit.acked_at < moment), default=None)
    possible = {
        commit.offset for commit in commits
        if commit.sent_at < moment and (replaced_before is None or commit.acked_at >= replaced_before)
    }
    if offset not in possible and (offset, replaced_before) != (-1, None):
        yield "committed-offset", f"{offset} instead of one of {sorted(possible)[-5:]}"


def check_spread(replicas: list[list[int]], brokers: int) -> Iterator[Anomaly]:
    """A restored cluster uses as many brokers as the original. `replicas` has the brokers of each partition."""
    used = {broker for partition in replicas for broker in partition}
    if len(used) < brokers <= len(replicas):
        yield "unused-broker", f"its {len(replicas)} partitions are only on the brokers {sorted(used)}, but the original used {brokers}"
