"""The clients of a run with transactions: writers and transformers that are killed and restarted, and readers."""

import collections
import json
import pathlib
import random
import signal
import subprocess
import sys
import threading
import time
from typing import Any

from confluent_kafka import Consumer, TopicPartition

from chaos.cluster import Cluster, ScenarioFailed, client_logger, stop_event, wait_for
from chaos.history import History
from chaos.txn_checker import COMMITTED, UNCOMMITTED

CLIENT = pathlib.Path(__file__).with_name("txn_client.py")
WRITERS, TRANSFORMERS = 3, 2
NUMBERS_PER_RUN = 1_000_000  # sequence numbers reserved for one run of a client


class Client:
    """A client process with a transactional id. After each restart, it continues with higher sequence numbers."""

    def __init__(self, name: str, history: History, log: pathlib.Path, settings: dict[str, Any]) -> None:
        self.name, self.history, self.log, self.settings = name, history, log, settings
        self.runs = self.committed = self.aborted = self.hung = 0
        self.open = threading.Event()
        self.errors: list[str] = []
        self.start()

    def start(self) -> None:
        settings = self.settings | {"name": self.name, "first": self.runs * NUMBERS_PER_RUN}
        self.runs += 1
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                [sys.executable, str(CLIENT), json.dumps(settings)], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, text=True
            )
        self.follower = threading.Thread(target=self._follow, daemon=True)
        self.follower.start()

    def _follow(self) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            if not line.endswith("\n"):
                return  # killed while writing the line
            event = json.loads(line)
            if event["type"] == "error":
                self.errors.append(f"{self.name}: {event['why']}")
            elif event["type"] == "open":
                self.open.set()
            else:
                self.history.add(self.name, event["type"], "txn", event["ops"], at_ms=event["at_ms"])
                self.committed += event["type"] == "ok"
                self.aborted += event["type"] == "fail"

    def check(self) -> None:
        """Restarts the client if its library was blocked. Raises ScenarioFailed if it has exited for another
        reason, because the injected faults must not cause that."""
        code = self.process.poll()
        if code is None:
            return
        self.follower.join(10)
        if code != -signal.SIGALRM:
            raise ScenarioFailed(f"{self.name} has exited: {self.errors[-1:] or self.log}")
        self.hung += 1
        self.start()

    def end(self, kill: bool = False) -> None:
        """Stops the client with SIGTERM, so that it ends its transaction first."""
        (self.process.kill if kill else self.process.terminate)()
        try:
            self.process.wait(90)
        except subprocess.TimeoutExpired:
            self.process.kill()
            raise ScenarioFailed(f"{self.name} did not end its transaction within 90 s") from None
        finally:
            self.follower.join(10)
        if self.process.returncode > 0 and not kill:
            raise ScenarioFailed(f"{self.name} failed while it was stopping: {self.errors[-1:] or self.log}")


class Reader(threading.Thread):
    """Reads all partitions of both topics at one isolation level."""

    def __init__(self, cluster: Cluster, history: History, isolation: str, topic_partitions: list[TopicPartition]) -> None:
        super().__init__(daemon=True)
        self.history, self.isolation, self.read = history, isolation, 0
        self.stopping = stop_event()
        self.consumer = Consumer({
            "bootstrap.servers": cluster.bootstrap, "group.id": f"live-{isolation}", "enable.auto.commit": False,
            "isolation.level": isolation, "auto.offset.reset": "error", "logger": client_logger(), "reconnect.backoff.max.ms": 500,
        })
        self.consumer.assign(topic_partitions)
        self.start()

    def run(self) -> None:
        while not self.stopping.is_set():
            messages = [message for message in self.consumer.consume(200, 0.2) if not message.error()]
            record_poll(self.history, f"live-{self.isolation}", self.isolation, messages)
            self.read += len(messages)
        self.consumer.close()


def record_poll(history: History, proc: str, isolation: str, messages: list[Any]) -> None:
    found = collections.defaultdict(list)
    for message in messages:
        found[f"{message.topic()}-{message.partition()}"].append([message.offset(), message.value().decode()])
    if found:
        history.add(proc, "ok", "poll", [["poll", found]], isolation=isolation)


class TransactionalLoad:
    """Writers fill `source`. For each committed record, transformers write one to the same partition of `sink`."""

    def __init__(self, cluster: Cluster, history: History, run: str, source: str, sink: str, partitions: int) -> None:
        self.cluster, self.history, self.run = cluster, history, run
        self.source, self.sink, self.partitions = source, sink, partitions
        self.group, self.kills = f"{sink}-transformers", 0
        self.writers = [self._client(f"w{n}", topic=source) for n in range(WRITERS)]
        self.transformers = [
            self._client(f"x{n}", topic=sink, source=source, group=self.group) for n in range(TRANSFORMERS)
        ]
        topic_partitions = [TopicPartition(topic, p, 0) for topic in (source, sink) for p in range(partitions)]
        self.readers = [Reader(cluster, history, isolation, topic_partitions) for isolation in (COMMITTED, UNCOMMITTED)]

    def _client(self, name: str, timeout_ms: int = 60_000, **more: Any) -> Client:
        settings = {"bootstrap": self.cluster.bootstrap, "partitions": self.partitions, "timeout_ms": timeout_ms, **more}
        return Client(f"{self.run}:{name}", self.history, self.cluster.dir / "logs" / f"client-{name}.txt", settings)

    def leave_one_open(self) -> None:
        """Kills a client during its transaction and does not restart it. The coordinator must end the transaction."""
        client = self._client("left", timeout_ms=5000, topic=self.source, leave_open=True)
        try:
            wait_for("an open transaction", client.open.is_set, 60)
        finally:
            client.end(kill=True)

    @property
    def clients(self) -> list[Client]:
        return self.writers + self.transformers

    def restart_one(self, rng: random.Random) -> str:
        """Kills a client at any point of its transaction, and restarts it with the same transactional id."""
        client = rng.choice(self.clients)
        client.end(kill=True)
        client.start()
        self.kills += 1
        return client.name

    def close(self) -> None:
        """Kills all remaining clients."""
        for client in self.clients:
            client.end(kill=True)
        for reader in self.readers:
            reader.stopping.set()

    def wait_committed(self, more: int, seconds: float = 60) -> float:
        """Waits until writers and transformers have each committed this number of further transactions. Returns the
        time in seconds."""
        started = time.monotonic()
        goals = [(group, sum(c.committed for c in group) + more) for group in (self.writers, self.transformers)]

        def reached() -> bool:
            for client in self.clients:
                client.check()
            return all(sum(c.committed for c in group) >= goal for group, goal in goals)

        try:
            wait_for(f"{more} more transactions of writers and of transformers", reached, seconds, every=0.05)
        except ScenarioFailed as error:
            raise ScenarioFailed(f"{error}. Committed so far: {({c.name: c.committed for c in self.clients})}") from None
        return time.monotonic() - started
