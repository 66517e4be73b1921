"""Tests Kafka Streams with exactly_once_v2 and both group protocols. Two instances of a program count and join words, and are
killed and restarted."""

import random
import re
import shutil
import signal
import tempfile
import threading
import time
from collections import Counter

import java
from checks import check, equal, expect, main, wait_for
from target import Target

WORDS = [f"word{n}" for n in range(30)]
KINDS = {word: f"kind{n % 4}" for n, word in enumerate(WORDS) if n % 5}
PARTITIONS = 4
KILLS_MAX = 3


class LineWriter(threading.Thread):
    """Writes lines of words until end() is called, and counts the words."""

    def __init__(self, target, topic):
        super().__init__(daemon=True)
        self.target, self.topic = target, topic
        self.counts = Counter()
        self.ending = threading.Event()
        self.start()

    def run(self):
        # Otherwise a retry after the restart of a gateway could write lines twice.
        random_words, producer = random.Random(1), self.target.producer(enable_idempotence=True)
        while not self.ending.wait(0.05):
            lines = [random_words.choices(WORDS, k=5) for _ in range(5)]
            records = [{"value": " ".join(line), "partition": n % PARTITIONS} for n, line in enumerate(lines)]
            self.target.send_ok(self.topic, records, producer)
            self.counts.update(sum(lines, []))

    def end(self):
        self.ending.set()
        self.join(30)
        expect(not self.is_alive(), "the writer did not stop within 30 s")


class Instance(java.Program):
    def __init__(self, target, application, protocol="classic", instance_id=None):
        self.folder = tempfile.mkdtemp(prefix="strom-streams-")
        static = [instance_id] if instance_id else []
        super().__init__("compat.WordCount", target.bootstrap, application, self.folder, protocol, *static)

    def running(self):
        states = [line for line in self.lines if line.startswith("state")]
        expect("state ERROR" not in states, "an instance is in the state ERROR")
        return states[-1:] == ["state RUNNING"]

    def restored(self):
        return sum(int(line.split()[2]) for line in self.lines if line.startswith("restored"))

    def restart(self, keep_state=True, protocol=None):
        """Restarts the instance with its local state, or without it, as on a new machine."""
        if protocol:
            self.command[-1] = protocol
        if not keep_state:
            shutil.rmtree(self.folder)
        del self.lines[:]
        self.start()

    def close(self):
        self.kill()
        shutil.rmtree(self.folder, ignore_errors=True)


def counted(target, topic):
    """Returns the last count of each key. The counts of a key must be 1, 2, 3 and so on, without repetition."""
    last = Counter()
    for message in target.read_to_end(topic, PARTITIONS):
        key = message.key().decode()
        equal(int(message.value()), last[key] + 1, f"the count of {key} after {last[key]}")
        last[key] += 1
    return last


def delete_internal_topics_at_end(target):
    """Adds the internal topics of Kafka Streams to the topics that are deleted after the check."""
    target.topics = [name for name in target.admin.list_topics(timeout=20).topics if name.startswith(target.prefix)]


class WordCounts:
    """Counts words with several instances, and checks that each word was counted once."""

    def __init__(self, target, protocol="classic", instances=2, static=False):
        self.target = target
        lines, kinds, self.words_out, self.kinds_out = (
            target.topic(name, PARTITIONS) for name in ("lines", "kinds", "word-counts", "kind-counts")
        )
        known = [{"key": word, "value": kind} for word, kind in KINDS.items()]
        target.send_ok(kinds, known, partitioner="murmur2_random")
        self.writer = LineWriter(target, lines)
        self.instances = [Instance(target, target.prefix, protocol, f"instance-{n}" if static else None) for n in range(instances)]
        target.closers.extend(instance.close for instance in self.instances)
        target.closers.append(lambda: delete_internal_topics_at_end(target))
        self.wait_until_running()
        self.progress()

    def wait_until_running(self):
        wait_for("all instances to run", lambda: all(instance.running() for instance in self.instances), 90)

    def progress(self, seconds=60):
        before = self.target.end_offset(self.words_out)
        wait_for("more counts", lambda: self.target.end_offset(self.words_out) > before + 50, seconds)

    def has_aborted(self):
        """Whether a count was written twice, which happens only after an aborted transaction."""
        written = [(one.key(), one.value()) for one in self.target.read_to_end(self.words_out, PARTITIONS, "read_uncommitted")]
        return len(set(written)) < len(written)

    def pause_in_a_transaction(self):
        """Pauses all instances. They continue at once if all their counts are committed."""
        for instance in self.instances:
            instance.process.send_signal(signal.SIGSTOP)
        written = len(self.target.read_to_end(self.words_out, PARTITIONS, "read_uncommitted"))
        if len(self.target.read_to_end(self.words_out, PARTITIONS)) < written:
            return True
        for instance in self.instances:
            instance.process.send_signal(signal.SIGCONT)
        self.progress()
        return False

    def interrupt_a_transaction(self):
        """A kill can happen between two transactions, which proves nothing. Kills the instances in one, unless one was aborted."""
        for _ in range(KILLS_MAX):
            if self.has_aborted():
                return
            wait_for("a pause during a transaction", self.pause_in_a_transaction, 90)
            for instance in self.instances:
                instance.kill()
                instance.restart()
            self.wait_until_running()
            self.progress(120)
        expect(self.has_aborted(), "the kills interrupted no transaction, so the check proves nothing")

    def finish(self):
        self.writer.end()
        wanted = self.writer.counts
        by_kind = Counter()
        for word, count in wanted.items():
            if word in KINDS:
                by_kind[KINDS[word]] += count
        deadline = time.monotonic() + 60
        while (found := (counted(self.target, self.words_out), counted(self.target, self.kinds_out))) != (wanted, by_kind):
            expect(time.monotonic() < deadline, f"counts of words and kinds: {found}, expected {(wanted, by_kind)}")
            time.sleep(1)
        for instance in self.instances:
            instance.stop()


