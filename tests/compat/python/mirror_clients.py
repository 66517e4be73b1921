"""Producers and consumer groups that run during a migration. They record a history for the checker of tests/chaos."""

import collections
import subprocess
import threading
import time
import types

import java
from chaos.checker import check
from chaos.history import History
from chaos.java_load import ProducerProcess
from chaos.load import Load
from checks import equal, expect, wait_for
from confluent_kafka import ConsumerGroupTopicPartitions
from confluent_kafka.admin import AdminClient
from member import Member
from migration import SECONDS

from harness.tools import COMPAT


def _poll(partition, offset, value):
    """Returns the operations of an event for one record. Producers pad their values after the last colon."""
    return [["poll", {partition: [[offset, value.rsplit(":", 1)[0]]]}]]


class LibrdkafkaReader(Member):
    def __init__(self, clients, bootstrap, group, protocol, topics):
        self.history, self.group = clients.history, group
        assigned = lambda *_: self.history.add(group, "ok", "assign", [])  # noqa: E731
        super().__init__(bootstrap, group, topics, assigned, group_protocol=protocol, enable_auto_commit=True, auto_commit_interval_ms=500)

    def _received(self, message):
        self.history.add(self.group, "ok", "poll", _poll(f"{message.topic()}-{message.partition()}", message.offset(), message.value().decode()))

    def leave(self):
        super().leave()
        equal([error for error in self.errors if error.fatal()], [], f"fatal errors of {self.group}")

    def kill(self):
        self.polling = False


class JavaReader:
    def __init__(self, clients, bootstrap, group, protocol, topics):
        self.history, self.group = clients.history, group
        with open(clients.logs / f"{group}.log", "a") as log:
            command = java.command("compat.GroupReader", bootstrap, group, protocol, *topics)
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        self.thread = threading.Thread(target=self._follow, daemon=True)
        self.thread.start()

    def _follow(self):
        for line in self.process.stdout:
            kind, *rest = line.split()
            self.history.add(self.group, "ok", kind, _poll(rest[0], int(rest[1]), rest[2]) if rest else [])

    def leave(self):
        if self.process.poll() is None:
            print(file=self.process.stdin, flush=True)
        equal(self.process.wait(SECONDS), 0, f"the exit code of {self.group}")
        self.thread.join()

    def kill(self):
        self.process.kill()


