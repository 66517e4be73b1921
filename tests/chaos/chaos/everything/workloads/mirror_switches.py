"""An operator who promotes the mirrored topics, reverts them, or fails them over, whatever faults are active."""

import time

from chaos.everything.ledger import Period
from chaos.everything.mirror_checker import SOURCE, TARGET, Relation
from chaos.everything.nodes import DEADLINE_S
from chaos.everything.run import Workload
from chaos.everything.workloads.mirror import PROMOTION_DEADLINE_S, SCHEMAS, Mirror
from chaos.everything.workloads.mirror_any_topic import AnyTopic


class Switches(Workload):
    needs = ("mirror",)

    def start(self) -> None:
        self.mirror = self.run.workload(Mirror)
        self.run.spawn(self.name, self.operate, self.run.calm)

    def operate(self) -> None:
        raise NotImplementedError

    def pause(self) -> None:
        self.run.calm.wait(self.rng.uniform(0.2, 0.6) * min(self.run.options.seconds, 30))

    def switch(self, verb: str, *options: str) -> None:
        """Repeats the command until all partitions have switched."""
        mirror = self.mirror
        # The registry's topic has its own command.
        topics = ",".join(name for name in mirror.switching() if name != SCHEMAS)

        def has_switched() -> bool:
            mirror.states()
            mirror.command(verb, "--topics", topics, "--yes", "--wait", "5s", *options)
            return True

        self.run.log(f"mirror: {verb}")
        mirror.wait(f"strom mirror {verb} ends", has_switched, DEADLINE_S if verb != "promote" or mirror.force else PROMOTION_DEADLINE_S)
        self.run.log(f"mirror: {verb} has ended")
        self.run.figures["switches"] += 1


class Promotion(Switches):
    name, probability = "mirror-promotion", 0.65

    def operate(self) -> None:
        self.guests = [workload for workload in self.run.workloads if isinstance(workload, AnyTopic)]
        self.pause()
        self.promote()
        while "mirror-reverts" in self.run.features:
            time.sleep(self.rng.uniform(1.0, 4.0))
            self.revert()
            self.pause()
            if self.run.calm.is_set():
                return
            self.promote()

    def promote(self) -> None:
        mirror = self.mirror
        with mirror.operating:
            self.stop_source_clients()
            mirror.switched.append(Period())
            self.switch("promote", *mirror.force)
            mirror.accepts_writes, mirror.relation = True, Relation.SAME if mirror.forwards else Relation.PROMOTED
            for guest in self.guests:
                guest.arrive(TARGET)

    def stop_source_clients(self) -> None:
        mirror = self.mirror
        for guest in self.guests:
            guest.leave()
        if not mirror.forwards:
            mirror.group.stop()
        # The producers stop one by one. Often, a degraded source is the reason to stop the last one and to promote.
        producers = self.rng.sample(mirror.producers, len(mirror.producers))
        for producer in producers:
            if producer is producers[-1] and "source-outages" in self.run.features and self.rng.random() < 0.6:
                mirror.wait("the source is degraded", lambda: self.run.calm.is_set() or 1 in mirror.isr_sizes())
            self.run.calm.wait(self.rng.uniform(0.3, 1.5))
            producer.stop()

    def revert(self) -> None:
        with self.mirror.operating:
            for guest in self.guests:
                guest.leave()
            self.switch("revert")
            self.mirror.switched[-1].end = time.time()
            for producer in self.mirror.producers:
                producer.is_stopped = False
            for guest in self.guests:
                guest.arrive(SOURCE)


class Unforced(Workload):
    """The operator repeats `promote` without --force, until the source has been quiet for long enough."""

    name, needs, probability = "mirror-unforced", ("mirror", "mirror-promotion"), 0.2


class Reverts(Workload):
    """Each promotion is reverted, and repeated while the faults last."""

    name, needs = "mirror-reverts", ("mirror", "mirror-forwarding", "mirror-promotion")


class Failover(Switches):
    """The source and its producers keep running, as if only the operator had lost contact with them."""

    name, gives_way_to = "mirror-failover", ("mirror-promotion",)

    def operate(self) -> None:
        mirror = self.mirror
        self.pause()
        with mirror.operating:
            mirror.group.stop()
            mirror.switched.append(Period())
            self.switch("failover")
            mirror.accepts_writes, mirror.relation = True, Relation.FAILED_OVER
