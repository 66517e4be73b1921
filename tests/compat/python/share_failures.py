"""Kills brokers and consumers while a share group reads. Every record must be processed, and few of them twice.

  share_failures.py --form standalone|cluster|cluster3 [--dir DIR]
"""

import argparse
import itertools
import os
import pathlib
import shutil
import tempfile
import threading
import time
from collections import Counter

import java
from checks import expect, wait_for
from confluent_kafka import Producer
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourceType,
)

from harness import processes, servers
from harness.results import Results

SECONDS = 60
TOPIC, GROUP, PARTITIONS, WORKERS = "jobs", "workers", 6, 3


class Writer(threading.Thread):
    """Writes numbers until end() is called. `written` contains those that were acknowledged."""

    def __init__(self, bootstrap):
        super().__init__(daemon=True)
        self.producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "message.timeout.ms": SECONDS * 1000})
        self.written, self.errors = set(), []
        self.ending = threading.Event()
        self.start()

    def report(self, error, message):
        if error:
            self.errors.append(error)
        else:
            self.written.add(message.value().decode())

    def run(self):
        for number in itertools.count():
            if self.ending.wait(0.002):
                break
            self.producer.produce(TOPIC, str(number), partition=number % PARTITIONS, on_delivery=self.report)
            self.producer.poll(0)
        self.producer.flush(SECONDS)

    def end(self):
        self.ending.set()
        self.join(SECONDS)
        expect(not self.is_alive() and not self.errors, f"the producer failed: {self.errors[:3]}")


def create(bootstrap, replicas):
    """Creates the topic, and lets the group begin at its start."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(TOPIC, PARTITIONS, replicas)])[TOPIC].result(SECONDS)
    earliest = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ResourceType.GROUP, GROUP, incremental_configs=[earliest])
    admin.incremental_alter_configs([resource])[resource].result(SECONDS)


def read_during_failures(server):
    """Returns the number of records that were processed more than once."""
    create(server.bootstrap, min(3, len([name for name in server.names() if name.startswith("broker")]) or 1))
    writer = Writer(server.bootstrap)
    workers = [java.Program("compat.ShareWorker", server.bootstrap, GROUP, TOPIC) for _ in range(WORKERS)]
    processed = lambda: Counter(line for worker in workers for line in list(worker.lines))  # noqa: E731

    def progress():
        before = len(processed())
        wait_for("more records", lambda: len(processed()) > before + 1000, SECONDS)

    try:
        progress()
        for name in [name for name in server.names() if name.startswith(("broker", "standalone"))]:
            server.kill(name)
            if len(server.names()) > 1:
                progress()
            server.start(name)
            progress()
        workers[0].kill()
        progress()
        # The client needs 30 s to close if it has a session with a broker that is missing from its last metadata.
        workers[1].stop(SECONDS)
        progress()
        writer.end()
        wanted = {f"record {value}" for value in writer.written}
        wait_for("all records", lambda: not wanted - processed().keys(), SECONDS)
        return sum(count > 1 for count in processed().values()), len(wanted)
    finally:
        for worker in workers:
            worker.kill()


def check(form, directory, results):
    binary, started = os.environ.get("STROM_BIN") or servers.find_binary(True), time.monotonic()
    # A single broker has no replica that could take over.
    server = servers.Cluster(binary, directory, 1, 3, 1) if form == "cluster" else servers.FORMS[form](binary, directory)
    try:
        server.start()
        repeated, count = read_during_failures(server)
        # Each failure can repeat what the consumers have just received.
        expect(repeated < count / 2, f"{repeated} of {count} records were processed more than once")
        server.stop()
        found = processes.faults(server.logs())
        expect(not found, f"a log line that shows a bug: {found[:1]}")
        results.add("ok", "no_record_is_lost", time.monotonic() - started)
    except Exception as error:  # noqa: BLE001
        results.add("FAIL", "no_record_is_lost", time.monotonic() - started, f"{type(error).__name__}: {error}")
    finally:
        for name in set(server.names()) - set(server.dead()):
            server.kill(name)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--form", choices=list(servers.FORMS), required=True)
    parser.add_argument("--dir", help="directory for the servers' data, which is kept")
    args = parser.parse_args()
    directory, results = args.dir or tempfile.mkdtemp(prefix="strom-share-"), Results()
    pathlib.Path(directory).mkdir(parents=True, exist_ok=True)
    check(args.form, directory, results)
    if not args.dir and not results.counts["FAIL"]:
        shutil.rmtree(directory, ignore_errors=True)
    results.exit()


if __name__ == "__main__":
    main()
