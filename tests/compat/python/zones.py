"""Consumers without client.rack read from the broker in their zone, and continue when it stops. Rack-aware producers
write to the leaders in their zone.

  zones.py [--dir DIR]

Three brokers in three racks each run a gateway. The clients use a free-standing gateway in the rack of broker 0.
"""

import argparse
import os
import pathlib
import re
import shutil
import tempfile
import threading
import time
from collections.abc import Callable

import java
from checks import equal, expect, run_in_order, wait_for
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from harness import processes, servers
from harness.ports import DIRECT
from harness.results import Results

SECONDS = 90
TOPIC, PARTITIONS = "zoned", 6
RECORDS, PADDING = 3_000, "." * 1_000


class Zone(servers.GatewaysInBrokers):
    """Each broker has its own loopback address, because all gateways open the same ports."""

    def __init__(self, binary: str, directory: pathlib.Path) -> None:
        super().__init__(binary, directory)
        self.bootstrap = f"127.0.0.1:{self.base}"
        self.addresses = [f"127.0.0.{n + 2}:{self.base}" for n in range(self.NODES)]
        self.settings = [
            "strom.fetch.from.own.rack=true", "group.initial.rebalance.delay.ms=0",
            f"advertised.listeners=PLAINTEXT://{self.bootstrap}", f"strom.kafka.broker.ports={self.base + 1}",
        ]
        self.gateway = servers.Process("gateway", [binary, "gateway", "--admin", f"127.0.0.1:{self.base + 70}"], directory / "logs")

    def broker_settings(self, n: int) -> list[str]:
        return [*super().broker_settings(n), f"broker.rack=rack-{n}"]

    def wait_ready(self) -> None:
        if self.gateway.dead():
            self.gateway.settings = [*self.settings, f"listeners=PLAINTEXT://{self.bootstrap}", "broker.rack=rack-0"]
            self.gateway.spawn()
        # The metadata keeps a stopped broker for a moment, so only its own answer shows that it has started again.
        for broker, address in zip(self.brokers, self.addresses):
            servers.wait_ready(address, lambda: not broker.dead(), broker.log)
        others = [f"127.0.0.1:{self.base + 1 + n}" for n in range(1, self.NODES)]
        servers.wait_ready(self.bootstrap, lambda: not self.gateway.dead(), self.gateway.log, addresses=[self.addresses[0], *others])

    def processes(self) -> list[servers.Process]:
        return [self.gateway, *self.brokers, *self.controllers]

    def reply_bytes(self) -> list[float]:
        """What the free-standing gateway and the gateway of each broker have sent to clients."""
        pages = [DIRECT.open(f"http://127.0.0.1:{self.base + port}/metrics", timeout=SECONDS).read() for port in (70, 60, 61, 62)]
        return [float(re.findall(rb"^strom_gateway_reply_bytes_total (\S+)$", page, re.MULTILINE)[0]) for page in pages]


class JavaReader:
    def __init__(self, bootstrap: str, protocol: str) -> None:
        self.program = java.Program("compat.GroupReader", bootstrap, f"java-{protocol}", protocol, TOPIC)

    def values(self) -> list[str]:
        return [line.split()[3] for line in list(self.program.lines) if line.startswith("poll ")]

    def close(self) -> None:
        self.program.kill()


class LibrdkafkaReader(threading.Thread):
    def __init__(self, bootstrap: str, protocol: str) -> None:
        super().__init__(daemon=True)
        group = {"group.id": f"librdkafka-{protocol}", "group.protocol": protocol, "auto.commit.interval.ms": 500}
        self.consumer = Consumer({"bootstrap.servers": bootstrap, "auto.offset.reset": "earliest", "log_level": 0, **group})
        self.received: list[str] = []
        self.closing = threading.Event()
        self.start()

    def run(self) -> None:
        self.consumer.subscribe([TOPIC])
        while not self.closing.is_set():
            self.received += [message.value().decode() for message in self.consumer.consume(500, 0.1) if not message.error()]
        self.consumer.close()

    def values(self) -> list[str]:
        return list(self.received)

    def close(self) -> None:
        self.closing.set()
        self.join(SECONDS)


