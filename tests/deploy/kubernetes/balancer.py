"""Adds a broker, restarts all brokers, fills a volume that cannot grow, and keeps a broker down, while clients write.

The test mounts volumes on the nodes (storage_driver.py). The balancer's times are a thirtieth of the defaults, except for
the time after which a broker is lost.
"""

import json
import shlex

from confluent_kafka.admin import AdminClient, NewTopic
from security import RELEASE, kubectl, strom
from storage_driver import STORAGE_CLASS, StorageDriver
from volumes import WAIT_MAX, claim, field, pod, wait_for, wait_for_event

SIZE = "512Mi"
TOPIC, PARTITIONS, MEGABYTES = "bulk", 24, 288
LOST_AFTER = 60


def health() -> dict:
    script = "strom cluster health -o json || true"
    return json.loads(kubectl("exec", f"deploy/{RELEASE}-gateway", "--", "sh", "-c", script))


def is_at_rest() -> bool:
    balancer = health().get("balancer")
    if not balancer or balancer["moves_running"] or balancer["moves_waiting"]:
        return False
    return all(obstacle["reason"] == "was_full" for obstacle in balancer["obstacles"])


def wait_for_obstacle(reason: str) -> str:
    def messages() -> list[str]:
        return [one["message"] for one in health().get("balancer", {}).get("obstacles", []) if one["reason"] == reason]

    wait_for(f"the obstacle {reason}", messages)
    return messages()[0]


class Balancer:
    """Steps for ReleaseTest."""

    def __init__(self, options, helm, addresses):
        super().__init__(options, helm, addresses)
        self.node_command, self.driver = shlex.split(options.balancer), None
        # A killed broker delays writes.
        self.ack_max = WAIT_MAX
        self.steps = [self.install, self.new_broker_gets_its_share, self.rolling_restart_moves_nothing, self.replicas_leave_a_full_volume,
                      self.lost_broker_is_replaced, self.lost_broker_returns]

    def placements(self):
        topics = AdminClient({"bootstrap.servers": self.cluster.bootstrap}).list_topics(timeout=WAIT_MAX).topics
        return {(name, index): one.replicas for name, topic in topics.items() for index, one in topic.partitions.items()}

    def replicas_on(self, broker):
        return sum(broker in replicas for replicas in self.placements().values())

    def on_volume(self, broker, script):
        return self.driver.shell(field(claim(broker), ".spec.volumeName"), script)

    def usage(self, broker):
        """Returns the used bytes and the size of a volume. The trash, which keeps moved replicas, does not count."""
        script = "stat -f -c '%b %a %S' $1; du --summarize --total --block-size=1 $1/broker/trash.deleted | tail -n 1 | cut -f 1"
        blocks, free, block_size, trash = map(int, self.on_volume(broker, script).split())
        return (blocks - free) * block_size - trash, blocks * block_size

    def wait_until_even(self):
        def is_even():
            placements = self.placements().values()
            replicas = [sum(broker in one for one in placements) for broker in range(4)]
            leaders = [sum(broker == one[0] for one in placements) for broker in range(4)]
            return all(max(counts) - min(counts) <= max(1, sum(counts) / 40) for counts in (replicas, leaders))

        wait_for("even brokers", lambda: is_at_rest() and is_even())

    def install(self):
        self.driver = StorageDriver(self.node_command)
        for node in self.nodes:
            self.driver.provide(node, SIZE)
        self.values |= {
            "broker.balancer": "full", "broker.persistence.storageClass": STORAGE_CLASS, "broker.persistence.size": SIZE,
            "broker.persistence.maxSize": "1Gi", r"config.strom\.internal\.balancer\.interval\.ms": 1000,
            r"config.strom\.balancer\.broker\.timeout\.ms": LOST_AFTER * 1000, r"config.log\.segment\.delete\.delay\.ms": 1000,
        }
        super().install()
        admin = AdminClient({"bootstrap.servers": self.cluster.bootstrap})
        admin.create_topics([NewTopic(TOPIC, PARTITIONS, 3)])[TOPIC].result(WAIT_MAX)
        strom("bench", "produce", "--topic", TOPIC, "--records", str(MEGABYTES * 1000), "--record-size", "1000")

    def new_broker_gets_its_share(self):
        self.driver.provide(self.nodes[-1], SIZE)
        self.upgrade(broker__replicaCount=4)
        self.wait_until_even()
        share = MEGABYTES * 1_000_000 * 3 / 4
        assert 0.8 * share < self.usage(3)[0] < 1.2 * share, self.usage(3)

    def rolling_restart_moves_nothing(self):
        before = self.placements()
        kubectl("rollout", "restart", f"statefulset/{RELEASE}-broker")
        self.wait_updated()
        wait_for("the end of the balancer's wait", is_at_rest)
        assert self.placements() == before

    def replicas_leave_a_full_volume(self):
        before, (used, size) = self.replicas_on(0), self.usage(0)
        # The operator reacts from 70 % on. Above 80 %, the balancer could free the volume before the operator has seen it.
        self.on_volume(0, f"fallocate -l {size * 75 // 100 - used} $1/ballast")
        wait_for_event("VolumeCannotGrow", "must support resize")
        self.on_volume(0, f"fallocate -l {size * 83 // 100 - used} $1/ballast")
        wait_for("a volume at 70 %", lambda: is_at_rest() and self.usage(0)[0] <= size * 0.71)
        assert self.usage(0)[0] > size * 0.6 and self.replicas_on(0) <= before, self.usage(0)
        self.on_volume(0, "rm $1/ballast")

    def lost_broker_is_replaced(self):
        """The pod cannot start, because its volume is on a cordoned node."""
        kubectl("cordon", self.nodes[-1])
        kubectl("delete", pod(3), "--grace-period=1")
        assert wait_for_obstacle("broker_down").startswith("broker 3 is down")
        assert self.replicas_on(3) > 0
        wait_for("the repair", lambda: self.replicas_on(3) == 0 and is_at_rest())
        report = health()
        assert report["brokers_down"] == [3] and not report["under_replicated"] and len(report["reasons"]) == 1, report

    def lost_broker_returns(self):
        kubectl("uncordon", self.nodes[-1])
        assert "counted as lost" in wait_for_obstacle("unsettled")
        wait_for("replicas on the broker", lambda: self.replicas_on(3) > 0 and is_at_rest())
        self.end_load()
        self.check_records()
        read = strom("consume", TOPIC, "--from-beginning", "-e", "--format", "%o\\n")
        assert len(read.splitlines()) == MEGABYTES * 1000

    def remove(self):
        if self.driver and not self.keep:
            self.driver.remove(lost_node=None)
        super().remove()
