"""Fills a broker's volume, and then loses a node with its disk, while clients write.

The cluster needs exactly three nodes. The test mounts volumes on them (storage_driver.py). It switches the last node off,
deletes it, and switches it on again, so that node must not run the control plane.
"""

import json
import shlex
import time

from confluent_kafka.admin import AdminClient, NewTopic
from security import NAMESPACE, RELEASE, kubectl, output, strom
from storage_driver import STORAGE_CLASS, StorageDriver

from harness.waiting import Wait

SIZE, GROWN_SIZE, SIZE_MAX = "512Mi", "768Mi", "1Gi"
REPLACE_AFTER = 20
WAIT_MAX = 180
ROLE = f"role/{RELEASE}-operator-volumes-{NAMESPACE}"
wait_for = Wait(WAIT_MAX, every=1)


def field(name, path):
    """Returns an empty text if the object does not exist."""
    return kubectl("get", name, "--ignore-not-found", "-o", f"jsonpath={{{path}}}")


def pod(broker):
    return f"pod/{RELEASE}-broker-{broker}"


def claim(broker):
    return f"pvc/data-{RELEASE}-broker-{broker}"


def wait_for_event(reason, text):
    def messages():
        return kubectl("get", "events", f"--field-selector=reason={reason}", "-o", "jsonpath={.items[*].message}")

    wait_for(f"the event {reason} with '{text}'", lambda: text in messages())


def wait_for_capacity(broker, size):
    wait_for(f"a volume of {size}", lambda: field(claim(broker), ".status.capacity.storage") == size)


