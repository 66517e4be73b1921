"""Safety and progress of a mirror: it accepts writes, catches up, and both clusters have the right records."""

import contextlib
from collections.abc import Iterator

from chaos.cluster import ScenarioFailed, wait_for
from chaos.everything.log_checker import Anomaly
from chaos.everything.mirror_checker import TARGET, Relation, check_copy, check_same_contents
from chaos.everything.nodes import DEADLINE_S
from chaos.everything.run import Check
from chaos.everything.workloads.mirror import Mirror
from chaos.everything.workloads.mirror_producers import PlainWriter

# Shorter than the copy of a backlog.
WRITE_DEADLINE_S = 60


class MirroredTopics(Check):
    name, needs = "mirrored-topics", ("mirror",)

    def start(self) -> None:
        self.mirror = self.run.workload(Mirror)

    def recovered(self) -> None:
        """Each partition acknowledges a write, although a backlog may still be copied."""
        writer = PlainWriter(self.mirror, TARGET)
        for topic, partition in self.mirror.partitions() if self.mirror.accepts_writes else []:
            waiting = writer.add(topic, partition, 1)
            what = f"without any fault, the target acknowledges a write to {topic.name}-{partition}"
            wait_for(what, lambda: writer.attempt(waiting) or not waiting, WRITE_DEADLINE_S, every=0.25)

    def clients_stopped(self) -> None:
        with self.run.reporting("progress.mirror"):
            self.catch_up()
        # The last records with acks=1 can become visible between the reads of the two logs.
        if anomalies := list(self.anomalies()):
            with contextlib.suppress(ScenarioFailed):
                self.catch_up(10)
            anomalies = list(self.anomalies())
        for kind, text in anomalies:
            self.run.violation(f"mirror.{kind}", text)

    def catch_up(self, seconds: float = DEADLINE_S) -> None:
        wait_for("the mirror catches up", self.has_caught_up, seconds, every=0.5)

    def anomalies(self) -> Iterator[Anomaly]:
        run, mirror = self.run, self.mirror
        for topic in mirror.all_topics():
            for partition, target in run.read(run.nodes, topic.name, topic.partitions).items():
                key = (topic.name, partition)
                source = run.retry(f"read {key} in the source", lambda: mirror.source.leader(*key).read(*key))
                relation, found = mirror.relation_of(topic), iter(())
                if topic in run.ledger.topics and not topic.may_be_compacted:
                    found = check_copy(source, target, mirror.writes[key], relation, mirror.refusing[key])
                elif relation is Relation.SAME:
                    found = check_same_contents(source, target, topic.may_be_compacted)
                for kind, text in found:
                    yield kind, f"{topic.name}-{partition}: {text}"

    def has_caught_up(self) -> bool:
        mirror, states = self.mirror, self.mirror.states()
        for topic in mirror.all_topics():
            if states[topic.name] != ("PROMOTED" if mirror.is_switched() and topic.name in mirror.switching() else "MIRRORING"):
                raise RuntimeError(f"{topic.name} is {states[topic.name]}")
            if mirror.relation_of(topic) is Relation.SAME:
                mirror.has_same_ends(topic)
        return True
