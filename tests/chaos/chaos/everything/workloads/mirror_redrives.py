"""An operator who sends the dead letters of a share group back, before and after the group moves through a mirror."""

import subprocess

from chaos.everything.backup import wait_until_stable
from chaos.everything.commands import execute
from chaos.everything.ledger import Topic
from chaos.everything.run import Workload
from chaos.everything.share_checker import check_redrives
from chaos.everything.source_run import SourceRun
from chaos.everything.workloads.mirror import Mirror
from chaos.everything.workloads.share_group import DEAD_LETTERS, NAME, POISON, ShareGroup

PROGRESS = f"{DEAD_LETTERS}.strom-redrive"


class Redrives(Workload):
    """A part of `mirror-dead-letters`, which `AnyTopic` runs after the share group."""

    run: SourceRun

    def prepare(self) -> None:
        run = self.run
        self.mirror, self.group = run.host.workload(Mirror), run.workload(ShareGroup)
        # The command would create this topic, but the checks cannot read its compressed batches.
        config = {"cleanup.policy": "compact", "compression.type": "uncompressed", "segment.ms": "600000"}
        run.retry(f"create {PROGRESS}", lambda: run.client.create_topic(PROGRESS, 1, self.group.topic.replicas, config))
        run.ledger.internal_topics += [
            Topic(DEAD_LETTERS, 1, {"segment.ms": "600000"}, is_mirrored=True),
            Topic(PROGRESS, 1, config, is_mirrored=True, may_be_compacted=True),
        ]

    def start(self) -> None:
        work = self.redrive
        if self.run.nodes is self.mirror.source:
            self.group.add_job(0, key=POISON)
            work = self.before_the_move
        self.run.spawn("mirror-dead-letters", work, self.run.stopping)

    def before_the_move(self) -> None:
        """The group moves with a letter that was sent back, and one that waits."""

        def poison_letters() -> int:
            places = {(each.partition, each.offset) for poll in list(self.group.polls) for each in poll if each.key == POISON}
            return len(places & self.group.dead_letters())

        self.mirror.wait("a rejected job becomes a dead letter", poison_letters)
        self.redrive()
        self.mirror.wait("the job that was sent back becomes a dead letter again", lambda: poison_letters() > 1)

    def redrive(self) -> None:
        """Repeats the command until it succeeds, so that no transaction stays open."""
        run = self.run

        def has_succeeded() -> bool:
            try:
                output = execute(run, "group", "redrive", NAME, "--yes", "-b", run.nodes.bootstrap)
            except subprocess.TimeoutExpired:
                return False
            run.log(f"redrive in the {run.nodes.dir.name} cluster: {' '.join(output.split())[:100]}")
            return True

        self.mirror.wait("strom group redrive ends", has_succeeded)
        run.figures["redrives"] += 1

    def check(self) -> None:
        """The consumer has stopped, so the records that are sent back get no new letters."""
        run = self.run
        due = run.retry("read the dead letters", self.group.dead_letters)
        for _ in range(2):
            self.redrive()
        wait_until_stable(run.nodes, [(NAME, n) for n in range(self.group.topic.partitions)])
        logs = run.read(run.nodes, NAME, self.group.topic.partitions)
        letters = run.retry("read the dead letters", self.group.dead_letters)
        run.report("share", check_redrives(logs, due, letters))
        run.figures["dead_letters"] = len(letters)
