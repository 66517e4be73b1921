"""A consumer group of the mirrored topics that moves to the target, and with forwarding goes back and moves again."""

import contextlib
import threading
import time
from typing import Any

from confluent_kafka import Consumer, KafkaException, TopicPartition

from chaos.cluster import ScenarioFailed, wait_for
from chaos.everything.blocking_calls import call_or_abandon
from chaos.everything.ledger import NEVER, Topic
from chaos.everything.mirror_checker import SOURCE, TARGET, Stay, check_stays
from chaos.everything.nodes import DEADLINE_S
from chaos.everything.run import Workload
from chaos.everything.workloads.groups import CALL_SECONDS, RESTART_AFTER_S
from chaos.everything.workloads.mirror import GROUP, SESSION_MS, SOURCE_SETTINGS, Application, Mirror

# A session outlasts each fault of the source. Otherwise, the group would seem to have left it.
PROTOCOLS = [
    {"group.protocol": "classic", "session.timeout.ms": SESSION_MS, "heartbeat.interval.ms": 1000},
    {"group.protocol": "consumer"},
]
# An instance without partitions for so long is kept out of its group. An ordinary rebalance is shorter.
KEPT_OUT_S = 3


class Instance:
    """A process of the application, with one consumer."""

    group = GROUP

    def __init__(self, mirror: Mirror, protocol: dict[str, object], stay: Stay) -> None:
        self.mirror, self.stay, self.has_joined = mirror, stay, False
        # When it last had partitions.
        self.assigned_at = 0.0
        self.leaving = threading.Event()
        self.consumer = Consumer(mirror.client_config(stay.side) | protocol | {
            "group.id": self.group, "enable.auto.commit": False, "auto.offset.reset": "earliest",
            "max.poll.interval.ms": CALL_SECONDS * 1000,
        })
        mirror.run.spawn("mirror-group", self.consume, self.leaving)

    def topics(self) -> list[Topic]:
        return self.mirror.topics

    def consume(self) -> None:
        positions: dict[tuple[str, int], int] = {}
        self.consumer.subscribe([topic.name for topic in self.topics()])
        # An instance that hangs in a call is replaced like one that has stopped fetching.
        with contextlib.suppress(TimeoutError):
            while not (self.leaving.is_set() or self.mirror.run.nodes.is_destroyed):
                messages = [message for message in self.consumer.consume(1000, 0.5) if not message.error()]
                received_at = time.time()
                self.process(messages)
                for message in messages:
                    key, record_id = (message.topic(), message.partition()), int(dict(message.headers())["id"])
                    self.stay.received.setdefault((*key, message.offset(), record_id), received_at)
                    positions[key] = message.offset() + 1
                if self.consumer.assignment():
                    self.has_joined, self.assigned_at = True, time.time()
                else:
                    positions = {}
                if positions and self.commit(positions):
                    self.stay.committed |= positions
                    positions = {}
            self.stay.left_at = time.time()
            call_or_abandon(self.consumer.close, CALL_SECONDS)

    def process(self, messages: list[Any]) -> None:
        """Returns once the offsets of these records may be committed."""

    def commit(self, positions: dict[tuple[str, int], int]) -> bool:
        offsets = [TopicPartition(*key, at) for key, at in positions.items()]
        try:
            answers = call_or_abandon(lambda: self.consumer.commit(offsets=offsets, asynchronous=False), CALL_SECONDS)
        except KafkaException:
            return False
        return all(answer.error is None for answer in answers)

    def wait_until_joined(self, unless: threading.Event | None = None) -> None:
        what = f"the group {self.group} begins in the {self.stay.side}"
        self.mirror.wait(what, lambda: self.has_joined or (unless and unless.is_set()))

    def stop(self) -> None:
        self.mirror.run.end(self.leaving)
        self.stay.left_at = min(self.stay.left_at, time.time())


