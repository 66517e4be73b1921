"""Kafka's Java client: an idempotent producer, transactions and a consumer group, in one JVM (DrivenClients.java)."""

import queue
import subprocess
import threading
import time

import java

from chaos.cluster import ScenarioFailed, wait_for
from chaos.everything.ledger import NEVER, Change, Record, Topic, Transaction
from chaos.everything.nodes import DEADLINE_S
from chaos.everything.run import Workload

NAME, PARTITIONS, INTERVAL_S = "java", 3, 0.5


class JavaClients(Workload):
    name, probability = NAME, 0.25

    def prepare(self) -> None:
        self.topic = self.run.create(Topic(NAME, PARTITIONS, is_shared=False))
        self.outcomes: queue.SimpleQueue[str] = queue.SimpleQueue()
        self.writing, self.leaving = threading.Lock(), threading.Event()
        # The ids that the group has read, by partition and offset.
        self.received: dict[tuple[int, int], int] = {}

    def start(self) -> None:
        run = self.run
        settings = [f"{key}={value}" for key, value in run.java_access.items()]
        command = java.command("DrivenClients", NAME, self.rng.choice(["classic", "consumer"]), *settings)
        with open(run.nodes.dir.with_name("java.log"), "w") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, bufsize=1)
        run.ledger.transactional_ids.append(NAME)
        run.spawn(self.name, self.follow, self.leaving)
        run.spawn(self.name, self.produce, run.stopping)
        run.spawn(self.name, self.transact, run.stopping)
        self.recovered()

    def command(self, verb: str, records: list[Record]) -> None:
        with self.writing:
            print(verb, *(f"{each.partition}:{each.id}:{each.value.decode()}" for each in records), file=self.process.stdin)

    def add_records(self, producer: str | None, transaction: Transaction | None = None) -> list[Record]:
        return [self.run.ledger.add(self.topic, n, b"java", 100, producer, transaction) for n in range(PARTITIONS)]

    def produce(self) -> None:
        while not self.run.stopping.wait(INTERVAL_S):
            self.command("send", self.add_records("java-producer"))

    def transact(self) -> None:
        run, failures = self.run, 0
        while not run.stopping.wait(INTERVAL_S):
            commits = self.rng.random() < 0.8
            transaction = Transaction(commit_sent_at=time.time() if commits else NEVER)
            self.command("commit" if commits else "abort", self.add_records(f"java-writer/{failures}", transaction))
            try:
                outcome = self.outcomes.get(timeout=2 * DEADLINE_S)
            except queue.Empty:
                raise ScenarioFailed(f"a transaction of the Java client has not ended after {2 * DEADLINE_S} s") from None
            if outcome == "failed":
                failures += 1
                run.figures["java_transactions_failed"] += 1
                continue
            transaction.committed_at = time.time() if commits else NEVER
            run.ledger.succeed("java_transactions", "java-writer")

    def follow(self) -> None:
        ledger = self.run.ledger
        for line in self.process.stdout:
            match line.split():
                case ["acknowledged", record_id, offset]:
                    record = ledger.records[int(record_id)]
                    record.acknowledge(int(offset))
                    if not record.transaction:
                        ledger.succeed("java_producer", f"java-producer/{record.partition}")
                case ["transaction", outcome]:
                    self.outcomes.put(outcome)
                case ["read", partition, offset, record_id]:
                    self.receive(int(partition), int(offset), ledger.records[int(record_id)])
                case ["committing", partition, offset, sent_at_ms]:
                    ledger.commits[NAME, NAME, int(partition)].append(Change(int(offset), int(sent_at_ms) / 1000))
                case ["committed", partition]:
                    ledger.commits[NAME, NAME, int(partition)][-1].acked_at = time.time()
                    ledger.succeed("java_group", f"java-group/{partition}")
        if not self.leaving.is_set():
            raise ScenarioFailed("the Java clients have exited, see java.log")

    def receive(self, partition: int, offset: int, record: Record) -> None:
        where = f"the Java group read record {record.id} at offset {offset} of {NAME}-{partition}"
        self.run.ledger.delivered_bytes += record.size
        if self.received.setdefault((partition, offset), record.id) != record.id:
            self.run.violation("safety.inconsistent-offset", f"{where}, and another one before")
        if not record.may_be_visible(NEVER):
            self.run.violation("safety.aborted-read", f"{where}, whose transaction was aborted")

    def recovered(self) -> None:
        since, successes = time.time(), self.run.ledger.successes

        def working() -> int:
            return sum(kind.startswith(NAME) and times[-1] > since for (kind, _), times in list(successes.items()))

        wait_for("the Java clients work", lambda: working() == 2 * PARTITIONS + 1, DEADLINE_S)

    def check(self) -> None:
        logs = {n: log for (name, n), log in self.run.final_logs.items() if name == NAME}
        wanted = {((n, entry.offset), entry.id) for n, log in logs.items() for entry in log.entries if entry.is_visible}
        try:
            wait_for("the Java group reads all records", lambda: wanted <= set(self.received.copy().items()), DEADLINE_S, every=0.5)
        finally:
            self.leaving.set()
            self.process.kill()
            self.process.wait()
