"""Starts the binary under test with data directories of a released version (../released). All data must be readable. New
records must follow the old ones, and both must be readable after a restart.

  released.py --form standalone|cluster|cluster3 [--dir DIR]
"""

import argparse
import os
import pathlib
import shutil
import tarfile
import tempfile
import time

from checks import equal, expect, wait_for
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType

from harness import processes, servers, wire
from harness.results import Results

ARCHIVES = pathlib.Path(__file__).resolve().parents[1] / "released"
ARCHIVE_NAMES = {
    "standalone": ["standalone-stopped", "standalone-killed"],
    "cluster": ["cluster-killed"],
    "cluster3": ["cluster-killed"],
}
SECONDS = 30
ORDERS, COMPACTED, EMPTY, GROUP = "upgrade.orders", "upgrade.kv", "upgrade.empty", "upgrade-group"
CODECS = {0: "none", 1: "gzip", 2: "snappy", 3: "lz4", 4: "zstd"}


def orders(partition):
    """Returns (key, value, timestamp, headers) for each record in a partition of ORDERS."""
    return [
        (b"k-%d" % (n % 97), b"order %d " % n + b"x" * (n % 211), 1_760_000_000_000 + n * 1000, [("n", b"%d" % n), ("n", b"again")])
        for n in range(partition, 3000, 3)
    ]


def latest_values():
    """Returns the last value of each key of COMPACTED, without deleted keys."""
    values = {b"key-%d" % (n % 40): b"value %d" % n if n % 41 else None for n in range(400)}
    return {key: value for key, value in values.items() if value is not None}


def end_offset(consumer, place):
    """A node that has just started may not lead the partition or know its high watermark yet. librdkafka does not retry here."""

    def watermarks():
        try:
            return consumer.get_watermark_offsets(place, timeout=SECONDS)
        except KafkaException as error:
            if error.args[0].code() not in (KafkaError.NOT_LEADER_FOR_PARTITION, KafkaError.OFFSET_NOT_AVAILABLE):
                raise
            return None

    return wait_for(f"the leader of {place.topic}-{place.partition}", watermarks, SECONDS)[1]


class ReleasedData:
    """A server with data of a released version, and the checks that run after each start."""

    def __init__(self, server, added):
        self.server = server
        self.admin = AdminClient({"bootstrap.servers": server.bootstrap})
        self.added = added

    def read(self, topic, partitions):
        """Returns {partition: all of its messages}."""
        consumer = Consumer({
            "bootstrap.servers": self.server.bootstrap, "group.id": "released-check", "enable.auto.commit": False, "check.crcs": True,
        })
        places = [TopicPartition(topic, p, 0) for p in range(partitions)]
        ends = {p.partition: end_offset(consumer, p) for p in places}
        consumer.assign(places)
        found, deadline = {p: [] for p in ends}, time.monotonic() + SECONDS
        while any(ends[p] > (found[p][-1].offset() + 1 if found[p] else 0) for p in ends):
            expect(time.monotonic() < deadline, f"{topic} was not read up to its end offsets {ends} within {SECONDS} s")
            for message in consumer.consume(1000, 0.1):
                expect(message.error() is None, f"reading {topic}: {message.error()}")
                found[message.partition()].append(message)
        consumer.close()
        return found

    def has_records_with_keys_headers_and_timestamps(self):
        for partition, messages in self.read(ORDERS, 3).items():
            wanted = orders(partition)
            equal([m.offset() for m in messages], list(range(len(messages))), f"the offsets of partition {partition}")
            got = [(m.key(), m.value(), m.timestamp()[1], m.headers()) for m in messages]
            equal(got[: len(wanted)], wanted, f"partition {partition}")
            added = [value for _, value, _, _ in got[len(wanted) :]]
            equal(added, [b"added %d" % n for n in range(self.added)], f"new records in partition {partition}")

    def has_batches_with_every_codec(self):
        with wire.Connection(self.server.bootstrap, SECONDS) as connection:
            body = wire.fetch_body(ORDERS, [(0, 0)], partition_max_bytes=8 << 20)
            _, _, parts = wire.decode_fetch(connection.request(wire.FETCH, 7, body))
        records, at, found = parts[0][4], 0, set()
        while at < len(records):
            found.add(CODECS[records[at + 22] & 7])
            at += 12 + int.from_bytes(records[at + 8 : at + 12], "big")
        equal(found, set(CODECS.values()), "the codecs of the batches")

    def has_the_last_value_of_each_key(self):
        values = {message.key(): message.value() for message in self.read(COMPACTED, 1)[0]}
        equal({k: v for k, v in values.items() if v is not None}, latest_values(), COMPACTED)

    def has_committed_offsets_with_metadata(self):
        def offsets():
            futures = self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(GROUP)])
            try:
                return futures[GROUP].result().topic_partitions
            except KafkaException as error:
                # librdkafka does not retry while the coordinator is loading.
                if not error.args[0].retriable() and error.args[0].name() != "COORDINATOR_LOAD_IN_PROGRESS":
                    raise
                return None

        found = wait_for(f"the coordinator of {GROUP}", offsets, SECONDS)
        found = sorted((p.topic, p.partition, p.offset, p.metadata) for p in found)
        equal(found, [(ORDERS, p, 100 + p, f"at {p}") for p in range(3)], f"the offsets of {GROUP}")

    def has_altered_configs(self):
        for topic, key, value in (
            (EMPTY, "segment.bytes", "2097152"),
            (EMPTY, "retention.ms", "-1"),
            (EMPTY, "max.message.bytes", "3000000"),  # from the default for all brokers
            (ORDERS, "max.message.bytes", "2000000"),
            (COMPACTED, "cleanup.policy", "compact"),
        ):
            futures = self.admin.describe_configs([ConfigResource(ResourceType.TOPIC, topic)], request_timeout=SECONDS)
            (found,) = futures.values()
            equal(found.result()[key].value, value, f"{key} of {topic}")
        equal(len(self.admin.list_topics(EMPTY, timeout=SECONDS).topics[EMPTY].partitions), 5, f"partitions of {EMPTY}")

    def accepts_new_records(self):
        producer = Producer({"bootstrap.servers": self.server.bootstrap, "enable.idempotence": True, "message.timeout.ms": SECONDS * 1000})
        reports = []
        for partition in range(3):
            producer.produce(ORDERS, b"added %d" % self.added, partition=partition, on_delivery=lambda e, m: reports.append((e, m.offset())))
        producer.flush(SECONDS)
        equal(reports, [(None, 1000 + self.added)] * 3, "errors and offsets of the new records")