class MovingGroup(Workload):
    name, needs, probability = "mirror-group", ("mirror",), 0.75
    instance_type, may_stray = Instance, True

    def configure(self) -> None:
        group_settings = {key: value for key, value in SOURCE_SETTINGS.items() if key.startswith("group.")}
        self.run.nodes.settings = group_settings | self.run.nodes.settings

    def prepare(self) -> None:
        """The group uses the source from the beginning, until `move` ends."""
        self.mirror = self.run.workload(Mirror)
        self.application = self.new_application()
        self.application.busy.acquire()

    def new_application(self) -> Application:
        return self.mirror.group

    def start(self) -> None:
        self.protocol = self.rng.choice(PROTOCOLS)
        self.stays: list[Stay] = []
        # Shared by all instances that start in the source out of turn. They may repeat records.
        self.stray_stay = Stay(SOURCE)
        self.instance = self.begin(Stay(SOURCE))
        self.instance.wait_until_joined()
        self.run.spawn(self.name, self.travel, self.run.calm)

    def begin(self, stay: Stay) -> Instance:
        self.run.log(f"the group {self.instance_type.group} starts an instance in the {stay.side}")
        self.stays.append(stay)
        return self.instance_type(self.mirror, self.protocol, stay)

    def restart(self, instance: Instance, seconds: float) -> Instance:
        instance.stop()
        instance.stay.left_at = NEVER
        time.sleep(seconds)
        return self.instance_type(self.mirror, self.protocol, instance.stay)

    def work(self) -> None:
        self.run.calm.wait(self.rng.uniform(1.0, 3.0))

    def travel(self) -> None:
        self.move()
        if self.may_stray and StrayInstance.name in self.run.features:
            self.stray_repeatedly()
        while self.mirror.forwards and not self.run.calm.is_set():
            # The group may wait for a backlog, which is throttled until the faults have ended.
            self.instance.wait_until_joined(unless=self.run.calm)
            self.work()
            if not self.run.calm.is_set():
                self.visit_source()

    def move(self) -> None:
        """The new instance starts before the old one stops. Beside a standby, the old one restarts until the switch."""
        mirror, old = self.mirror, self.instance
        try:
            self.work()
            self.instance = self.begin(Stay(TARGET))
            self.work()
            while mirror.is_standby and not (self.application.is_stopped or self.run.calm.is_set()):
                old = self.restart(old, self.rng.uniform(0.5, 3.0))
                self.work()
            old.stop()
        finally:
            self.application.busy.release()

    def stray_repeatedly(self) -> None:
        """Also once after the faults, unless the group still waits for a backlog."""
        calm, instance = self.run.calm, self.instance
        instance.wait_until_joined(unless=calm if "mirror-backlog" in self.run.features else None)
        while instance.has_joined:
            self.work()
            self.stray()
            self.mirror.wait("the group returns to the target", lambda: calm.is_set() or instance.assigned_at > self.stray_stay.left_at)
            if calm.is_set():
                return

    def stray(self) -> None:
        """The instance in the target keeps running, and must lose its partitions."""
        self.run.log(f"the group {GROUP} starts an instance in the source out of turn")
        stray = Instance(self.mirror, self.protocol, self.stray_stay)
        try:
            stray.wait_until_joined()
            joined_at = time.time()
            with self.run.reporting("mirror.both-sides"):
                what = "the target keeps the group's member out while it has one in the source"
                self.mirror.wait(what, lambda: time.time() - max(joined_at, self.instance.assigned_at) > KEPT_OUT_S)
        finally:
            stray.stop()
        self.run.log(f"the group {GROUP} has left the source again")
        self.run.figures["stray_instances"] += 1

    def visit_source(self) -> None:
        """Goes back as the guide says. If the source does not answer later, the target uses its own offsets."""
        mirror, committed = self.mirror, self.instance.stay.committed

        def has_offsets() -> bool:
            coordinator = mirror.source.leader("__consumer_offsets", 0)
            return all(coordinator.committed(self.instance.group, *key) >= offset for key, offset in committed.items())

        self.instance.stop()
        with self.run.reporting(f"progress.{self.name}"):
            mirror.wait("the group's offsets reach the source", lambda: self.application.is_stopped or has_offsets())
            with self.application.busy:
                if not self.application.is_stopped:
                    self.work_in_source()
        self.instance = self.begin(Stay(TARGET, may_repeat=True))

    def work_in_source(self) -> None:
        instance = self.begin(Stay(SOURCE))
        try:
            instance.wait_until_joined()
            self.work()
        finally:
            instance.stop()

    def check(self) -> None:
        mirror, first = self.mirror, self.stays[0]
        try:
            if mirror.switched or not mirror.is_standby:
                self.catch_up()
        finally:
            self.instance.stop()
            if mirror.is_standby:
                first.left_at = mirror.switched[0].start if mirror.switched else NEVER
            self.stays[1].may_repeat = "mirror-failover" in self.run.features
            self.run.figures["group_moves"] += sum(bool(stay.received) for stay in self.stays[1:])
            for kind, text in check_stays(self.stays):
                self.run.violation(f"mirror.{kind}", text)

    def catch_up(self) -> None:
        """The group has processed each record of the target, in one of the clusters."""
        run, missing = self.run, set()
        for topic in self.instance.topics():
            for partition, log in run.read(run.nodes, topic.name, topic.partitions).items():
                missing |= {(topic.name, partition, entry.offset, entry.id) for entry in log.entries}

        def has_all() -> bool:
            missing.difference_update(*(list(stay.received) for stay in [*self.stays, self.stray_stay]))
            return not missing

        wait_for("the group begins in the target", lambda: has_all() or self.instance.has_joined, DEADLINE_S)
        with contextlib.suppress(ScenarioFailed):
            wait_for("the group catches up", has_all, RESTART_AFTER_S)
        if missing:
            run.figures["consumers_restarted"] += 1
            self.instance = self.restart(self.instance, 0)
            with contextlib.suppress(ScenarioFailed):
                wait_for("the group catches up", has_all, DEADLINE_S)
        for topic, partition, offset, record_id in sorted(missing):
            run.violation("mirror.skipped", f"the group did not get record {record_id} at offset {offset} of {topic}-{partition}")


class StrayInstance(Workload):
    """After the move, an instance starts with the source's address, as in the rollback of a deployment."""

    name, needs, probability = "mirror-stray", ("mirror", "mirror-forwarding", "mirror-group"), 0.5
    gives_way_to = ("mirror-failover",)
    # Releases without this command let the group work in both clusters.
    server_key = "strom mirror move-registry"
