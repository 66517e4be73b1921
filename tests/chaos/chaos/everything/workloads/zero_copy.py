"""Gateways in the brokers' processes, and a consumer with a backlog that gets its records from segment files."""

import contextlib
import http.client
import time
from collections import Counter
from collections.abc import Callable

from chaos.everything.client import FAILURES, Client
from chaos.everything.ledger import Topic
from chaos.everything.log_checker import Anomaly, PartitionLog, check_crcs, check_logs
from chaos.everything.nodes import BROKERS
from chaos.everything.run import Workload
from harness import wire
from harness.nodes import Node

# A broker copies ranges of less than 64 KiB, and a segment may have only one record.
RECORD_BYTES = 70_000


class CorruptReply(Exception):
    """Its arguments are anomalies."""


class StallingConnection(wire.Connection):
    """While it stalls, the reply waits in the socket, which refers to the pages of the segment."""

    def __init__(self, address: str, stall: Callable[[], None]) -> None:
        super().__init__(address)
        self.stall = stall

    def receive(self) -> tuple[int, bytes]:
        self.stall()
        return super().receive()


class BacklogReader(Client):
    def __init__(self, address: str, stall: Callable[[], None]) -> None:
        super().__init__(address)
        self.stall = stall

    def connect(self) -> wire.Connection:
        return StallingConnection(self.address, self.stall)

    def fetch(self, connection: wire.Connection, topic: str, partition: int, offset: int) -> tuple[list[tuple[int, int]], bytes]:
        aborted, data = super().fetch(connection, topic, partition, offset)
        if anomalies := list(check_crcs(data)):
            raise CorruptReply(*anomalies)
        return aborted, data


class ZeroCopy(Workload):
    """One client writes large records, and reads the topic from its start after each one."""

    name, probability, server_key = "zero-copy", 0.3, "strom.fetch.zero.copy"

    def configure(self) -> None:
        self.switch_rng = self.run.random("zero-copy-switch")
        # By process id, because a restart resets the metric.
        self.sent_from_files: Counter[int] = Counter()
        self.run.figures["zero_copy_bytes"] = 0
        self.run.nodes.own_settings.append(self.settings)

    def address(self, node: Node) -> str:
        return self.run.nodes.gateway_address(node)

    def settings(self, node: Node) -> dict[str, object]:
        if node not in BROKERS:
            return {}
        is_on = node not in self.run.nodes.processes or self.switch_rng.random() < 0.6
        self.run.log(f"broker-{node[1]} starts {'with' if is_on else 'without'} zero copy")
        # Restore points wait while a broker has more than this to upload. A lower limit would hold only a few records.
        key = "strom.internal.backup.increments.max.bytes"
        settings = self.run.nodes.settings
        limit = {key: max(int(str(settings[key])), 64 * RECORD_BYTES)} if key in settings else {}
        return limit | {self.server_key: str(is_on).lower(), "replica.high.watermark.checkpoint.interval.ms": 500}

    def prepare(self) -> None:
        self.topic = self.run.create(Topic("large", 1, {"retention.bytes": str(20 * RECORD_BYTES)}, is_shared=False))

    def start(self) -> None:
        self.run.spawn(self.name, self.write_and_read, self.run.stopping)

    def write_and_read(self) -> None:
        run = self.run
        while not run.stopping.wait(self.rng.uniform(0.2, 0.8)):
            with contextlib.suppress(*FAILURES):
                record = run.ledger.add(self.topic, 0, b"large", RECORD_BYTES)
                client = Client(self.address(self.rng.choice(BROKERS)))
                record.acknowledge(client.produce(self.topic.name, 0, record.id, record.key, record.value))
            # During the steady load, these reads would hide the cost of the other clients.
            if not run.calm.is_set():
                with contextlib.suppress(*FAILURES):
                    self.read(self.rng.choice(BROKERS))

    def stall(self) -> None:
        if self.rng.random() < 0.03:
            self.run.calm.wait(self.rng.uniform(1.0, 4.0))

    def read(self, node: Node) -> None:
        run, power_failures = self.run, self.run.figures["power_failures"]
        anomalies = self.anomalies(node)
        # A simulated power failure overwrites pages that the socket still refers to. A real one would destroy the socket.
        if run.figures["power_failures"] == power_failures:
            for kind, text in anomalies:
                run.violation(f"safety.{kind}", f"from the gateway in broker-{node[1]}: {text}")
        pid = run.nodes.processes[node].pid
        with contextlib.suppress(OSError, http.client.HTTPException):
            sent = run.nodes.metric(node, "strom_gateway_zero_copy_bytes_total")
            self.sent_from_files[pid] = max(self.sent_from_files[pid], sent)
        run.figures["zero_copy_bytes"] = self.sent_from_files.total()

    def anomalies(self, node: Node) -> list[Anomaly]:
        try:
            log = BacklogReader(self.address(node), self.stall).read(self.topic.name, 0)
        except CorruptReply as corrupt:
            return list(corrupt.args)
        return list(check_logs(self.run.ledger, [PartitionLog(self.topic, 0, log)], time.time()))

    def check(self) -> None:
        for node in BROKERS:
            self.run.retry(f"read from the gateway in broker-{node[1]}", lambda: self.read(node))
