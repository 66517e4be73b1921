"""Checks what the only consumer of a share group received."""

import collections
import dataclasses
from collections.abc import Iterator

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
