"""The history of a run: what clients sent, and what was acknowledged. Times are seconds of the test's wall clock."""

import dataclasses
import itertools
import math
import time
from collections import defaultdict

NEVER = math.inf


@dataclasses.dataclass(eq=False)
class Transaction:
    records: list[Record] = dataclasses.field(default_factory=list)
    # Without a request to commit, the transaction must be aborted.
    commit_sent_at: float = NEVER
    committed_at: float = NEVER


@dataclasses.dataclass(eq=False)
class Record:
    id: int
    topic: Topic
    partition: int
    key: bytes
    # None for a tombstone.
    size: int | None
    # The name of an idempotent producer, or None.
    producer: str | None = None
    transaction: Transaction | None = None
    sent_at: float = dataclasses.field(default_factory=time.time)
    acked_at: float = NEVER
    offset: int | None = None
    # The bytes of the value before its text, such as a schema id.
    prefix: bytes = b""
    # A producer of librdkafka still tries to deliver it.
    is_pending: bool = False

    @property
    def value(self) -> bytes | None:
        return None if self.size is None else self.prefix + str(self.id).encode().ljust(self.size, b".")

    def acknowledge(self, offset: int | None) -> None:
        """A retry of a record that was already written may be acknowledged without an offset."""
        self.offset, self.acked_at = offset if offset is not None and offset >= 0 else None, time.time()

    def must_be_visible(self, moment: float) -> bool:
        return max(self.acked_at, self.transaction.committed_at if self.transaction else 0) < moment

    def may_be_visible(self, moment: float) -> bool:
        return max(self.sent_at, self.transaction.commit_sent_at if self.transaction else 0) < moment


@dataclasses.dataclass
class Change:
    """A request that sets an offset: a commit of a group, or a deletion of the records before it."""

    offset: int
    sent_at: float = dataclasses.field(default_factory=time.time)
    acked_at: float = NEVER


@dataclasses.dataclass
class Period:
    start: float = dataclasses.field(default_factory=time.time)
    end: float = NEVER

    def __contains__(self, moment: float) -> bool:
        return self.start <= moment <= self.end


@dataclasses.dataclass(eq=False)
class Topic:
    """A topic from its creation to its deletion. A later topic with the same name is another object."""

    name: str
    partitions: int
    # The intended values, including those that the topic inherits from the nodes' files.
    config: dict[str, str] = dataclasses.field(default_factory=dict)
    replicas: int = 3
    # Producers and groups of all workloads use a shared topic.
    is_shared: bool = True
    # A mirror copies it from another cluster.
    is_mirrored: bool = False
    # From the answer to CreateTopics until DeleteTopics is sent.
    exists: Period = dataclasses.field(default_factory=lambda: Period(NEVER))
    # Whether compaction is or will be enabled at any time.
    may_be_compacted: bool = False
    # When strom.backup.disable may have been set.
    left_out: list[Period] = dataclasses.field(default_factory=list)
    reconfigured_at: float = 0.0
    # The partitions that a fault has ever moved to two replicas.
    moved_to_two: set[int] = dataclasses.field(default_factory=set)
    records: defaultdict[int, list[Record]] = dataclasses.field(default_factory=lambda: defaultdict(list))
    deletions: defaultdict[int, list[Change]] = dataclasses.field(default_factory=lambda: defaultdict(list))


class Ledger:
    def __init__(self) -> None:
        self.topics: list[Topic] = []
        # Topics that the cluster itself writes, so the ledger does not have their records.
        self.internal_topics: list[Topic] = []
        self.records: dict[int, Record] = {}
        # By group, topic and partition.
        self.commits: defaultdict[tuple[str, str, int], list[Change]] = defaultdict(list)
        self.transactional_ids: list[str] = []
        # When requests to change the schema registry were sent.
        self.schema_changes: list[float] = []
        # The size of the records that consumers have received.
        self.delivered_bytes = 0
        # All offsets in seconds that the clocks of nodes have had. They are hours apart.
        self.clock_offsets = {0}
        # When only one broker was running.
        self.lone_periods: list[Period] = []
        # The runs of the cluster that a rollback has abandoned.
        self.abandoned: list[Period] = []
        # When the clients that never rest have succeeded, by their kind and name.
        self.successes: dict[tuple[str, str], list[float]] = {}
        # When each gateway has last answered a request for records or offsets without an error.
        self.served_at: dict[tuple[str, int], float] = {}
        self._ids = itertools.count()

    def add(
        self, topic: Topic, partition: int, key: bytes, size: int | None,
        producer: str | None = None, transaction: Transaction | None = None,
    ) -> Record:
        """Call this before the record is sent."""
        record = Record(next(self._ids), topic, partition, key, size, producer, transaction)
        self.records[record.id] = record
        topic.records[partition].append(record)
        if transaction:
            transaction.records.append(record)
        return record

    def succeed(self, kind: str, client: str) -> None:
        self.successes.setdefault((kind, client), [time.time()]).append(time.time())

    def shared_topics(self) -> list[Topic]:
        return [topic for topic in self.topics if topic.is_shared]

    def shared_partitions(self) -> list[tuple[Topic, int]]:
        return [(topic, partition) for topic in self.shared_topics() for partition in range(topic.partitions)]

    def is_abandoned(self, moment: float) -> bool:
        return any(moment in period for period in self.abandoned)

    def true_time(self, shown: float) -> float:
        """The time at which the clock of a node showed this time."""
        return min((shown - offset for offset in list(self.clock_offsets)), key=lambda at: abs(at - time.time()))
