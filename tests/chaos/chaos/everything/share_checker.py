"""Checks what the only consumer of a share group received, and which dead letters were sent back."""

import collections
import dataclasses
from collections.abc import Iterator

from chaos.everything.client import Entry, Log
from chaos.everything.log_checker import Anomaly

# A partition with a backlog gets records at least once in so many polls that return records.
POLLS_WITHOUT_RECORDS_MAX = 60


@dataclasses.dataclass
class Delivery:
    partition: int
    offset: int
    key: bytes
    # "accept", "release" or "reject", and whether the broker has confirmed that.
    answer: str
    is_confirmed: bool = False


Polls = list[list[Delivery]]
# Partitions and offsets.
Places = set[tuple[int, int]]


def check_deliveries(polls: Polls, has_key_order: bool) -> Iterator[Anomaly]:
    finished: set[tuple[int, int]] = set()
    delivered: set[tuple[int, int]] = set()
    last_of_key: dict[tuple[int, bytes], int] = {}
    for delivery in (delivery for poll in polls for delivery in poll):
        place, where = (delivery.partition, delivery.offset), f"offset {delivery.offset} of partition {delivery.partition}"
        if place in finished:
            yield "delivered-again", f"{where} was delivered after its acknowledgement"
        if has_key_order and place not in delivered:
            if (last := last_of_key.get((delivery.partition, delivery.key), -1)) > delivery.offset:
                yield "key-order", f"{where} was first delivered after offset {last}, which has the same key"
            last_of_key[delivery.partition, delivery.key] = delivery.offset
        delivered.add(place)
        if delivery.is_confirmed and delivery.answer != "release":
            finished.add(place)


def without_redriven(log: Log) -> Log:
    """Leaves out exact copies of earlier records. `check_redrives` must account for each of them."""
    first: dict[tuple[int, bytes | None, bytes | None], Entry] = {}
    for entry in log.entries:
        first.setdefault((entry.id, entry.key, entry.value), entry)
    return Log(log.start, log.end, list(first.values()))


def check_redrives(logs: dict[int, Log], due: Places, letters: Places) -> Iterator[Anomaly]:
    """A job has one more copy for each of its letters. Those that are not `due` came during the last redrives.

    Aborted copies count, because the group reads them.
    """
    copies: collections.defaultdict[tuple[int, int, bytes | None, bytes | None], Places] = collections.defaultdict(set)
    for partition, log in logs.items():
        for entry in log.entries:
            copies[partition, entry.id, entry.key, entry.value].add((partition, entry.offset))
    for (_, job, _, _), places in copies.items():
        what = f"job {job} is at (partition, offset) {sorted(places)}, and has dead letters for {sorted(places & letters)}"
        if len(places) - 1 > len(places & letters):
            yield "redriven-twice", what
        elif len(places) - 1 < len(places & due):
            yield "not-redriven", what


def check_fairness(polls: Polls) -> Iterator[Anomaly]:
    """All records were written before the first of these polls."""
    waited: collections.Counter[int] = collections.Counter()
    partitions = {delivery.partition for poll in polls for delivery in poll}
    delivered: set[tuple[int, int]] = set()
    for poll in polls:
        places = {(delivery.partition, delivery.offset) for delivery in poll} - delivered
        delivered |= places
        served = {partition for partition, _ in places}
        waited.update(partitions - served if places else ())
        for partition in served:
            if (count := waited.pop(partition, 0)) > POLLS_WITHOUT_RECORDS_MAX:
                yield "starved", f"partition {partition} had a backlog, but {count} polls in a row returned only others"
