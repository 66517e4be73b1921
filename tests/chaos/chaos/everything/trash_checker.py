"""Compares a topic from the trash with the ledger, and with what consumers read before the deletion."""

from collections.abc import Iterator

from chaos.everything.client import Log
from chaos.everything.ledger import Ledger
from chaos.everything.log_checker import Anomaly, PartitionLog, check_logs

# The brokers that have each record on their disks, by its id.
Holders = dict[int, set[int]]


def destroyed(before: Holders, now: Holders, emptied: set[int]) -> set[int]:
    """The records that no disk has, after faults have emptied the trash of each broker that had them."""
    return {record for record, brokers in before.items() if brokers and brokers <= emptied and not now.get(record)}


def check_restored(ledger: Ledger, restored: PartitionLog, before: Log, moment: float, may_lack_records: bool) -> Iterator[Anomaly]:
    for kind, text in check_logs(ledger, [restored], moment):
        if not (may_lack_records and kind in ("lost", "torn")):
            yield kind, text
    originals = {entry.offset: (entry.id, entry.timestamp) for entry in before.entries}
    for entry in restored.log.entries:
        found, original = (entry.id, entry.timestamp), originals.get(entry.offset)
        if entry.offset < before.end and found != original:
            yield "different", f"offset {entry.offset} of partition {restored.partition} has id and timestamp {found} instead of {original}"
    # The ledger does not demand aborted records, but read_uncommitted returns them.
    if not may_lack_records and (missing := originals.keys() - {entry.offset for entry in restored.log.entries}):
        yield "lost", f"partition {restored.partition} lacks the offsets {sorted(missing)}"
