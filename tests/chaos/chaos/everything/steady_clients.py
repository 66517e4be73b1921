"""Clients of librdkafka that never rest, and record each success. They wait as long as an application would."""

import contextlib
import time
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from chaos.everything.blocking_calls import call_or_abandon
from chaos.everything.ledger import Change, Topic, Transaction
from chaos.everything.run import Run
from chaos.everything.workloads.producers import flush, send
from chaos.everything.workloads.transactions import TransactionalClient

INTERVAL_S = 0.5
CALL_SECONDS = 40
# It must not be below the session timeout.
POLL_INTERVAL_MAX_MS = 45_000


def produce(run: Run, topic: Topic, name: str) -> None:
    producer = Producer(run.client_config() | {"enable.idempotence": True, "linger.ms": 5, "message.timeout.ms": 0})
    while not run.stopping.is_set():
        for partition in range(topic.partitions):
            # Large records fill a packet.
            record = run.ledger.add(topic, partition, b"steady", 1500, name)
            send(producer, record, lambda partition=partition: run.ledger.succeed("producer", f"{name}/{partition}"))
        due = time.monotonic() + INTERVAL_S
        while (left := due - time.monotonic()) > 0.001:
            producer.poll(left)
    flush(run, producer)


class SteadyTransactions(TransactionalClient):
    """Each transaction writes to all partitions."""

    def __init__(self, run: Run, topic: Topic, name: str) -> None:
        super().__init__(run, name, run.random(name))
        self.topic = topic

    def work(self) -> None:
        while not self.run.stopping.wait(INTERVAL_S):
            self.transact()
        self.close()

    def write(self, producer: Producer, transaction: Transaction) -> None:
        ledger = self.run.ledger
        producer.begin_transaction()
        for partition in range(self.topic.partitions):
            send(producer, ledger.add(self.topic, partition, b"steady", 20, f"{self.name}/{self.starts}", transaction))
        transaction.commit_sent_at = time.time()
        producer.commit_transaction(CALL_SECONDS)
        transaction.committed_at = time.time()
        ledger.succeed("transactions", self.name)


def consume(run: Run, topic: Topic, name: str, config: dict[str, Any]) -> None:
    """The only member of its group. A member that hangs in a commit is replaced, and that time counts as a pause."""
    while not run.stopping.is_set():
        try:
            be_member(run, topic, name, config)
        except TimeoutError:
            run.log(f"the member of {name} hangs in a call")
            run.figures["consumers_restarted"] += 1


def be_member(run: Run, topic: Topic, name: str, config: dict[str, Any]) -> None:
    """It succeeds when it has read records of a partition, and committed their offset."""
    consumer = Consumer(run.client_config() | config | {
        "group.id": name, "enable.auto.commit": False, "auto.offset.reset": "earliest", "isolation.level": "read_committed",
        # A member that hangs then leaves, or lets its session expire.
        "max.poll.interval.ms": POLL_INTERVAL_MAX_MS,
    })
    consumer.subscribe([topic.name])
    while not run.stopping.is_set():
        messages = [message for message in consumer.consume(1000, INTERVAL_S) if not message.error()]
        run.ledger.delivered_bytes += sum(map(len, messages))
        changes = {message.partition(): Change(message.offset() + 1) for message in messages}
        for partition, change in changes.items():
            run.ledger.commits[name, topic.name, partition].append(change)
        offsets = [TopicPartition(topic.name, partition, change.offset) for partition, change in changes.items()]
        with contextlib.suppress(KafkaException):
            for answer in call_or_abandon(lambda: consumer.commit(offsets=offsets, asynchronous=False), CALL_SECONDS) if offsets else []:
                if answer.error is None:
                    changes[answer.partition].acked_at = time.time()
                    run.ledger.succeed("group", f"{name}/{answer.partition}")
    call_or_abandon(consumer.close, CALL_SECONDS)
