"""Transactions over several partitions, with committed offsets. Some are aborted, and some lose their producer."""

import itertools
import random
import time
from collections.abc import Callable

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from chaos.cluster import ScenarioFailed
from chaos.everything.ledger import Change, Transaction
from chaos.everything.nodes import DEADLINE_S
from chaos.everything.run import Run, Workload
from chaos.everything.workloads.producers import random_record, send, shared_partitions

WRITERS = 2
# A writer uses its transactional ids in turn. So an EndTxn request that comes late finds no newer transaction.
IDS_PER_WRITER = 2


class Transactions(Workload):
    name, probability = "transactions", 0.7

    def start(self) -> None:
        for writer in range(WRITERS if shared_partitions(self.run) else 0):
            rng = self.run.random(f"writer-{writer}")
            clients = [TransactionalClient(self.run, f"writer-{writer}-{n}", rng) for n in range(IDS_PER_WRITER)]
            self.run.spawn(self.name, lambda clients=clients: self.write(clients), self.run.stopping)

    def write(self, clients: list["TransactionalClient"]) -> None:
        for client in itertools.cycle(clients):
            if self.run.stopping.is_set():
                break
            client.transact()
        for client in clients:
            client.close()


class TransactionalClient:
    def __init__(self, run: Run, name: str, rng: random.Random) -> None:
        self.run, self.name, self.rng = run, name, rng
        self.producer: Producer | None = None
        self.starts = 0
        consumer = Consumer({"group.id": name, "log_level": 0})
        self.group = consumer.consumer_group_metadata()
        consumer.close()
        run.ledger.transactional_ids.append(name)

    def call(self, request: Callable[[float], object]) -> None:
        deadline = time.monotonic() + DEADLINE_S
        while True:
            try:
                request(5.0)
                return
            except KafkaException as failure:
                if not failure.args[0].retriable():
                    raise
                if time.monotonic() > deadline or self.run.nodes.is_destroyed:
                    raise ScenarioFailed(f"{self.name}: no answer for {DEADLINE_S} s: {failure}") from failure

    def connect(self) -> Producer:
        """A new producer aborts the open transaction of its predecessor."""
        if self.producer is None:
            self.starts += 1
            config = {"transactional.id": self.name, "transaction.timeout.ms": 20_000, "linger.ms": 5}
            producer = Producer(self.run.client_config() | config)
            self.call(producer.init_transactions)
            self.producer = producer
        return self.producer

    def transact(self) -> None:
        try:
            self.write(self.connect(), Transaction())
        except (KafkaException, SystemError):  # confluent-kafka raises SystemError for some fatal errors
            self.run.figures["transactions_failed"] += 1
            self.producer = None
            time.sleep(0.2)

    def write(self, producer: Producer, transaction: Transaction) -> None:
        run, rng = self.run, self.rng
        places = rng.choices(shared_partitions(run), k=rng.randint(1, 3))
        producer.begin_transaction()
        for _ in range(rng.choice([1, 2, 2, 4])):
            for place in places:
                send(producer, random_record(run, rng, place, f"{self.name}/{self.starts}", transaction))
            time.sleep(rng.uniform(0.1, 0.5))
        # With a limit, because the leader of a partition may be down.
        is_written = producer.flush(5.0) == 0
        first, ending = transaction.records[0], rng.random()
        if ending < 0.05 and not run.calm.is_set():
            self.producer = None
            return
        if first.offset is not None:
            offsets = [TopicPartition(first.topic.name, first.partition, first.offset + 1)]
            self.call(lambda seconds: producer.send_offsets_to_transaction(offsets, self.group, seconds))
        if ending < 0.25 or not is_written:
            self.call(producer.abort_transaction)
            run.figures["aborts"] += 1
            return
        commit = Change(first.offset + 1 if first.offset is not None else -1)
        if first.offset is not None:
            run.ledger.commits[self.name, first.topic.name, first.partition].append(commit)
        transaction.commit_sent_at = commit.sent_at
        self.call(producer.commit_transaction)
        transaction.committed_at = commit.acked_at = time.time()
        run.figures["commits"] += 1

    def close(self) -> None:
        if self.starts and not self.run.nodes.is_destroyed:
            self.connect()
        self.producer = None
