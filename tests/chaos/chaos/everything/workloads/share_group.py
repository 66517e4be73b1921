"""A share group that accepts, releases and rejects jobs, and commits after each poll. It also works off a backlog."""

import threading
import time
from typing import Any

from confluent_kafka import AcknowledgeType, KafkaException, Producer, ShareConsumer

from chaos.cluster import wait_for
from chaos.everything.client import GROUP
from chaos.everything.ledger import Record, Topic
from chaos.everything.nodes import DEADLINE_S
from chaos.everything.run import Run, Workload
from chaos.everything.share_checker import Delivery, Places, Polls, check_deliveries, check_fairness
from chaos.everything.workloads.producers import flush, send

NAME, DEAD_LETTERS = "jobs", "dlq.jobs"
# The consumer rejects every job with this key.
POISON = b"poison"
RECORDS_PER_POLL = 10
BACKLOG_PER_PARTITION = 400


class ShareGroup(Workload):
    name, probability = "share-group", 0.4

    def __init__(self, run: Run) -> None:
        super().__init__(run)
        self.polls: Polls = []
        self.leaving, self.consuming, self.producing = threading.Event(), threading.Lock(), threading.Lock()

    def configure(self) -> None:
        self.run.nodes.settings |= {
            "group.share.min.heartbeat.interval.ms": 1000, "group.share.heartbeat.interval.ms": 1000,
            "group.share.min.record.lock.duration.ms": 1000, "group.share.record.lock.duration.ms": 4000,
            "group.share.delivery.count.limit": 10,
        }

    def prepare(self) -> None:
        run, features = self.run, self.run.features
        self.topic = run.create(Topic(NAME, self.rng.choice([3, 6, 6]), {"segment.ms": "30000"}, is_shared=False))
        config: dict[str, str | None] = {
            "share.auto.offset.reset": "earliest", "strom.share.key.order.enable": str("key-order" in features).lower(),
            "strom.share.redelivery.backoff.ms": "200" if "delays" in features else "0",
        }
        if "dead-letters" in features:
            topic_config = {"errors.deadletterqueue.group.enable": "true", "retention.ms": "-1"}
            replicas = self.topic.replicas
            run.retry("create the dead-letter topic", lambda: run.client.create_topic(DEAD_LETTERS, 1, replicas, topic_config))
            config["errors.deadletterqueue.topic.name"] = DEAD_LETTERS
        run.retry("configure the share group", lambda: run.client.configure(GROUP, NAME, config))

    def start(self) -> None:
        self.leaving.clear()
        self.producer = Producer(self.run.client_config() | {
            "enable.idempotence": True, "message.timeout.ms": 0, "batch.num.messages": RECORDS_PER_POLL,
        })
        self.run.spawn(self.name, self.produce, self.run.stopping)
        self.run.spawn(self.name, self.consume, self.leaving)

    def add_job(self, partition: int, size: int = 200, key: bytes = b"") -> None:
        # Two threads add jobs, which must be sent in the order of their ids.
        with self.producing:
            key = key or b"key-%d" % self.rng.randrange(200)
            send(self.producer, self.run.ledger.add(self.topic, partition, key, size, self.name))

    def produce(self) -> None:
        while not self.run.stopping.wait(0.25):
            self.add_job(self.rng.randrange(self.topic.partitions))
            self.producer.poll(0)
        flush(self.run, self.producer)

    def steady_begins(self) -> None:
        """The consumer stops until there is a backlog, and then works it off."""
        with self.consuming:
            for number in range(BACKLOG_PER_PARTITION * self.topic.partitions):
                self.add_job(number % self.topic.partitions, 2000)
            # On a slow machine, a flush never ends while the other thread adds jobs.
            with self.producing:
                flush(self.run, self.producer)
            first, backlog = len(self.polls), self.jobs()
        self.wait_for_deliveries(backlog)
        for kind, text in check_fairness(self.deliveries_of(backlog, self.polls[first:])):
            self.run.violation(f"share.{kind}", text)

    @staticmethod
    def deliveries_of(jobs: list[Record], polls: Polls) -> Polls:
        places = {(job.partition, job.offset) for job in jobs}
        return [[each for each in poll if (each.partition, each.offset) in places] for poll in polls]

    def consume(self) -> None:
        run, rng = self.run, self.run.random("share-consumer")
        consumer = ShareConsumer(run.client_config() | {
            "group.id": NAME, "share.acknowledgement.mode": "explicit", "max.poll.records": RECORDS_PER_POLL,
            "fetch.wait.max.ms": 100,
        })
        consumer.subscribe([NAME])
        while not self.leaving.is_set() and not run.nodes.is_destroyed:
            with self.consuming:
                try:
                    self.process(consumer, rng.choices(["accept", "release", "reject"], [96, 2, 2], k=1000))
                except KafkaException:
                    time.sleep(0.2)
            time.sleep(0.002)  # lets another thread take the lock
        consumer.close()

    def process(self, consumer: Any, answers: list[str]) -> None:
        poll = []
        for number, message in enumerate(message for message in consumer.poll(0.5) if not message.error()):
            answer = "reject" if message.key() == POISON else answers[number % len(answers)]
            poll.append(Delivery(message.partition(), message.offset(), message.key(), answer))
            self.run.ledger.delivered_bytes += len(message)
            consumer.acknowledge(message, AcknowledgeType[poll[-1].answer.upper()])
        if poll:
            self.polls.append(poll)
            confirmed = {each.partition for each, error in consumer.commit_sync(10.0).items() if error is None}
            for delivery in poll:
                delivery.is_confirmed = delivery.partition in confirmed

    def jobs(self) -> list[Record]:
        return [job for jobs in list(self.topic.records.values()) for job in list(jobs) if job.offset is not None]

    def wait_for_deliveries(self, jobs: list[Record]) -> None:
        def has_all() -> bool:
            delivered = {(each.partition, each.offset) for poll in list(self.polls) for each in poll}
            if missing := {(job.partition, job.offset) for job in jobs} - delivered:
                raise RuntimeError(f"{len(missing)} are missing, such as (partition, offset) {min(missing)}")
            return True

        with self.run.reporting("share.stuck"):
            wait_for("the share group gets all jobs", has_all, DEADLINE_S, every=0.3)

    def check(self) -> None:
        run = self.run
        self.wait_for_deliveries(self.jobs())
        run.figures["share_deliveries"] = sum(map(len, self.polls))
        # A new leader continues the copies only when a consumer fetches from it.
        if "dead-letters" in run.features:
            with run.reporting("share.dead-letter-lost"):
                wait_for("all rejected jobs are in the dead-letter topic", self.has_dead_letters, DEADLINE_S, every=0.5)
        run.end(self.leaving)
        for kind, text in check_deliveries(self.polls, "key-order" in run.features):
            run.violation(f"share.{kind}", text)

    def dead_letters(self) -> Places:
        """The jobs that have one."""
        letters = [entry.headers for entry in self.run.client.read(DEAD_LETTERS, 0).entries]
        return {(int(letter[b"__dlq.errors.partition"]), int(letter[b"__dlq.errors.offset"])) for letter in letters}

    def has_dead_letters(self) -> bool:
        copied = self.dead_letters()
        deliveries = [each for poll in list(self.polls) for each in poll]
        rejected = {(each.partition, each.offset) for each in deliveries if each.is_confirmed and each.answer == "reject"}
        if missing := rejected - copied:
            raise RuntimeError(f"{len(missing)} are missing, such as (partition, offset) {min(missing)}")
        return True


class KeyOrder(Workload):
    name, needs, probability = "key-order", ("share-group",), 0.5


class Delays(Workload):
    name, needs, probability = "delays", ("share-group",), 0.5


class DeadLetters(Workload):
    name, needs, probability = "dead-letters", ("share-group",), 0.5
