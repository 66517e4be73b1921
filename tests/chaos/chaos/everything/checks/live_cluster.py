"""Safety and progress of the live cluster: its logs, transactions and committed offsets."""

import contextlib
import time

from chaos.cluster import wait_for
from chaos.everything.backup import wait_until_stable
from chaos.everything.client import FAILURES
from chaos.everything.faults.damage import keeps_all_records
from chaos.everything.log_checker import Anomaly, PartitionLog, check_logs, check_offset
from chaos.everything.nodes import BROKERS, DEADLINE_S
from chaos.everything.run import Check


class LiveCluster(Check):
    name = "live-cluster"

    def clients_stopped(self) -> None:
        run = self.run
        with run.reporting("progress.open-transaction"):
            wait_until_stable(run.nodes, list(run.retry("metadata", run.client.placements)))
        self.check_leaders()
        # Replicas that were copied again may differ from their leaders.
        for _, broker in BROKERS if run.features & {"damage", "double-damage", "wrong-files", "late-compaction", "stop-tiering"} else []:
            self.make_leader(broker)
            self.check_leaders(f"while broker-{broker} leads: ")

    def check_leaders(self, where: str = "") -> None:
        # Compaction can remove a tombstone after its key's old value was read. That does not happen twice.
        if self.log_anomalies():
            self.run.report("safety", self.log_anomalies(), where)

    def make_leader(self, broker: int) -> None:
        """The broker leads all shared partitions of which it has a replica."""
        client, names = self.run.client, {topic.name for topic in self.run.ledger.shared_topics()}

        def leads_all() -> bool:
            placements = {key: each for key, each in client.placements().items() if key[0] in names and broker in each.replicas}
            for key, each in placements.items():
                if each.replicas[0] != broker:
                    client.reassign(*key, sorted(each.replicas, key=lambda replica: replica != broker))
                if each.leader != broker:
                    client.elect_preferred_leader(*key)
            return all(each.leader == broker for each in placements.values())

        wait_for(f"broker-{broker} leads", leads_all, DEADLINE_S, every=0.2)

    def log_anomalies(self) -> list[Anomaly]:
        run = self.run
        logs = [
            PartitionLog(topic, partition, log) for topic in run.ledger.topics if time.time() in topic.exists
            for partition, log in run.read(run.nodes, topic.name, topic.partitions).items()
        ]
        run.final_logs = {(each.topic.name, each.partition): each.log for each in logs}
        return list(check_logs(run.ledger, logs, time.time()))


class LogStarts(Check):
    """Consumers skip the records before a wrong start, even if the leader finds them again after the fault."""

    name, needs = "log-starts", ("tiering",)

    def start(self) -> None:
        self.run.spawn(self.name, self.watch, self.run.stopping)

    def watch(self) -> None:
        run = self.run
        while not run.stopping.wait(0.2):
            topic, n = self.rng.choice([place for place in run.ledger.shared_partitions() if not place[0].is_mirrored])
            with contextlib.suppress(*FAILURES):
                if (start := run.client.offset(topic.name, n, -2)) > 0 and keeps_all_records(topic):
                    run.violation("safety.hidden-records", f"{topic.name}-{n} starts at {start}, although nothing was deleted")


class CommittedOffsets(Check):
    name = "committed-offsets"

    def clients_stopped(self) -> None:
        run = self.run
        if run.ledger.commits:
            wait_until_stable(run.nodes, [("__consumer_offsets", 0)])
        for key, commits in list(run.ledger.commits.items()):
            known = len(commits)
            began, offset = time.time(), run.retry("read an offset", lambda: run.client.committed(*key))
            # The groups still run.
            if all(commit.offset != offset for commit in commits[known:]):
                for kind, text in check_offset(commits[:known], offset, began):
                    run.violation(f"safety.{kind}", f"{key}: {text}")


class NoFalseAlarms(Check):
    """No fault has left safe mode on, and no current disk counts as an old one."""

    name = "no-false-alarms"

    def clients_stopped(self) -> None:
        run, nodes = self.run, self.run.nodes
        if any(nodes.metric(node, "strom_controller_safe_mode") for node in nodes.controllers):
            run.violation("safety.false-alarm", "the cluster is in safe mode")
        for node in nodes.brokers:
            if "old-disks" not in run.features and b"is an old copy" in nodes.log_file(node).read_bytes():
                run.violation("safety.false-alarm", f"the disk of broker-{node[1]} was taken for an old copy")