class Scenario:
    def __init__(self, zone: Zone) -> None:
        self.zone, self.written = zone, 0
        self.admin = AdminClient({"bootstrap.servers": zone.bootstrap, "log_level": 0})
        self.admin.create_topics([NewTopic(TOPIC, PARTITIONS, zone.NODES)])[TOPIC].result(SECONDS)
        self.producer = Producer({"bootstrap.servers": zone.bootstrap, "enable.idempotence": True, "log_level": 0})
        self.readers = {
            f"{kind.__name__} ({protocol})": kind(zone.bootstrap, protocol)
            for kind in (JavaReader, LibrdkafkaReader) for protocol in ("classic", "consumer")
        }

    def write_and_read(self) -> None:
        """Writes more records, and waits until each consumer has all of them."""
        for number in range(self.written, self.written + RECORDS):
            self.producer.produce(TOPIC, f"{number}{PADDING}", partition=number % PARTITIONS)
        equal(self.producer.flush(SECONDS), 0, "unacknowledged records")
        self.written += RECORDS
        for name, reader in self.readers.items():
            wait_for(f"{name} to read {self.written} records", lambda: len(set(reader.values())) == self.written, SECONDS)

    def share_of_the_zones_broker(self) -> float:
        """The part of the replies that the gateway in broker 0 sends."""
        before = self.zone.reply_bytes()
        self.write_and_read()
        _free_standing, own, *others = sent = [after - earlier for after, earlier in zip(self.zone.reply_bytes(), before)]
        equal(others, [0, 0], "bytes from the gateways in other racks")
        return own / sum(sent)

    def expect_direct_reads(self) -> None:
        # A connection that was redirected just before must wait a minute for its next redirect.
        deadline = time.monotonic() + 2 * SECONDS
        while (share := self.share_of_the_zones_broker()) < 0.95:
            expect(time.monotonic() < deadline, f"the zone's broker sends only {share:.0%} of the replies")
            time.sleep(5)

    def outage(self, stop: Callable[[], object]) -> None:
        stop()
        self.write_and_read()
        self.zone.brokers[0].spawn()
        self.zone.wait_ready()
        self.expect_direct_reads()

    def consumers_are_redirected(self) -> None:
        self.expect_direct_reads()

    def rack_aware_producers_write_to_their_zone(self) -> None:
        """Records without a key go to the partitions whose leader is in `client.rack` (KIP-1123)."""
        for rack in range(self.zone.NODES):
            topic = f"keyless-{rack}"
            replicas = [[(partition + n) % self.zone.NODES for n in range(self.zone.NODES)] for partition in range(PARTITIONS)]
            self.admin.create_topics([NewTopic(topic, PARTITIONS, replica_assignment=replicas)])[topic].result(SECONDS)
            java.run(
                "org.apache.kafka.tools.ProducerPerformance", "--bootstrap-server", self.zone.bootstrap, "--topic", topic,
                "--num-records", RECORDS, "--record-size", len(PADDING), "--throughput", -1,
                "--command-property", "partitioner.rack.aware=true", f"client.rack=rack-{rack}", seconds=SECONDS,
            )
            local = {TopicPartition(topic, partition): OffsetSpec.latest() for partition in range(rack, PARTITIONS, self.zone.NODES)}
            written = sum(end.result(SECONDS).offset for end in self.admin.list_offsets(local).values())
            equal(written, RECORDS, f"records in the partitions that rack-{rack} leads")

    def a_stopped_follower(self) -> None:
        self.outage(self.zone.brokers[0].stop)

    def a_killed_follower(self) -> None:
        self.outage(self.zone.brokers[0].kill)

    def each_record_is_read_once_and_in_order(self) -> None:
        for name, reader in self.readers.items():
            numbers = [int(value.rstrip(".")) for value in reader.values()]
            by_partition = sorted(numbers, key=lambda number: number % PARTITIONS)
            equal(by_partition, sorted(range(self.written), key=lambda number: number % PARTITIONS), name)

    def no_log_shows_a_bug(self) -> None:
        equal(processes.faults(process.log for process in self.zone.processes()), [], "log lines")

    def run(self, results: Results) -> None:
        steps = [self.consumers_are_redirected, self.rack_aware_producers_write_to_their_zone, self.a_stopped_follower,
                 self.a_killed_follower, self.each_record_is_read_once_and_in_order, self.no_log_shows_a_bug]
        try:
            run_in_order(results, steps)
        finally:
            for reader in self.readers.values():
                reader.close()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--form", choices=list(servers.FORMS), help="has no effect, because zones need several brokers")
    parser.add_argument("--dir", help="directory for the servers' data, which is kept")
    args = parser.parse_args()
    directory, results = pathlib.Path(args.dir or tempfile.mkdtemp(prefix="strom-zones-")), Results()
    zone = Zone(os.environ.get("STROM_BIN") or servers.find_binary(True), directory)
    try:
        zone.start()
        Scenario(zone).run(results)
    finally:
        for process in zone.processes():
            process.stop()
    if not args.dir and not results.counts["FAIL"]:
        shutil.rmtree(directory, ignore_errors=True)
    results.exit()


if __name__ == "__main__":
    main()
