"""A member of a consumer group, which polls in its own thread and records its events.

Run as a program (member.py BOOTSTRAP GROUP TOPIC SETTINGS-AS-JSON), it is a member in its own process, which tests can
stop or kill. It prints one JSON object per line: {"event": "assigned"|"revoked"|"lost", "partitions": [...]}.
"""

import json
import os
import queue
import subprocess
import sys
import threading
import time

from checks import expect, wait_for
from confluent_kafka import Consumer, KafkaException
from target import settings_of

SESSION_MS = 10000


def settings(bootstrap, group, **more):
    base = {
        "bootstrap.servers": bootstrap,
        "group.id": group,
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "topic.metadata.refresh.interval.ms": 1000,
    }
    if more.get("group_protocol") != "consumer":  # with the consumer protocol, the server sets the timeouts
        base |= {"session.timeout.ms": SESSION_MS, "heartbeat.interval.ms": 500}
    return base | settings_of(more)


class Member(threading.Thread):
    """Subscribes when it is created. Other threads can read `owned`, `events`, `messages` and `errors` at any time."""

    def __init__(self, bootstrap, group, topics, report=None, **more):
        super().__init__(daemon=True)
        self.owned = set()
        self.events = []
        self.messages = []
        self.errors = []
        self.polling = True
        self.commit_on_revoke = False
        self._report = report
        self._ending = threading.Event()
        self._calls = queue.Queue()
        self.consumer = Consumer(settings(bootstrap, group, **more))
        self.consumer.subscribe(
            topics, on_assign=self._assigned, on_revoke=self._revoked, on_lost=self._lost
        )
        self.start()

    def _record(self, kind, partitions):
        pairs = {(p.topic, p.partition) for p in partitions}
        self.owned = self.owned | pairs if kind == "assigned" else self.owned - pairs
        self.events.append((kind, pairs))
        if self._report:
            self._report(kind, pairs)

    def _assigned(self, _, partitions):
        self._record("assigned", partitions)

    def _revoked(self, consumer, partitions):
        if self.commit_on_revoke:
            positions = [p for p in consumer.position(partitions) if p.offset >= 0]
            try:
                if positions:
                    consumer.commit(offsets=positions, asynchronous=False)
            except KafkaException as error:
                self.errors.append(error.args[0])
        self._record("revoked", partitions)

    def _lost(self, _, partitions):
        self._record("lost", partitions)

    def run(self):
        while not self._ending.is_set():
            self._run_calls()
            if not self.polling:
                time.sleep(0.05)
                continue
            message = self.consumer.poll(0.1)
            if message is None:
                continue
            if message.error():
                self.errors.append(message.error())
                continue
            self._received(message)
        self.consumer.close()

    def _received(self, message):
        self.messages.append(message)

    def _run_calls(self):
        while not self._calls.empty():
            function, answer = self._calls.get()
            try:
                answer.put((function(self.consumer), None))
            except Exception as error:  # noqa: B902 passed to the caller
                answer.put((None, error))

    def call(self, function, seconds=30):
        """Runs function(consumer) between two polls, because in this client a commit can block forever if another
        thread polls at the same time."""
        answer = queue.Queue()
        self._calls.put((function, answer))
        value, error = answer.get(timeout=seconds)
        if error is not None:
            raise error
        return value

    def commit(self, message):
        return self.call(lambda consumer: consumer.commit(message=message, asynchronous=False))

    def leave(self):
        """Stops polling and closes the consumer. A static member stays in the group."""
        self._ending.set()
        self.join(30)
        expect(not self.is_alive(), "a member did not close within 30 s")

    def lost_partitions(self, since=0):
        """Returns the partitions that were revoked or lost after the first `since` events."""
        gone = set()
        for kind, pairs in self.events[since:]:
            if kind != "assigned":
                gone |= pairs
        return gone


def balanced(members, sizes, seconds=40):
    """Waits until the members own these numbers of partitions, in any order and without overlap."""

    def is_balanced():
        owned = [set(m.owned) for m in members]
        return sorted(map(len, owned)) == sorted(sizes) and len(set().union(*owned)) == sum(sizes)

    try:
        wait_for(f"an assignment of {sizes}", is_balanced, seconds)
    except AssertionError as error:
        owned = [sorted(m.owned) for m in members]
        raise AssertionError(f"{error}; owned: {owned}; errors: {[getattr(m, 'errors', None) for m in members]}") from None


class ProcessMember:
    """A member in its own process."""

    def __init__(self, bootstrap, group, topic, **more):
        command = [sys.executable, __file__, bootstrap, group, topic, json.dumps(more)]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self.owned = set()
        self.events = []
        threading.Thread(target=self._follow, daemon=True).start()

    def _follow(self):
        for line in self.process.stdout:
            event = json.loads(line)
            pairs = {(topic, partition) for topic, partition in event["partitions"]}
            self.owned = self.owned | pairs if event["event"] == "assigned" else self.owned - pairs
            self.events.append((event["event"], pairs))

    def signal(self, number):
        os.kill(self.process.pid, number)

    def end(self):
        self.process.kill()
        self.process.wait()


def main():
    bootstrap, group, topic, more = sys.argv[1:5]

    def report(kind, pairs):
        print(json.dumps({"event": kind, "partitions": sorted(pairs)}), flush=True)

    Member(bootstrap, group, [topic], report, **json.loads(more)).join()


if __name__ == "__main__":
    main()
