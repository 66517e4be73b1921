"""Disks that return from old snapshots."""

import itertools
import pathlib
import shutil
import time

from chaos import power_cut
from chaos.cluster import wait_for
from chaos.everything.faults.disks import move_only_replicas
from chaos.everything.ledger import Period, Topic
from chaos.everything.nodes import BROKERS, DEADLINE_S
from chaos.everything.run import Fault
from harness.nodes import Node

SAFE_MODE = "strom_controller_safe_mode"


class Snapshots(Fault):
    """The processes must be stopped while their disks change."""

    probability, gives_way_to = 0.25, ("network",)

    def disk(self, node: Node, role: str, suffix: str = "") -> pathlib.Path:
        directory = self.run.nodes.data_dir(node)
        return directory.with_name(f"{directory.name}-{role}.{suffix}") if suffix else directory / role

    def take(self, node: Node, role: str, name: str) -> None:
        shutil.copytree(self.disk(node, role), self.disk(node, role, name))

    def put_back(self, node: Node, role: str, name: str) -> None:
        shutil.rmtree(self.disk(node, role))
        self.disk(node, role, name).rename(self.disk(node, role))
        if self.run.nodes.records_syncs:
            power_cut.count_as_synced(self.run.nodes.data_dir(node))


class OldBrokerDisks(Snapshots):
    """All brokers crash. The first one to return has a disk from some seconds earlier."""

    # With the balancer, it may get an only replica at any time.
    name, gives_way_to = "old-disks", ("network", "three-machines", "balancer")

    def inject(self) -> None:
        run, nodes, node = self.run, self.run.nodes, self.rng.choice(BROKERS)
        move_only_replicas(run, node[1])
        nodes.stop(node)
        self.take(node, "broker", "old")
        nodes.start(node)
        run.wait_in_sync()
        time.sleep(3)
        run.log(f"all brokers crash, and broker-{node[1]} returns with an old disk")
        run.upheavals.append(period := Period())
        others = [other for other in BROKERS if other != node]
        nodes.stop(*others)
        # It is now the last replica in sync, and so the first choice for a leader.
        time.sleep(1)
        nodes.stop(node)
        self.put_back(node, "broker", "old")
        nodes.launch(node)
        time.sleep(4)
        nodes.start(*others)
        run.wait_in_sync()
        period.end = time.time()


class OldMetadata(Snapshots):
    """The controllers start with old or empty disks, until an operator brings back the right ones. No client has access
    meanwhile, because its changes would be lost with these disks."""

    name = "old-metadata"

    def configure(self) -> None:
        self.numbers, self.has_gateways = itertools.count(), True
        self.run.nodes.own_settings.append(self.without_gateway)

    def without_gateway(self, node: Node) -> dict[str, object]:
        roles = [role for role in self.run.nodes.roles(node) if role != "gateway"]
        return {} if self.has_gateways else {"process.roles": ",".join(roles)}

    def inject(self) -> None:
        run, nodes = self.run, self.run.nodes
        is_empty = self.rng.random() < 0.3
        nodes.stop(*nodes.controllers)
        for node in nodes.controllers:
            if is_empty:
                self.disk(node, "controller", "old").mkdir()
            else:
                self.take(node, "controller", "old")
        nodes.start(*nodes.controllers)
        self.write_new_topic()
        run.log(f"the controllers start with {'empty' if is_empty else 'old'} disks")
        run.upheavals.append(period := Period())
        may_stay = [node for node in nodes.all if nodes.roles(node) == ["broker"]]
        staying = self.rng.sample(may_stay, self.rng.randint(0, len(may_stay)))
        nodes.stop(*(node for node in nodes.all if node not in staying))
        for node in nodes.controllers:
            self.take(node, "controller", "right")
            self.put_back(node, "controller", "old")
        self.has_gateways = False
        for node in nodes.all:
            if node not in staying and node[0] != "gateway":
                nodes.launch(node)
        with run.reporting("safety.no-safe-mode"):
            wait_for("safe mode begins", lambda: any(nodes.metric(node, SAFE_MODE) for node in nodes.controllers), DEADLINE_S / 3)
        time.sleep(3)
        nodes.stop(*nodes.all)
        for node in nodes.controllers:
            self.put_back(node, "controller", "right")
        self.has_gateways = True
        nodes.start(*nodes.all)
        run.wait_in_sync()
        period.end = time.time()

    def write_new_topic(self) -> None:
        run = self.run
        topic = run.create(Topic(f"newer-{next(self.numbers)}", 1, is_shared=False))
        record = run.ledger.add(topic, 0, b"key", 100)
        record.acknowledge(run.retry("write", lambda: run.client.produce(topic.name, 0, record.id, record.key, record.value)))
