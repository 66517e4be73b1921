"""Progress of the backup: restore points resume, do not fail without a fault, and expire, but not too early."""

import re
import time

from chaos.cluster import wait_for
from chaos.everything.backup import Backup
from chaos.everything.client import TOPIC
from chaos.everything.nodes import BROKERS, DEADLINE_S
from chaos.everything.run import BUCKET, Check
from chaos.everything.settings_checker import check_expiry

FAILURE = "cannot store a restore point"
# The reasons that a slow machine, a backlog or the election of a preferred leader can cause.
HARMLESS = re.compile(
    "lags behind|did not stand still|still to be|not read yet|no longer leads|has not reported|in time|timed out"
    "|no answer within|cannot reach broker"
)


class RestorePoints(Check):
    name, needs = "restore-points", ("backups",)

    def start(self) -> None:
        Backup(self.run).wait_for_point(0)
        self.run.spawn(self.name, self.watch_deletions, self.run.stopping)

    def watch_deletions(self) -> None:
        run, before = self.run, set()
        while not run.stopping.wait(0.5):
            # What a fault removes for a while is not the product's deletion.
            with run.bucket_damage:
                points = {name for name in run.store.objects(BUCKET) if "/restore/points/" in name}
            # The name of a restore point begins with its time.
            deleted = [run.ledger.true_time(int(name.rpartition("/")[2].partition("-")[0]) / 1000) for name in before - points]
            run.report("restore", check_expiry(deleted, run.seconds("strom.backup.retention.ms"), time.time()))
            before = points

    def recovered(self) -> None:
        run, now = self.run, time.time()
        # A cluster without changes takes no restore points.
        for topic in run.ledger.shared_topics()[:1]:
            run.retry("change a topic", lambda: run.client.configure(TOPIC, topic.name, {"max.message.bytes": "999999"}))
            Backup(run).wait_for_point(now, is_complete=True)

    def steady_begins(self) -> None:
        self.began = time.time()
        self.log_sizes = {node: self.run.nodes.log_file(node).stat().st_size for node in BROKERS}

    def steady_ends(self) -> None:
        run = self.run
        for node, size in self.log_sizes.items():
            for line in run.nodes.log_file(node).read_bytes()[size:].decode(errors="replace").splitlines():
                if FAILURE in line and not HARMLESS.search(line):
                    run.violation("progress.restore-point-failed", f"without any fault, broker-{node[1]} logs: {line}")
        if max((record.sent_at for record in list(run.ledger.records.values())), default=0) > self.began + 1:
            if "expiry" in run.features:
                self.wait_for_expiry()

    def wait_for_expiry(self) -> None:
        """The oldest restore point is deleted. One from a clock that was ahead has not expired yet."""
        run = self.run
        kept_s = run.seconds("strom.backup.retention.ms") + run.seconds("strom.internal.backup.expiry.delay.ms")
        limit_ms = (time.time() - kept_s - 2 * run.seconds("strom.internal.backup.cleanup.interval.ms")) * 1000
        with run.reporting("cost.expiry"):
            wait_for("expired restore points are deleted", lambda: Backup(run).offered()[0].start > limit_ms, DEADLINE_S, 1.0)
