"""Transactions over several partitions, with committed offsets. Some are aborted, and some lose their producer."""

import itertools
import random
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from chaos.cluster import wait_for
from chaos.everything.blocking_calls import call_or_abandon
from chaos.everything.ledger import Change, Transaction
from chaos.everything.nodes import DEADLINE_S
from chaos.everything.run import Run, Workload
from chaos.everything.workloads.producers import random_record, send

WRITERS = 2
# A writer uses its transactional ids in turn. So an EndTxn request that comes late finds no newer transaction.
IDS_PER_WRITER = 3
# After this time without an answer, a new producer takes over.
CALL_SECONDS = 6.0


class Transactions(Workload):
    name, probability = "transactions", 0.7

    def start(self) -> None:
        for writer in range(WRITERS if self.run.ledger.shared_partitions() else 0):
            rng = self.run.random(f"writer-{writer}")
            clients = [TransactionalClient(self.run, f"{self.run.name_prefix}writer-{writer}-{n}", rng) for n in range(IDS_PER_WRITER)]
            self.run.spawn(self.name, lambda clients=clients: self.write(clients), self.run.stopping)

    def recovered(self) -> None:
        before = self.run.figures["commits"]
        if self.run.ledger.transactional_ids:
            wait_for("a transaction commits", lambda: self.run.figures["commits"] > before, DEADLINE_S)

    def write(self, clients: list[TransactionalClient]) -> None:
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

    def connect(self) -> Producer:
        """A new producer aborts the open transaction of its predecessor."""
        if self.producer is None:
            self.starts += 1
            config = {"transactional.id": self.name, "transaction.timeout.ms": 20_000, "linger.ms": 5}
            producer = Producer(self.run.client_config() | config)
            producer.init_transactions(CALL_SECONDS)
            self.producer = producer
        return self.producer

    def transact(self) -> None:
        try:
            self.write(self.connect(), Transaction())
        except (KafkaException, TimeoutError, SystemError) as error:
            # confluent-kafka wraps a fatal error that arrives during a flush.
            cause = error.__cause__ if isinstance(error, SystemError) else error
            if not isinstance(cause, KafkaException | TimeoutError):
                raise
            if "OUT_OF_ORDER_SEQUENCE_NUMBER" in str(cause):
                self.run.violation("safety.sequence", f"{self.name}: {cause}")
            self.run.figures["transactions_failed"] += 1
            self.producer = None
            time.sleep(0.2)

    def write(self, producer: Producer, transaction: Transaction) -> None:
        run, rng = self.run, self.rng
        places = rng.choices(run.ledger.shared_partitions(), k=rng.choice([1, 3, 5, 8]))
        producer.begin_transaction()
        for _ in range(rng.choice([1, 2, 2])):
            for place in places:
                send(producer, random_record(run, rng, place, f"{self.name}/{self.starts}", transaction))
            time.sleep(rng.uniform(0.2, 0.8))
        # With a limit, because the leader of a partition may be down.
        is_written = producer.flush(CALL_SECONDS) == 0
        first, ending = transaction.records[0], rng.random()
        if ending < 0.05 and not run.calm.is_set():
            self.producer = None
            return
        if first.offset is not None:
            offsets = [TopicPartition(first.topic.name, first.partition, first.offset + 1)]
            call_or_abandon(lambda: producer.send_offsets_to_transaction(offsets, self.group, CALL_SECONDS), CALL_SECONDS)
        if ending < 0.25 or not is_written:
            producer.abort_transaction(CALL_SECONDS)
            run.figures["aborts"] += 1
            return
        commit = Change(first.offset + 1 if first.offset is not None else -1)
        if first.offset is not None:
            run.ledger.commits[self.name, first.topic.name, first.partition].append(commit)
        transaction.commit_sent_at = commit.sent_at
        producer.commit_transaction(CALL_SECONDS)
        transaction.committed_at = commit.acked_at = time.time()
        run.figures["commits"] += 1

    def close(self) -> None:
        if self.starts and not self.run.nodes.is_destroyed:
            wait_for(f"{self.name} starts", lambda: self.connect() is not None, DEADLINE_S)
        self.producer = None
