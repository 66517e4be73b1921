"""No gateway gives a stale answer, during any fault or after it."""

import contextlib
import itertools
import threading
import time
from collections.abc import Callable, Iterable

from chaos.everything.client import FAILURES, OFFSET_OUT_OF_RANGE, Client, Refused
from chaos.everything.ledger import Change, Topic
from chaos.everything.log_checker import Anomaly
from chaos.everything.outage import name_of
from chaos.everything.outage_checker import check_committed_offset, check_end_offset
from chaos.everything.run import Check
from harness import wire
from harness.nodes import Node

NAME, PARTITIONS = "probed", 3
TIMEOUT_S, READ_INTERVAL_S, WRITE_INTERVAL_S = 5, 0.25, 2.0


class KeptConnection(Client):
    """Uses one connection until it fails. It is for one thread."""

    connection: wire.Connection | None = None

    def request(self, key: int, version: int, body: bytes, flexible: bool = False) -> wire.Reader:
        with contextlib.ExitStack() as closing:
            connection, self.connection = self.connection or wire.Connection(self.address, TIMEOUT_S), None
            reply = closing.enter_context(connection).request(key, version, body, flexible)
            closing.pop_all()
        self.connection = connection
        return reply


class StaleAnswers(Check):
    """Writes and reads through every gateway. Each kind of request has its own thread, because some of them hang."""

    name, needs = "stale-answers", ("network",)

    def start(self) -> None:
        run = self.run
        self.topic = run.create(Topic(NAME, PARTITIONS, {"segment.ms": "10000"}, is_shared=False))
        self.commits, self.numbers = run.ledger.commits[NAME, NAME, 0], itertools.count()
        self.acknowledged, self.lock = [-1] * PARTITIONS, threading.Lock()
        for node in run.nodes.all_gateways:
            self.repeat(node, WRITE_INTERVAL_S, self.commit)
            self.repeat(node, READ_INTERVAL_S, self.read_committed_offset)
            for partition in range(PARTITIONS):
                self.repeat(node, WRITE_INTERVAL_S, lambda client, partition=partition: self.write(client, partition))
                self.repeat(node, READ_INTERVAL_S, lambda client, partition=partition: self.read_end(client, partition))

    def repeat(self, node: Node, interval_s: float, request: Callable[[Client], Iterable[Anomaly] | None]) -> None:
        run, client = self.run, KeptConnection(self.run.nodes.gateway_address(node))

        def work() -> None:
            while not run.stopping.wait(interval_s * self.rng.uniform(0.5, 1.5)):
                with contextlib.suppress(*FAILURES):
                    for kind, text in request(client) or []:
                        when = f"during or just after: {run.outage}" if run.outage else "without a network fault"
                        run.violation(f"stale.{kind}", f"at {time.strftime('%H:%M:%S')}, {name_of(node)} returns {text}, {when}")
                    run.ledger.served_at[node] = time.time()

        run.spawn(self.name, work, run.stopping)

    def write(self, client: Client, partition: int) -> None:
        record = self.run.ledger.add(self.topic, partition, b"probe", 20)
        offset = client.produce(NAME, partition, record.id, record.key, record.value)
        record.acknowledge(offset)
        with self.lock:
            self.acknowledged[partition] = max(self.acknowledged[partition], offset)

    def commit(self, client: Client) -> None:
        self.commits.append(change := Change(next(self.numbers)))
        client.commit(NAME, NAME, 0, change.offset)
        change.acked_at = time.time()

    def read_committed_offset(self, client: Client) -> Iterable[Anomaly]:
        asked_at, answer = time.time(), client.committed(NAME, NAME, 0)
        return check_committed_offset(answer, list(self.commits), asked_at)

    def read_end(self, client: Client, partition: int) -> Iterable[Anomaly]:
        acknowledged = self.acknowledged[partition]
        for kind, text in check_end_offset(client.offset(NAME, partition), acknowledged):
            yield kind, f"for {NAME}-{partition} {text}"
        try:
            client.try_fetch(NAME, partition, acknowledged + 1)
        except Refused as refusal:
            if refusal.code == OFFSET_OUT_OF_RANGE:
                yield "out-of-range", f"OFFSET_OUT_OF_RANGE for the valid offset {acknowledged + 1} of {NAME}-{partition}"
