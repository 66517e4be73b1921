"""Brokers of a mirror's source that stop or hang. It has two, so each fault takes it below its minimum ISR."""

import signal
import time

from chaos.cluster import wait_for
from chaos.everything.mirror_checker import SOURCE
from chaos.everything.nodes import DEADLINE_S
from chaos.everything.run import Fault
from chaos.everything.workloads.mirror import Mirror
from chaos.everything.workloads.mirror_producers import PlainWriter
from harness.nodes import Node


class SourceFault(Fault):
    needs, lane = ("mirror",), "source"

    def configure(self) -> None:
        self.mirror = self.run.workload(Mirror)
        self.source = self.mirror.source

    def inject(self) -> None:
        self.disturb(self.rng.choice([node for node in self.source.brokers if node not in self.source.controllers]))
        wait_for("all replicas of the source are in sync", lambda: self.mirror.isr_sizes() == {2}, DEADLINE_S, every=0.25)

    def disturb(self, node: Node) -> None:
        raise NotImplementedError


class SourceOutages(SourceFault):
    """A broker crashes or shuts down, and the other one leads all partitions for some seconds."""

    name, probability = "source-outages", 0.7

    def configure(self) -> None:
        super().configure()
        self.writer = PlainWriter(self.mirror, SOURCE, acks=1)
        self.mirror.producers.append(self.writer.application)

    def disturb(self, node: Node) -> None:
        sign, seconds = self.rng.choice([signal.SIGKILL, signal.SIGTERM]), self.rng.uniform(2.0, 6.0)
        self.run.log(f"source: {sign.name} for broker-{node[1]}")
        self.source.stop(node, sign=sign)
        try:
            wait_for("the source's ISRs shrink", lambda: self.mirror.isr_sizes() == {1}, DEADLINE_S)
            began, before = time.time(), self.log_ends()
            self.run.calm.wait(seconds)
            after = self.log_ends()
        finally:
            self.source.start(node)
        # A reverse copy may use acks=1, because it checks the offset of each batch.
        if all(period.end < began for period in self.mirror.switched):
            for key in before.keys() & after.keys():
                self.mirror.refusing[key].append(range(before[key], after[key]))

    def log_ends(self) -> dict[tuple[str, int], int]:
        """The high watermark stands still below the minimum ISR, but a write with acks=1 shows where a log ends."""
        ends, application = {}, self.writer.application
        for topic, partition in self.mirror.partitions():
            with application.busy:
                if topic.config["min.insync.replicas"] == "2" and not application.is_stopped:
                    waiting = self.writer.add(topic, partition, 1)
                    (write,) = waiting.values()
                    self.writer.write(waiting)
                    ends[topic.name, partition] = write.offset
        return {key: end for key, end in ends.items() if end is not None}


class SourcePauses(SourceFault):
    """Some pauses are longer than a broker's session."""

    name, probability = "source-pauses", 0.5

    def disturb(self, node: Node) -> None:
        seconds = self.rng.choice([0.5, 2.0, 4.5, 6.0])
        self.run.log(f"source: pause broker-{node[1]} for {seconds} s")
        self.source.processes[node].send_signal(signal.SIGSTOP)
        time.sleep(seconds)
        self.source.processes[node].send_signal(signal.SIGCONT)
