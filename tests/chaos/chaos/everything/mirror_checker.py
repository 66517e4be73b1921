"""Compares the two clusters of a mirror with each other, and with what their clients saw."""

import dataclasses
import enum
from collections import defaultdict
from collections.abc import Iterable, Iterator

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


def check_same_contents(source: Log, target: Log, is_compacted: bool) -> Iterator[Anomaly]:
    """read_committed consumers get the same from both logs. Each cluster deletes and compacts at its own pace."""
    start = max(source.start, target.start)
    there, here = ([entry for entry in log.entries if entry.is_visible and entry.offset >= start] for log in (source, target))
    ids = [{entry.offset: entry.id for entry in entries} for entries in (there, here)]
    for offset in sorted(ids[0].keys() & ids[1].keys() if is_compacted else ids[0].keys() | ids[1].keys()):
        if ids[0].get(offset) != ids[1].get(offset):
            yield "different", f"offset {offset} has record {ids[0].get(offset)} in the source, and {ids[1].get(offset)} in the target"
            return
    last = [{entry.key: None if entry.value is None else entry.id for entry in entries} for entries in (there, here)]
    for key in dict.fromkeys([*last[0], *last[1]]):
        if last[0].get(key) != last[1].get(key):
            yield "different", f"key {key!r} has record {last[0].get(key)} in the source, and {last[1].get(key)} in the target"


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


@dataclasses.dataclass(frozen=True)
class Count:
    """The state of an application: the number of records before an offset."""

    records: int = 0
    end: int = 0

    def encode(self) -> bytes:
        return b"%d %d " % (self.records, self.end)

    @staticmethod
    def last_of(changelog: Log) -> Count:
        return Count(*map(int, (changelog.entries[-1].value or b"").split()[:2])) if changelog.entries else Count()


def check_count(count: Count, offsets: Iterable[int], processed_end: int) -> Iterator[Anomaly]:
    """The application has processed the records before `processed_end`, or more."""
    end = max(count.end, processed_end)
    if count.records != (expected := sum(offset < end for offset in offsets)):
        yield "wrong-state", f"the application has counted {count.records} of the {expected} records before offset {end}"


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
