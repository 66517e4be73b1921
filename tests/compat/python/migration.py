"""What the suites of mirrors share: a Kafka server and a Strom cluster, their clients, and steps that run in order."""

import argparse
import collections
import contextlib
import itertools
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
import traceback

from checks import end, equal, expect, wait_for
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from harness import processes, servers
from harness.results import Results

SECONDS = 120
COMMAND_SECONDS = 150
MIRROR = "old"
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
COMPACTION = {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": "86400000"}
STATE_AFTER = {"promote": "PROMOTED", "revert": "MIRRORING"}
# A part of the error with which `promote` refuses to run.
DIRECT_WRITES = "in the last minute"

Record = collections.namedtuple("Record", "offset key value timestamp headers")


def numbered(text, count):
    return [f"{text} {n}".encode() for n in range(count)]


def create_topics(bootstrap, topics):
    """`topics` maps names to the number of partitions and the settings."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    new = [NewTopic(name, partitions, 1, config=config) for name, (partitions, config) in topics.items()]
    for created in admin.create_topics(new).values():
        created.result(SECONDS)


def delete_topics(server, topics):
    admin = AdminClient({"bootstrap.servers": server.bootstrap})
    for deleted in admin.delete_topics(topics).values():
        deleted.result(SECONDS)


def send(bootstrap, topic, values, partition=0, key=None, **settings):
    producer, errors = Producer({"bootstrap.servers": bootstrap, **settings}), []
    for value in values:
        producer.produce(
            topic, value, key and key(value), partition, headers=[("h", b"1"), ("h", None)],
            on_delivery=lambda error, _: errors.append(error) if error else None,
        )
        producer.poll(0)
    left = producer.flush(SECONDS)
    expect(not left and not errors, f"writing to {topic} failed: {left} left, {errors[:2]}")


def open_transaction(bootstrap, transactional_id, topic, values):
    """Returns a producer that has begun a transaction. Its records may not be written yet."""
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": transactional_id, "transaction.timeout.ms": 120000})
    producer.init_transactions(SECONDS)
    producer.begin_transaction()
    for value in values:
        producer.produce(topic, value, b"key", 0, headers=[("transaction", transactional_id)])
    return producer


def transaction(bootstrap, topic, values, commits):
    producer = open_transaction(bootstrap, "t", topic, values)
    equal(producer.flush(SECONDS), 0, "records of a transaction that are not written")
    producer.commit_transaction(SECONDS) if commits else producer.abort_transaction(SECONDS)


def read(bootstrap, places, isolation="read_committed"):
    """Reads each (topic, partition) to its end. Returns its offsets, keys, values, timestamps and headers."""
    consumer = Consumer({
        "bootstrap.servers": bootstrap, "group.id": "checks", "enable.auto.commit": False, "enable.partition.eof": True,
        "isolation.level": isolation, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 50,
    })
    consumer.assign([TopicPartition(*place, OFFSET_BEGINNING) for place in places])
    found, unfinished, deadline = {place: [] for place in places}, set(places), time.monotonic() + SECONDS
    try:
        while unfinished:
            expect(time.monotonic() < deadline, f"not read to the end at {bootstrap}: {sorted(unfinished)}")
            for one in consumer.consume(1000, 0.05):
                place = (one.topic(), one.partition())
                if one.error():
                    expect(one.error().code() == KafkaError._PARTITION_EOF, f"reading {place}: {one.error()}")
                    unfinished.discard(place)
                else:
                    found[place].append(Record(one.offset(), one.key(), one.value(), one.timestamp(), one.headers()))
    finally:
        consumer.close()
    return found


def messages(bootstrap, topic, partition=0, **more):
    return read(bootstrap, [(topic, partition)], **more)[topic, partition]


def values_of(records):
    return [record.value for record in records]


def _offset(server, topic, which):
    admin = AdminClient({"bootstrap.servers": server.bootstrap})
    [found] = admin.list_offsets({TopicPartition(topic, 0): which}).values()
    return found.result(SECONDS).offset


def start_offset(server, topic):
    return _offset(server, topic, OffsetSpec.earliest())


def end_offset(server, topic):
    return _offset(server, topic, OffsetSpec.latest())


def delete_records(server, topic, before):
    admin = AdminClient({"bootstrap.servers": server.bootstrap})
    [deleted] = admin.delete_records([TopicPartition(topic, 0, before)]).values()
    equal(deleted.result(SECONDS).low_watermark, before, "the low watermark")


def expect_same(here, there, what, origin="the source has"):
    """Compares the records of Strom with those of the source or another origin, and names the first difference."""
    for ours, theirs in itertools.zip_longest(here, there):
        expect(ours == theirs, f"{what} differs: Strom has {ours}, {origin} {theirs}")


def eventually(check):
    """Repeats a check until it passes. After the deadline, it fails with its last error."""
    deadline = time.monotonic() + SECONDS
    while True:
        try:
            return check()
        except AssertionError:
            if time.monotonic() > deadline:
                raise
        time.sleep(0.2)


def independent(step):
    """Marks a step that later steps do not need. They run even if it fails, and --only can leave it out."""
    step.is_independent = True
    return step


class Migration:
    """A Kafka server, and a Strom cluster that can connect to it. Subclasses list their STEPS."""

    STEPS = ()
    # Distinguishes the steps of several migrations in one suite.
    prefix = ""

    def __init__(self, binary, form, directory, source):
        self.binary, self.directory, self.source = binary, directory, source
        self.target = servers.FORMS[form](binary, directory / "strom")
        connections = directory / "mirrors"
        connections.mkdir(parents=True, exist_ok=True)
        self.connection = connections / f"{MIRROR}.properties"
        self.connection.write_text(source.client_properties())
        self.target.settings = [f"strom.mirror.config.dir={connections}"]

    def command(self, *arguments, server=None):
        return [self.binary, *map(str, arguments), "-b", (server or self.target).bootstrap]

    def attempt(self, *arguments, server=None):
        """Runs a strom command, which may fail."""
        command = self.command(*arguments, server=server)
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_SECONDS, check=False)

    def strom(self, *arguments, good=True, server=None):
        done = self.attempt(*arguments, server=server)
        expect((done.returncode == 0) == good, f"{' '.join(done.args)} exited with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout if good else done.stdout + done.stderr

    def described(self):
        mirrors = json.loads(self.strom("mirror", "describe", MIRROR, "--partitions", "-o", "json"))
        return mirrors[0], {topic["topic"]: topic for topic in mirrors[0]["topics"]}

    def wait_for_topics(self, topics, **wanted):
        """Waits until the descriptions of these topics have the wanted fields."""
        deadline = time.monotonic() + SECONDS
        while True:
            mirror, found = self.described()
            late = [name for name in topics if not wanted.items() <= found.get(name, {}).items()]
            if not late:
                return
            details = [one for one in mirror["partitions"] if one["topic"] == late[0]]
            expect(time.monotonic() < deadline, f"{late[0]} is not {wanted}: {found.get(late[0])}, {details}, {mirror['problems']}")
            time.sleep(0.2)

    def switch(self, verb, topics, *options):
        """Runs `promote` or `revert`, which waits until it is done."""
        self.strom("mirror", verb, MIRROR, "--topics", ",".join(topics), "--yes", "--wait", "2m", *options)
        self.wait_for_topics(topics, state=STATE_AFTER[verb])

    def promote_after_direct_writes(self, *choice):
        """Repeats `promote` for as long as it refuses because of the producers that wrote to the source."""

        def is_promoted():
            done = self.attempt("mirror", "promote", MIRROR, *choice, "--yes", "--wait", "2m", "--source-config", self.connection)
            if done.returncode:
                expect(DIRECT_WRITES in done.stderr, f"promote failed: {done.stderr}")
                time.sleep(1)
            return done.returncode == 0

        wait_for("a minute without direct writes", is_promoted, 60 + SECONDS)

    def check(self, *options):
        self.strom("mirror", "check", MIRROR, "--source-config", self.connection, "--full", *options)

    def same_records(self, places):
        """Checks that consumers read the same from both clusters, and returns it. Producers must have stopped."""
        here, there = (read(server.bootstrap, places) for server in (self.target, self.source))
        for place in places:
            expect_same(here[place], there[place], place)
        return here

    def offsets(self, server, group):
        """Returns the committed offsets of a group, or the start offsets of a share group."""
        done = self.attempt("group", "describe", group, "-o", "json", server=server)
        partitions = [] if done.returncode else json.loads(done.stdout)[0]["partitions"]
        return {(one["topic"], one["partition"]): one["committed_offset"] for one in partitions if one["committed_offset"]}

    def close(self):
        self.source.kill()
        self.target.stop()

    def run(self, results, only):
        for step in self.STEPS:
            is_independent = hasattr(step, "is_independent")
            if is_independent and not step.__name__.startswith(only):
                continue
            name, started = self.prefix + step.__name__, time.monotonic()
            print(f"{time.strftime('%H:%M:%S')} {name}", file=sys.stderr, flush=True)
            try:
                step(self)
                results.add("ok", name, time.monotonic() - started)
            except Exception as error:  # noqa: BLE001
                traceback.print_exc()
                results.add("FAIL", name, time.monotonic() - started, f"{type(error).__name__}: {error}")
                if not is_independent:
                    break
        found = processes.faults(log for log in self.target.logs() if log.exists())
        if found:
            results.add("FAIL", f"{self.prefix}server_log", 0, found[0])


def main(description, *migrations):
    """Runs a suite. Each of `migrations` creates a Migration from the binary, the form and a directory. --only can
    leave out those that have a `name`."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--form", choices=list(servers.FORMS), required=True)
    parser.add_argument("--dir", help="directory for the servers' data, which is kept")
    parser.add_argument("--only", default="", help="comma-separated names, or prefixes of names, of the scenarios or independent steps to run")
    args = parser.parse_args()
    directory, results = pathlib.Path(args.dir or tempfile.mkdtemp(prefix="strom-mirror-")), Results()
    binary = os.environ.get("STROM_BIN") or servers.find_binary(True)
    only = tuple(args.only.split(","))
    for number, create in enumerate(migrations):
        if hasattr(create, "name") and not create.name.startswith(only):
            continue
        with contextlib.closing(create(binary, args.form, directory / str(number))) as migration:
            migration.run(results, only)
    if not args.dir and not results.counts["FAIL"]:
        shutil.rmtree(directory, ignore_errors=True)
    end(results)
