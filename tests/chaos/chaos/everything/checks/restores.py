"""Safety of the backup: the restore points that `strom backup list` offers are intact, and give the right clusters."""

import contextlib
import shutil
import time

from chaos.cluster import ScenarioFailed, wait_for
from chaos.everything.backup import (
    Backup,
    CommandFailed,
    RestorePoint,
    TopicRestore,
    allow_outdated,
    random_time,
    rfc3339,
    wait_until_stable,
)
from chaos.everything.client import FAILURES
from chaos.everything.ledger import Topic
from chaos.everything.log_checker import check_logs, check_offset, check_spread
from chaos.everything.nodes import BROKERS, DEADLINE_S, Nodes
from chaos.everything.run import BUCKET, Check, Run
from chaos.s3_server import OBSERVER

# How many restore points are verified for each one that is restored.
VERIFIED_PER_RESTORED = 4
FREEZE_INTERVAL_S = 8
LATE_START_S = 5
# Outside safe mode, each of these limits deletes the records of a topic at once.
NO_RETENTION = {"retention.ms": "1", "retention.bytes": "1", "segment.ms": "100"}
RETENTION_CHECKS = 6


class Restores(Check):
    """Restore points expire and objects are deleted all the time. So the checks use frozen copies of the bucket."""

    name, needs = "restores", ("backups",)

    def __init__(self, run: Run) -> None:
        super().__init__(run)
        self.frozen: list[Backup] = []
        self.offered: dict[Backup, list[range]] = {}
        # The number of brokers that led partitions, by time.
        self.leaders: dict[float, int] = {}

    def start(self) -> None:
        self.run.spawn(self.name, self.count_leaders, self.run.stopping)
        self.run.spawn(self.name, self.freeze_repeatedly, self.run.stopping)

    def count_leaders(self) -> None:
        while not self.run.stopping.wait(1):
            leaders = set()
            with contextlib.suppress(*FAILURES):
                leaders = {placement.leader for placement in self.run.client.placements().values()} - {-1}
            self.leaders[time.time()] = len(leaders)

    def brokers_used(self, moment: float) -> int:
        """At least this many brokers had replicas."""
        near = {at: count for at, count in self.leaders.items() if abs(at - moment) < 3}
        return min(near.values()) if near and min(near) < moment < max(near) else 0

    def freeze_repeatedly(self) -> None:
        while not self.run.stopping.wait(FREEZE_INTERVAL_S):
            self.freeze()

    def freeze(self) -> Backup:
        bucket = f"frozen-{len(self.frozen)}"
        with self.run.bucket_damage:
            self.run.store.freeze(BUCKET, bucket)
        self.frozen.append(Backup(self.run, bucket))
        return self.frozen[-1]

    def cluster_stopped(self) -> None:
        last = self.freeze()
        for backup in self.frozen:
            try:
                self.offered[backup] = backup.offered()
            except CommandFailed as failure:
                if backup is last:  # earlier, a new prefix may have had no restore point yet
                    self.run.violation("restore.list", str(failure))
        if last not in self.offered:
            return
        ends = [self.verify(last, self.offered[last][0].start), self.verify(last, None)]
        others = [self.verify(*choice) for choice in self.choose(VERIFIED_PER_RESTORED * self.run.options.moments - 2)]
        # Restore points with leaderless partitions are rare, so they come first.
        others.sort(key=lambda point: not (point and point.leaderless))
        others = [point for point in others if point and not self.run.ledger.is_abandoned(point.moment)]
        ends = [point for point in ends if point and not self.run.ledger.is_abandoned(point.moment)]
        points = {point.time: point for point in [*others[:1], *ends, *others[1:]] if not point.damage}
        for number, point in enumerate(list(points.values())[: self.run.options.moments]):
            self.restore(point, number)

    def choose(self, count: int) -> list[tuple[Backup, int]]:
        """Times that the frozen copies offer: one near the end of each fault, and random ones."""
        chosen = []
        for period in self.rng.sample(self.run.fault_periods, len(self.run.fault_periods)):
            time_ms = int(max(period.end - self.rng.uniform(0.5, 1.2), period.start) * 1000)
            backups = [backup for backup, offered in self.offered.items() if any(time_ms in times for times in offered)]
            chosen += [(self.rng.choice(backups), time_ms)] if backups else []
        del chosen[max(count * 2 // 3, 0) :]
        for backup in self.rng.choices(list(self.offered), k=max(count - len(chosen), 0)):
            chosen.append((backup, random_time(self.offered[backup], self.rng)))
        return chosen

    def verify(self, backup: Backup, time_ms: int | None) -> RestorePoint | None:
        self.run.figures["verified"] += 1
        try:
            point = backup.verify(time_ms, full=True)
        except CommandFailed as failure:
            self.run.violation("restore.verify", f"{rfc3339(time_ms) if time_ms else 'newest'} in {backup.url}: {failure}")
            return None
        if point.damage:
            self.run.violation("restore.verify", f"{point}: {'; '.join(point.damage[:3])}")
        return point

    def restore(self, point: RestorePoint, number: int) -> None:
        run, live = self.run, self.run.nodes
        run.log(f"restoring a cluster from {point}" + (f" without leaders of {sorted(point.leaderless)}" if point.leaderless else ""))
        brokers = sum(role == "broker" for role, _ in live.all)
        # With other ports, so that no client of the live cluster can reach it.
        nodes = Nodes(live.dir.with_name(f"restored-{number}"), live.binary, live.base_port + 100, brokers=brokers)
        nodes.access_key, nodes.mutant = OBSERVER, live.mutant
        nodes.settings = live.settings | {
            "strom.object.store.url": point.backup.url,
            "strom.restore.from": point.backup.address, "strom.restore.time": point.time,
            allow_outdated(run): str(bool(point.leaderless or point.torn)).lower(),
        }
        for workload in run.workloads:
            workload.configure_restored(nodes)
        violations = sum(map(len, run.violations.values()))
        try:
            with run.reporting("restore.stuck"):
                self.start_with_late_brokers(nodes)
                self.compare(nodes, point)
                for workload in run.workloads:
                    for kind, text in workload.check_restored(nodes, point.moment, point.leaderless):
                        run.violation(f"restore.{kind}", f"cluster from {point}: {text}")
                self.check_own_backup(nodes, point)
                self.check_safe_mode(nodes, point)
        finally:
            nodes.destroy()
        for line in nodes.panics():
            run.violation("safety.panic", line)
        run.figures["clusters_restored"] += 1
        if violations == sum(map(len, run.violations.values())) and not run.context.keep:
            shutil.rmtree(nodes.dir)

    def start_with_late_brokers(self, nodes: Nodes) -> None:
        late = self.rng.sample(nodes.brokers, self.rng.randrange(len(nodes.brokers)))
        for node in nodes.all:
            if node not in late:
                nodes.launch(node)
        time.sleep(LATE_START_S if late else 0)
        nodes.start(*late)
        nodes.wait_until_ready(*nodes.all)

    def topics_at(self, point: RestorePoint) -> list[Topic]:
        return [topic for topic in self.run.ledger.topics if point.moment in topic.exists]

    def check_own_backup(self, nodes: Nodes, point: RestorePoint) -> None:
        """The restored cluster takes intact restore points, and brings back a topic that is deleted in it."""
        run, topics = self.run, [topic for topic in self.topics_at(point) if topic.is_shared and not topic.left_out]
        if not topics or point.leaderless:
            return
        backup = Backup(run, point.backup.bucket, point.backup.prefix, of=nodes)
        backup.wait_for_point(0)
        self.verify(backup, None)
        topic = self.rng.choice(topics)
        restore = TopicRestore(run, nodes, topic, topic.name)
        restore.after_deletion(restore.delete(), point.moment)

    def check_safe_mode(self, nodes: Nodes, point: RestorePoint) -> None:
        """A restored cluster is in safe mode once it has its topics. So a new topic keeps records that exceed its retention."""
        run, client, name = self.run, nodes.client, "overdue"
        if not self.topics_at(point):
            return

        def create() -> None:
            if (name, 0) not in client.placements():
                client.create_topic(name, 1, len(BROKERS), NO_RETENTION)

        run.retry(f"create {name}", create)
        for number in range(RETENTION_CHECKS):
            run.retry(f"write to {name}", lambda: client.produce(name, 0, number, b"key", b"value"))
            time.sleep(run.seconds("log.retention.check.interval.ms"))
        if start := run.retry(f"read the start of {name}", lambda: client.offset(name, 0, -2)):
            run.violation("restore.deleted-in-safe-mode", f"cluster from {point}: retention has moved the start of {name}-0 to {start}")

    def compare(self, nodes: Nodes, point: RestorePoint) -> None:
        run, topics = self.run, self.topics_at(point)
        if not topics:
            return
        wanted = {(topic.name, partition) for topic in topics for partition in range(topic.partitions)}

        def restored_partitions() -> list[tuple[str, int]]:
            placements = nodes.client.placements()
            if missing := wanted - placements.keys() or [key for key, each in placements.items() if each.leader < 0]:
                raise RuntimeError(f"no leader for {sorted(missing)}")
            return list(placements)

        partitions = wait_for(f"all partitions are restored from {point}", restored_partitions, DEADLINE_S, every=0.25)
        replicas = [placement.replicas for placement in run.retry("metadata", nodes.client.placements).values()]
        run.report("restore", check_spread(replicas, self.brokers_used(point.moment)), f"cluster from {point}: ")
        try:
            wait_until_stable(nodes, partitions, DEADLINE_S / 2)
        except ScenarioFailed as failure:
            run.violation("restore.open-transaction", f"cluster from {point}: {failure}")
            return
        logs = [point.restored(topic, n, log) for topic in topics for n, log in run.read(nodes, topic.name, topic.partitions).items()]
        for kind, text in check_logs(run.ledger, logs, point.moment):
            run.violation(f"restore.{kind}", f"cluster from {point}: {text}")
        if not any(name.startswith("__") for name, _ in point.leaderless):
            self.compare_offsets(nodes, point, ("__consumer_offsets", 0) in partitions)

    def compare_offsets(self, nodes: Nodes, point: RestorePoint, has_offsets: bool) -> None:
        for key, commits in self.run.ledger.commits.items():
            offset = self.run.retry("read an offset", lambda: nodes.client.committed(*key)) if has_offsets else -1
            for kind, text in check_offset(commits, offset, point.moment):
                self.run.violation(f"restore.{kind}", f"cluster from {point}: {key}: {text}")