CHECKS = [
    ReleasedData.has_records_with_keys_headers_and_timestamps,
    ReleasedData.has_batches_with_every_codec,
    ReleasedData.has_the_last_value_of_each_key,
    ReleasedData.has_committed_offsets_with_metadata,
    ReleasedData.has_altered_configs,
    ReleasedData.accepts_new_records,
]


def open_server(form, archive, directory):
    """Creates a server with the data of the archive, without starting it."""
    with tarfile.open(ARCHIVES / f"{archive}.tar.xz") as tar:
        tar.extractall(directory)
        top = pathlib.Path(directory) / tar.getnames()[0]
    binary = os.environ.get("STROM_BIN") or servers.find_binary(True)
    if form != "standalone":
        # The archive has the data of 3 controllers and 3 brokers. Gateways have none.
        return servers.Cluster(binary, str(top), 3, 3, 2 if form == "cluster3" else 1)
    standalone = pathlib.Path(directory) / "standalone"
    standalone.mkdir()
    top.rename(standalone / "data")
    return servers.Standalone(binary, str(standalone))


def check_archive(form, archive, directory, results):
    server = open_server(form, archive, directory)
    try:
        for added, start in enumerate(("first", "second")):
            server.start()
            stored = ReleasedData(server, added)
            wait_for("the leaders", lambda: all(
                p.leader >= 0 for t in stored.admin.list_topics(timeout=SECONDS).topics.values() for p in t.partitions.values()))
            for check in CHECKS:
                began, name = time.monotonic(), f"{archive}: {start} start: {check.__name__}"
                try:
                    check(stored)
                    results.add("ok", name, time.monotonic() - began)
                except Exception as error:  # noqa: BLE001 the remaining checks may show the cause
                    results.add("FAIL", name, time.monotonic() - began, f"{type(error).__name__}: {error}")
            server.stop()
        found = processes.faults(server.logs())
        results.add("FAIL" if found else "ok", f"{archive}: logs without signs of a bug", 0, found[0] if found else "")
    except RuntimeError as error:
        results.add("FAIL", f"{archive}: start and stop", 0, str(error))
    finally:
        for name in set(server.names()) - set(server.dead()):
            server.kill(name)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--form", choices=ARCHIVE_NAMES, required=True)
    parser.add_argument("--dir", help="directory for the unpacked data, which is kept")
    args = parser.parse_args()
    directory, results = args.dir or tempfile.mkdtemp(prefix="strom-released-"), Results()
    for archive in ARCHIVE_NAMES[args.form]:
        unpacked = pathlib.Path(directory) / archive
        unpacked.mkdir(parents=True)
        check_archive(args.form, archive, str(unpacked), results)
    if not args.dir and not results.counts["FAIL"]:
        shutil.rmtree(directory, ignore_errors=True)
    results.exit()


if __name__ == "__main__":
    main()
