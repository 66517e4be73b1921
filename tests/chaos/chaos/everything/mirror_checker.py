"""Compares the two clusters of a mirror with each other, and with what their clients saw."""

import dataclasses
import enum
from collections import defaultdict
from collections.abc import Iterator

from chaos.everything.client import Log
from chaos.everything.ledger import NEVER
from chaos.everything.log_checker import Anomaly

SOURCE, TARGET = "source", "target"
ACKS_ALL = -1


class Relation(enum.Enum):
    """What the target must have of the source."""

    SAME = "the same records"
    PROMOTED = "all records, and then its own"
    FAILED_OVER = "the first records, and then its own"


@dataclasses.dataclass
class Write:
    """What a producer knows about one record."""

    id: int
    side: str
    acks: int
    # The requests that may have written it: all that were not refused. An idempotent producer counts only one.
    attempts: int = 0
    # From the acknowledgement.
    offset: int | None = None


@dataclasses.dataclass
class Stay:
    """The time that a group spends in one cluster."""

    side: str
    # The mirror could not know the last offsets of the previous stay.
    may_repeat: bool = False
    # When each record was first processed, by topic, partition, offset and id.
    received: dict[tuple[str, int, int, int], float] = dataclasses.field(default_factory=dict)
    # The acknowledged commits.
    committed: dict[tuple[str, int], int] = dataclasses.field(default_factory=dict)
    # From then on, the group may work in the other cluster.
    left_at: float = NEVER


def check_copy(
    source: Log, target: Log, writes: list[Write], relation: Relation, refusing: list[range]
) -> Iterator[Anomaly]:
    """`refusing` has the offsets that the source appended while it refused writes with acks=all."""
    there, here = ({entry.offset: entry.id for entry in log.entries} for log in (source, target))
    yield from _lost(there, here, writes, relation)
    yield from _repeated(SOURCE, there, writes, refusing)
    yield from _repeated(TARGET, here, writes, [])
    direct = {write.id for write in writes if write.side == SOURCE}
    last_copied = max((offset for offset, number in here.items() if number in direct), default=-1)
    ends = {Relation.SAME: max(source.end, target.end), Relation.PROMOTED: source.end, Relation.FAILED_OVER: 0}
    for offset in range(max(ends[relation], last_copied + 1)):
        if there.get(offset) != here.get(offset):
            yield "different", f"offset {offset} has record {there.get(offset)} in the source, and {here.get(offset)} in the target"
            break


def _lost(there: dict[int, int], here: dict[int, int], writes: list[Write], relation: Relation) -> Iterator[Anomaly]:
    """The source's acknowledgements. The ledger has those of the target."""
    for write in writes:
        if write.side != SOURCE or write.offset is None:
            continue
        what = f"record {write.id}, which the source acknowledged at offset {write.offset} with acks={write.acks},"
        if there.get(write.offset) != write.id:
            if write.acks == ACKS_ALL:
                yield "lost", f"{what} is not in the source"
        elif here.get(write.offset) != write.id and relation is not Relation.FAILED_OVER:
            yield "lost", f"{what} is in the source, but not in the target"


def _repeated(side: str, log: dict[int, int], writes: list[Write], refusing: list[range]) -> Iterator[Anomaly]:
    copies = defaultdict(list)
    for offset, number in log.items():
        copies[number].append(offset)
    for write in writes:
        offsets = copies[write.id]
        what = f"the {side} has {len(offsets)} copies of record {write.id}, which was sent to the {write.side}"
        if len(offsets) > write.attempts:
            yield "repeated", f"{what}, but all except {write.attempts} of its requests were refused"
        # The leader may append one copy before it learns that its follower is gone.
        elif write.acks == ACKS_ALL and any(sum(at in each for at in offsets) > 1 for each in refusing):
            yield "repeated", f"{what} with acks=all. The source appended them below its minimum ISR"


def check_stays(stays: list[Stay]) -> Iterator[Anomaly]:
    """A group works in one cluster at a time, and continues at the offsets that it committed in the other one."""
    for before, stay in zip(stays, stays[1:]):
        for (topic, partition, offset, _), at in stay.received.items():
            what = f"the group got offset {offset} of {topic}-{partition} from the {stay.side}"
            committed = before.committed.get((topic, partition), 0)
            if at < before.left_at:
                yield "both-sides", f"{what}, while it belonged to the {before.side}"
            elif offset < committed and not stay.may_repeat:
                yield "both-sides", f"{what}, although it had committed {committed} in the {before.side}"