class Clients:
    """Idempotent producers, and groups with one member each.

    `topics` maps names to the number of partitions. `groups` maps names to the reader's class, the group protocol and
    the topics. librdkafka writes to all topics. With `all_libraries`, Java and franz-go write to the first one, too.
    """

    def __init__(self, directory, topics, groups, rate, all_libraries=False):
        self.topics, self.groups, self.rate, self.all_libraries = topics, groups, rate, all_libraries
        self.places = [(topic, partition) for topic, count in topics.items() for partition in range(count)]
        self.directory, self.logs = directory, directory / "logs"
        self.logs.mkdir(parents=True)
        self.history, self.starts = History(), 0
        self.loads, self.processes, self.readers = [], [], []

    def start_producers(self, server):
        self.starts += 1
        cluster = types.SimpleNamespace(bootstrap=server.bootstrap, login={}, dir=self.directory)
        for topic, partitions in self.topics.items():
            load = Load(cluster, self.history, topic, f"{topic}.{self.starts}", 1, self.rate, consumers=0, partitions=partitions)
            self.loads.append(load.start())
        if self.all_libraries:
            commands = {"java": java.command("IdempotentLoad"), "franz-go": [COMPAT / "go" / "target" / "compat", "load"]}
            for proc, command in commands.items():
                self.processes.append(ProducerProcess(self.loads[0], proc, command, self.rate))
        self.wait_for_producers()

    def stop_producers(self):
        """Checks that all records are acknowledged."""
        loads, processes, self.loads, self.processes = self.loads, self.processes, [], []
        for load in loads:
            load.stopping.set()
        for producer in processes + loads:
            producer.finish()
        errors = [error for load in loads for error in load.fatal + load.delivery_errors]
        expect(not errors, f"producers have {len(errors)} errors, such as {errors[:3]}")

    def start_readers(self, server):
        """Starts a member of each group. Members that run elsewhere continue."""
        self.readers += [reader(self, server.bootstrap, group, *more) for group, (reader, *more) in self.groups.items()]

    def stop_readers(self):
        """Stops the oldest member of each group."""
        for _ in self.groups:
            self.readers[0].leave()
            del self.readers[0]

    def close(self):
        for load in self.loads:
            load.stopping.set()
        for producer in self.processes:
            producer.process.kill()
        for reader in self.readers:
            reader.kill()
        self.history.write(self.directory / "history.jsonl")

    def mark(self):
        """Returns the current position in the history."""
        return len(self.history.events)

    def _progress(self, since):
        """Yields the client, the partition, the value and the time of each record that was acknowledged or read."""
        for event in self.history.events[since:]:
            if (event["f"], event["type"]) == ("send", "ok"):
                _, partition, value, _ = event["ops"][0]
                yield _producer_name(event["proc"]), partition, value, event["t_ns"]
            elif event["f"] == "poll":
                [(partition, [(_, value)])] = event["ops"][0][1].items()
                yield event["proc"], partition, value, event["t_ns"]

    def _partitions(self, topics):
        return [f"{topic}-{partition}" for topic, partition in self.places if topic in topics]

    def _wait_for_new_records(self, wanted):
        """Waits until each (client, partition) has a record that was sent after this call."""
        since, deadline = self.mark(), time.monotonic() + SECONDS
        while wanted:
            expect(time.monotonic() < deadline, f"no progress for {SECONDS} s: {sorted(wanted)[:12]}")
            time.sleep(0.2)
            new = {event["ops"][0][2] for event in self.history.events[since:] if event["type"] == "invoke"}
            wanted -= {(client, partition) for client, partition, value, _ in self._progress(since) if value in new}

    def wait_for_producers(self):
        wanted = {(_producer_name("p0"), partition) for partition in self._partitions(self.topics)}
        wanted |= {(_producer_name(one.proc), partition) for one in self.processes for partition in self._partitions([one.load.topic])}
        self._wait_for_new_records(wanted)

    def wait_for_readers(self):
        self._wait_for_new_records({(group, one) for group, (*_, topics) in self.groups.items() for one in self._partitions(topics)})

    def wait_for_all(self):
        self.wait_for_producers()
        self.wait_for_readers()

    def longest_pauses(self, since):
        """Returns for each client the longest time between two records of a partition, in seconds."""
        start, last, longest = self.history.events[since]["t_ns"], {}, collections.defaultdict(float)
        for client, partition, _, now in self._progress(since):
            longest[client] = max(longest[client], (now - last.get((client, partition), start)) / 1e9)
            last[client, partition] = now
        return dict(sorted(longest.items()))

    def _reads(self, since=0):
        """Returns how often each group has read each value."""
        return collections.Counter((client, value) for client, _, value, _ in self._progress(since) if client in self.groups)

    def wait_until_committed(self, server):
        """Waits until the server has the positions of all groups, whose members must have stopped."""
        positions = collections.defaultdict(dict)
        for event in self.history.events:
            if event["f"] == "poll":
                positions[event["proc"]] |= {partition: pairs[-1][0] + 1 for partition, pairs in event["ops"][0][1].items()}
        admin = AdminClient({"bootstrap.servers": server.bootstrap})

        def committed(group):
            found = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result(SECONDS)
            return {f"{one.topic}-{one.partition}": one.offset for one in found.topic_partitions}

        for group, wanted in positions.items():
            wait_for(f"the offsets of {group} at {server.bootstrap}: {wanted}", lambda: committed(group) == wanted, SECONDS)

    def expect_no_repeated_reads(self):
        repeated = [read for read, count in self._reads().items() if count > 1]
        expect(not repeated, f"{len(repeated)} records were read twice by a group, such as {repeated[:3]}")

    def verify(self, records):
        """Checks the history against the final `records` of all partitions. Returns the number of records."""
        final = History()
        for (topic, partition), found in records.items():
            for record in found:
                final.add("final", "ok", "poll", _poll(f"{topic}-{partition}", record.offset, record.value.decode()))
        stored = {value: (key, offset) for event in final.events for key, [(offset, value)] in event["ops"][0][1].items()}
        wanted = set()
        for group, (*_, topics) in self.groups.items():
            partitions = self._partitions(topics)
            wanted |= {(group, value) for value, (partition, _) in stored.items() if partition in partitions}
        deadline = time.monotonic() + SECONDS
        while unread := wanted - self._reads().keys():
            expect(time.monotonic() < deadline, f"groups have not read {len(unread)} records, such as {sorted(unread)[:3]}")
            time.sleep(0.5)
        report = check(self.history.events + final.events)
        expect(not report["anomalies"], f"the checker found {report['counts']}: {report['anomalies']}")
        acknowledged = [event["ops"][0] for event in self.history.events if (event["f"], event["type"]) == ("send", "ok")]
        misplaced = [(value, offset, stored[value]) for _, key, value, offset in acknowledged if (key, offset) != stored[value]]
        expect(not misplaced, f"{len(misplaced)} records were acknowledged with another offset, such as {misplaced[:3]}")
        equal(report["read"], report["acked"], "the number of stored records")
        return report["read"]


def _producer_name(proc):
    return f"{'librdkafka' if proc == 'p0' else proc} producer"