@check(seconds=420)
def word_count_and_join_with_killed_instances(target):
    counts = WordCounts(target)
    first, second = counts.instances
    first.kill()
    counts.progress()
    first.restart(keep_state=False)
    wait_for("the first instance to run again", first.running, 60)
    counts.progress()
    wait_for("the first instance to restore its state from the changelogs", lambda: first.restored() > 0, 60)
    second.kill()
    second.restart()
    counts.progress()
    counts.interrupt_a_transaction()
    counts.finish()


def streams_groups(target, *arguments, **more):
    return java.run(
        "org.apache.kafka.tools.streams.StreamsGroupCommand", "--bootstrap-server", target.bootstrap, *arguments, **more
    )


@check(seconds=420)
def streams_protocol_with_standby_replicas(target):
    """The coordinator assigns the tasks (KIP-1071). It notices after 45 s that an instance was killed."""
    group = target.prefix
    java.run(
        "org.apache.kafka.tools.ConfigCommand", "--bootstrap-server", target.bootstrap, "--alter", "--entity-type", "groups",
        "--entity-name", group, "--add-config", "streams.num.standby.replicas=1",
    )
    counts = WordCounts(target, "streams")
    first, second = counts.instances
    described = streams_groups(target, "--describe", "--group", group, "--members", "--verbose")
    expect("STANDBY" in described.upper(), f"the members have no standby tasks: {described}")
    expect(group in streams_groups(target, "--list"), "the group is not listed")
    first.kill()
    counts.progress(120)
    first.restart(keep_state=False)
    wait_for("the first instance to run again", first.running, 90)
    counts.progress()
    second.stop()
    counts.progress()
    second.restart()
    wait_for("the second instance to run again", second.running, 90)
    counts.progress()
    counts.interrupt_a_transaction()
    counts.finish()


def stable_epoch(target):
    """Returns the epoch of the Streams group, or None while it is not stable."""
    described = streams_groups(target, "--describe", "--group", target.prefix, "--state", "--verbose")
    found = re.search(r"\sStable\s+(\d+)", described)
    return found and found[1]


@check(seconds=420)
def static_members_restart_without_a_rebalance(target):
    counts = WordCounts(target, "streams", static=True)
    first, _ = counts.instances
    epoch = wait_for("the group to be stable", lambda: stable_epoch(target), 90)
    first.stop()
    first.restart()
    wait_for("the first instance to run again", first.running, 90)
    counts.progress()
    equal(wait_for("the group to be stable again", lambda: stable_epoch(target), 90), epoch, "the group's epoch")
    counts.finish()


@check(seconds=240)
def the_topology_is_described(target):
    """Members upload their processors (KIP-1331). Kafka needs group.streams.topology.description.plugin.class for that."""
    counts = WordCounts(target, "streams", instances=1)

    def topology():
        out = streams_groups(target, "--describe", "--group", target.prefix, "--topology", good=None)
        return "Sub-topology" in out and out

    described = wait_for("the topology to be described", topology, 90)
    for part in (f"(topics: [{target.prefix}-lines])", "(stores: [word-counts])", f"(topic: {target.prefix}-kind-counts)"):
        expect(part in described, f"{part} is missing in {described}")
    counts.finish()


def wait_until_empty(target, protocol):
    """Waits until the members of the application have left its group, or their sessions have expired."""
    tool = "streams.StreamsGroupCommand" if protocol == "streams" else "consumer.group.ConsumerGroupCommand"
    command = [f"org.apache.kafka.tools.{tool}", "--bootstrap-server", target.bootstrap, "--list", "--state", "empty"]
    wait_for("the group to be empty", lambda: target.prefix in java.run(*command), 90)


@check(seconds=420)
def change_of_the_group_protocol(target):
    """An application that is stopped can continue with the other protocol."""
    counts = WordCounts(target)
    first, second = counts.instances
    for before, after in (("classic", "streams"), ("streams", "classic")):
        first.kill()
        second.stop()
        wait_until_empty(target, before)
        for instance in counts.instances:
            instance.restart(protocol=after)
        counts.wait_until_running()
        counts.progress()
    counts.finish()


if __name__ == "__main__":
    main(Target, __doc__)
