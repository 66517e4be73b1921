"""A consumer group for each protocol. Its two members read all shared topics with read_committed, and commit."""

import contextlib
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, KafkaException, TopicPartition

from chaos.cluster import wait_for
from chaos.everything.blocking_calls import call_or_abandon
from chaos.everything.client import Entry, Log
from chaos.everything.ledger import NEVER, Change, Topic
from chaos.everything.nodes import DEADLINE_S
from chaos.everything.run import Run, Workload

RESTART_AFTER_S = 12
# A member that takes longer for a commit, or to leave, loses its partitions and is replaced.
CALL_SECONDS = 40


class Group(Workload):
    probability = 0.5
    config: dict[str, Any] = {}

    def __init__(self, run: Run) -> None:
        super().__init__(run)
        self.leaving = threading.Event()
        self.restart_at = NEVER
        # The ids that were read at each offset, by topic and partition.
        self.received: defaultdict[tuple[str, int], dict[int, int]] = defaultdict(dict)

    def configure(self) -> None:
        self.run.nodes.settings |= {
            "group.initial.rebalance.delay.ms": 0, "group.min.session.timeout.ms": 4000,
            "group.consumer.min.heartbeat.interval.ms": 1000, "group.consumer.heartbeat.interval.ms": 1000,
            "group.consumer.min.session.timeout.ms": 6000, "group.consumer.session.timeout.ms": 6000,
        }

    def start(self) -> None:
        for _ in range(2 if self.run.ledger.shared_topics() else 0):
            self.run.spawn(self.name, self.be_member, self.leaving)

    def be_member(self) -> None:
        """librdkafka sometimes stops fetching a partition that had no leader. So members that do not catch up are
        replaced once, at their committed offsets. Members that hang in a call are replaced, too."""
        started_at = time.time()
        while True:
            with contextlib.suppress(TimeoutError):
                self.consume(lambda: started_at < self.restart_at < time.time())
            if self.leaving.is_set() or self.run.nodes.is_destroyed:
                return
            self.run.figures["consumers_restarted"] += 1
            started_at = time.time()

    def consume(self, is_replaced: Callable[[], bool]) -> None:
        run, positions = self.run, {}
        consumer = Consumer(run.client_config() | self.config | {
            "group.id": self.name, "enable.auto.commit": False, "auto.offset.reset": "earliest",
            "isolation.level": "read_committed", "fetch.min.bytes": 100_000, "fetch.wait.max.ms": 1000,
            "max.poll.interval.ms": CALL_SECONDS * 1000,
        })

        def forget(_: Consumer, partitions: list[TopicPartition]) -> None:
            for each in partitions:
                positions.pop((each.topic, each.partition), None)

        consumer.subscribe([topic.name for topic in run.ledger.shared_topics()], on_revoke=forget, on_lost=forget)
        while not (self.leaving.is_set() or run.nodes.is_destroyed or is_replaced()):
            for message in consumer.consume(1000, 1.0):
                if not message.error():
                    self.receive(message)
                    positions[message.topic(), message.partition()] = message.offset() + 1
            if positions and self.commit(consumer, dict(positions)):
                positions.clear()
        call_or_abandon(consumer.close, CALL_SECONDS)

    def receive(self, message: Any) -> None:
        record_id, key = int(dict(message.headers())["id"]), (message.topic(), message.partition())
        where = f"{self.name} read record {record_id} at offset {message.offset()} of {key[0]}-{key[1]}"
        self.run.ledger.delivered_bytes += len(message)
        if self.received[key].setdefault(message.offset(), record_id) != record_id:
            self.run.violation("safety.inconsistent-offset", f"{where}, and another one before")
        if not self.run.ledger.records[record_id].may_be_visible(NEVER):
            self.run.violation("safety.aborted-read", f"{where}, whose transaction was aborted or still open")

    def commit(self, consumer: Consumer, positions: dict[tuple[str, int], int]) -> bool:
        changes = {key: Change(offset) for key, offset in positions.items()}
        for key, change in changes.items():
            self.run.ledger.commits[self.name, *key].append(change)
        offsets = [TopicPartition(*key, at) for key, at in positions.items()]
        try:
            answers = call_or_abandon(lambda: consumer.commit(offsets=offsets, asynchronous=False), CALL_SECONDS)
        except KafkaException:
            return False
        for answer in answers:
            if answer.error is None:
                changes[answer.topic, answer.partition].acked_at = time.time()
        return all(answer.error is None for answer in answers)

    def check(self) -> None:
        """The group reads and commits everything that is in the logs."""
        self.restart_at = time.time() + RESTART_AFTER_S
        try:
            for topic in self.run.ledger.shared_topics():
                for partition in range(topic.partitions):
                    what = f"{self.name} catches up in {topic.name}-{partition}"
                    wait_for(what, lambda: self.has_caught_up(topic, partition), DEADLINE_S, every=0.5)
        finally:
            self.run.end(self.leaving)

    def has_caught_up(self, topic: Topic, partition: int) -> bool:
        key = (topic.name, partition)
        # Retention may have deleted records since the final read.
        log = self.run.final_logs.get(key)
        if not log or any(entry.offset not in self.received[key] for entry in required_entries(topic, log)):
            log = self.run.client.read(*key)
        entries = required_entries(topic, log)
        if entries and (committed := self.run.client.committed(self.name, *key)) <= entries[-1].offset:
            raise RuntimeError(f"it has committed {committed}, and the last record is at {entries[-1].offset}")
        for entry in entries:
            if (received := self.received[key].get(entry.offset)) != entry.id:
                kind = "safety.skipped" if received is None else "safety.inconsistent-offset"
                self.run.violation(kind, f"{self.name} did not get record {entry.id} at offset {entry.offset} of {key}")
        return True


def required_entries(topic: Topic, log: Log) -> list[Entry]:
    """Each replica compacts on its own. So an earlier leader may have removed all but the last value of a key."""
    entries = [entry for entry in log.entries if entry.is_visible]
    latest = {entry.key: entry for entry in entries}
    return [entry for entry in entries if not topic.may_be_compacted or (latest[entry.key] is entry and entry.value)]


class ClassicGroup(Group):
    name = "classic-group"
    config = {"group.protocol": "classic", "session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}


class ConsumerGroup(Group):
    name = "consumer-group"
    config = {"group.protocol": "consumer"}