class Volumes:
    """Steps for ReleaseTest."""

    def __init__(self, options, helm, addresses):
        super().__init__(options, helm, addresses)
        self.node_command, self.lost_node = shlex.split(options.volumes), self.nodes[-1]
        self.driver = self.filled_broker = self.lost_broker = self.lost_claim = None
        # A full disk and a power cut delay writes.
        self.ack_max = WAIT_MAX
        self.steps = [self.install, self.class_cannot_grow, self.quota_refuses, self.rights_are_missing, self.full_volume_grows,
                      self.limit_is_reached, self.node_is_down, self.partition_needs_the_volume, self.volume_is_replaced,
                      self.node_returns]

    def fill(self, percent):
        """Adds a file, so that the volume of a broker is this full."""
        volume = field(claim(self.filled_broker), ".spec.volumeName")
        blocks, free, block_size = map(int, self.driver.shell(volume, "rm -f $1/ballast; stat -f -c '%b %a %S' $1").split())
        if percent:
            self.driver.shell(volume, f"fallocate -l {(free - blocks * (100 - percent) // 100) * block_size} $1/ballast")

    def create_topic_on(self, name, broker):
        admin = AdminClient({"bootstrap.servers": self.cluster.bootstrap})
        config = {"min.insync.replicas": "1", "strom.balancer.pinned": "true"}
        admin.create_topics([NewTopic(name, 1, replica_assignment=[[broker]], config=config)])[name].result(WAIT_MAX)

    def expect_claim_is_kept(self):
        time.sleep(2 * REPLACE_AFTER)
        assert field(claim(self.lost_broker), ".metadata.uid") == self.lost_claim, "the claim was deleted"
        assert not field(claim(self.lost_broker), ".metadata.deletionTimestamp"), "the claim is being deleted"

    def install(self):
        """Each node has one broker. The last node has nothing else. The balancer is on, as in values-production.yaml."""
        self.driver = StorageDriver(self.node_command)
        for node in self.nodes:
            self.driver.provide(node, SIZE)
        rule = "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchFields[0]"
        for tier in ("controller", "gateway", "console", "resources"):
            self.values |= {f"{tier}.{rule}.key": "metadata.name", f"{tier}.{rule}.operator": "NotIn", f"{tier}.{rule}.values[0]": self.lost_node}
        persistence = {"storageClass": STORAGE_CLASS, "size": SIZE, "maxSize": SIZE_MAX, "replaceLost": "true", "replaceLostAfter": f"{REPLACE_AFTER}s"}
        self.values |= {f"broker.persistence.{key}": value for key, value in persistence.items()} | {"broker.balancer": "full"}
        super().install()
        broker_on = {field(pod(broker), ".spec.nodeName"): broker for broker in range(3)}
        self.filled_broker, self.lost_broker = broker_on[self.nodes[0]], broker_on[self.lost_node]
        self.lost_claim = field(claim(self.lost_broker), ".metadata.uid")

    def class_cannot_grow(self):
        self.fill(75)
        wait_for_event("VolumeCannotGrow", "must support resize")

    def quota_refuses(self):
        kubectl("create", "quota", "storage", f"--hard={STORAGE_CLASS}.storageclass.storage.k8s.io/requests.storage=1600Mi")
        wait_for("the quota's usage", lambda: field("quota/storage", ".status.used"))
        self.driver.allow_expansion()
        wait_for_event("VolumeCannotGrow", "exceeded quota")

    def rights_are_missing(self):
        def allow(verbs):
            kubectl("patch", ROLE, "--type=json", "-p", json.dumps([{"op": "replace", "path": "/rules/0/verbs", "value": verbs}]))

        verbs = json.loads(field(ROLE, ".rules[0].verbs"))
        allow(["get"])
        try:
            wait_for_event("VolumeCannotGrow", "cannot patch resource")
        finally:
            allow(verbs)

    def full_volume_grows(self):
        """The broker refuses records, and accepts them again without a restart."""
        def accepts_records():
            script = "echo a | strom produce single --timeout 3s && echo accepted || true"
            return "accepted" in kubectl("exec", f"deploy/{RELEASE}-gateway", "--", "sh", "-c", script)

        process = ".status.containerStatuses[0].containerID"
        before = field(pod(self.filled_broker), process)
        self.create_topic_on("single", self.filled_broker)
        wait_for("an accepted record", accepts_records)
        self.fill(97)
        wait_for("a refused record", lambda: not accepts_records())
        kubectl("delete", "quota", "storage")
        wait_for_capacity(self.filled_broker, GROWN_SIZE)
        wait_for("an accepted record", accepts_records)
        assert field(pod(self.filled_broker), process) == before, "the broker has restarted"

    def limit_is_reached(self):
        self.fill(75)
        wait_for_capacity(self.filled_broker, SIZE_MAX)
        self.fill(75)
        wait_for_event("VolumeCannotGrow", f"its limit is {SIZE_MAX}")
        self.fill(0)
        # Claims of this age follow the largest one.
        for broker in range(3):
            wait_for_capacity(broker, SIZE_MAX)

    def node_is_down(self):
        """The pod is Pending, but the node may return with its disk."""
        self.create_topic_on("needed", self.lost_broker)
        output(*self.node_command, "off", self.lost_node)
        self.is_degraded = True
        kubectl("cordon", self.lost_node)
        kubectl("delete", pod(self.lost_broker), "--grace-period=0", "--force")
        wait_for("a Pending pod", lambda: field(pod(self.lost_broker), ".status.phase") == "Pending")
        wait_for_event("VolumeNotReplaced", "still exists")
        self.expect_claim_is_kept()

    def partition_needs_the_volume(self):
        kubectl("delete", "node", self.lost_node)
        wait_for_event("VolumeNotReplaced", "may need its replica")
        self.expect_claim_is_kept()

    def volume_is_replaced(self):
        """If the node was the only one of its zone, the replacement waits until the pod may start in another zone."""
        self.driver.provide(self.nodes[1], SIZE)
        strom("topic", "delete", "needed", "--yes")
        zone = field(claim(self.lost_broker), ".metadata.annotations.strom/zone")
        if zone and not kubectl("get", "nodes", f"--selector=topology.kubernetes.io/zone={zone}", "-o", "name"):
            wait_for_event("VolumeNotReplaced", f"zone {zone} has no ready node")
            self.expect_claim_is_kept()
            kubectl("annotate", claim(self.lost_broker), "strom/zone-")
        wait_for("a new claim", lambda: field(claim(self.lost_broker), ".metadata.uid") not in ("", self.lost_claim))
        wait_for_event("VolumeReplaced", "copies its replicas to a new volume")
        wait_for_capacity(self.lost_broker, SIZE_MAX)
        strom("cluster", "health", "--exit-when-healthy")
        self.is_degraded = False

    def node_returns(self):
        """The broker stays on its new volume, and every record is there once."""
        output(*self.node_command, "on", self.lost_node)
        wait_for("the node", lambda: field(f"node/{self.lost_node}", '.status.conditions[?(@.type=="Ready")].status') == "True")
        self.load.wait_acked(100)
        assert field(pod(self.lost_broker), ".spec.nodeName") == self.nodes[1]
        self.end_load()
        self.check_records()

    def remove(self):
        if self.driver and not self.keep:
            self.driver.remove(self.lost_node)
        super().remove()
