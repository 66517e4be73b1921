"""Installs release 0.4 with values-production.yaml, backups and a steady load. Upgrades it, rolls back, upgrades again and
raises the feature level. Then deletes pods for an hour, and restores the last backup into a new cluster.

One pod of each kind is never deleted, so that a leak can show in its memory and open files. The object store runs on this
machine, so pods must be able to reach the address from which it reaches the nodes.
"""

import collections
import contextlib
import datetime
import gc
import json
import pathlib
import random
import socket
import tempfile
import time

from security import NAMESPACE, PORT, RELEASE, TOPIC, kubectl, output, staying_pods, strom
from volumes import WAIT_MAX, wait_for

from chaos import growth
from harness import s3

RECORDS_PER_SECOND, RECORD_BYTES = 200, 1000
# Between the recovery from one deletion and the next.
PAUSE = 20
LEVELS = (9, 10)
TOLERANCES = {"MiB": growth.MEMORY_MIB, "open files": growth.OPEN_FILES}


def feature_level() -> int:
    features = json.loads(strom("features", "describe", "-o", "json"))["features"]
    return next(feature["finalized"] for feature in features if feature["name"] == "strom.version")


def active_controller() -> str:
    replicas = json.loads(strom("quorum", "status", "-o", "json"))["replicas"]
    return next(f"{RELEASE}-controller-{replica['id'] - 9000}" for replica in replicas if replica["role"] == "leader")


def pods() -> dict[str, list[str]]:
    """The names of the running pods, by component."""
    found = collections.defaultdict(list)
    for pod in staying_pods("--field-selector=status.phase=Running"):
        found[pod["labels"]["app.kubernetes.io/component"]].append(pod["name"])
    return found


def usage(pod: str) -> dict[str, float]:
    """The memory of the pod's process without cached files, and its open files."""
    script = "test \"$(cat /proc/1/comm)\" = strom && grep RssAnon /proc/1/status && ls /proc/1/fd | wc -l"
    _, kibibytes, _, files = kubectl("exec", pod, "--", "sh", "-c", script).split()
    return {"MiB": int(kibibytes) / 1024, "open files": int(files)}


def assert_no_restarts() -> None:
    for pod in json.loads(kubectl("get", "pods", "-o", "json"))["items"]:
        for container in pod["status"].get("containerStatuses", []):
            assert not container["restartCount"], f"{pod['metadata']['name']} has crashed: {container['lastState']}"


class Soak:
    """Steps for ReleaseTest."""

    def __init__(self, options, helm, addresses):
        super().__init__(options, helm, addresses)
        self.current, self.released = (options.image, self.chart), (options.soak[0], pathlib.Path(options.soak[1]))
        self.minutes, self.samples = options.minutes, collections.defaultdict(list)
        self.servers = contextlib.ExitStack()
        self.files = ["values-production.yaml"]
        # The nodes of a test cluster are too small for the production's requests. The limits stay.
        for tier in ("controller", "broker", "gateway"):
            self.values |= {f"{tier}.resources.requests.cpu": "100m", f"{tier}.resources.requests.memory": "256Mi"}
        self.values |= {"backup.enabled": "true", "objectStore.url": f"s3://{s3.BUCKET}/soak", "objectStore.existingSecret": "s3",
                        "objectStore.options": self.start_object_store(next(iter(addresses.values())))}
        self.steps = [self.install_released, self.upgrade_release, self.roll_back, self.upgrade_release, self.raise_feature_level,
                      self.delete_pods, self.usage_stops_growing, self.nothing_is_lost, self.last_backup_restores]

    def start_object_store(self, node: str) -> str:
        """Returns the options with which brokers reach it."""
        with socket.socket(type=socket.SOCK_DGRAM) as route:
            route.connect((node, PORT))
            host = route.getsockname()[0]
        python = s3.install()
        scratch = pathlib.Path(self.servers.enter_context(tempfile.TemporaryDirectory()))
        port = self.servers.enter_context(s3.seaweedfs(scratch, volumes=200, host=host))
        create = f"from harness import s3; s3.client('s3', {port}, '{host}').create_bucket(Bucket=s3.BUCKET)"
        output(python, "-c", create, env=s3.environment())
        return f"{{aws_endpoint=http://{host}:{port},aws_allow_http=true,aws_region=us-east-1}}"

    def remove(self):
        super().remove()
        self.servers.close()

    def use(self, image: str, chart: pathlib.Path) -> None:
        self.values["image.repository"], _, self.values["image.tag"] = image.rpartition(":")
        self.chart = chart

    def create_namespace(self) -> None:
        output("kubectl", "create", "namespace", NAMESPACE)
        access, secret = s3.KEYS
        kubectl("create", "secret", "generic", "s3", f"--from-literal=AWS_ACCESS_KEY_ID={access}",
                f"--from-literal=AWS_SECRET_ACCESS_KEY={secret}")

    def start_load(self):
        from chaos.load import Load

        # A collection of the long history would stop the producers, and count as a slow acknowledgement.
        gc.disable()
        self.load = Load(self.cluster, self.history, TOPIC, "soak", producers=2, rate=RECORDS_PER_SECOND / 2, size=RECORD_BYTES).start()
        self.load.wait_acked(100)

    def assert_runs(self, image: str, level: int) -> None:
        def images() -> set[str]:
            return set(kubectl("get", "pods", "--field-selector=status.phase=Running", "-o", "jsonpath={..spec.containers[*].image}").split())

        wait_for(f"all pods run {image}", lambda: images() == {image})
        assert feature_level() == level
        self.wait_for_restore_point()
        assert_no_restarts()

    def wait_for_restore_point(self) -> None:
        now = datetime.datetime.now(datetime.UTC)
        if self.load.stopping.is_set():
            # A cluster without changes takes no restore points.
            strom("topic", "create", "last-change")

        def is_taken() -> bool:
            try:
                listed = kubectl("exec", f"{RELEASE}-broker-0", "--", "strom", "backup", "list", "--config=/etc/strom/broker.properties", "-o", "json")
            except AssertionError as error:
                # The command reads the object store, and fails until the first restore point is there.
                print(f"kubernetes: {error}", flush=True)
                return False
            return datetime.datetime.fromisoformat(json.loads(listed)["last"]) > now

        wait_for("a new restore point", is_taken)

    # The steps in order.

    def install_released(self):
        self.use(*self.released)
        self.create_namespace()
        self.install()
        self.assert_runs(self.released[0], LEVELS[0])

    def upgrade_release(self):
        self.use(*self.current)
        self.upgrade()
        self.assert_runs(self.current[0], LEVELS[0])

    def roll_back(self):
        self.rollback()
        self.assert_runs(self.released[0], LEVELS[0])

    def raise_feature_level(self):
        strom("features", "upgrade")
        self.assert_runs(self.current[0], LEVELS[1])

    def delete_pods(self):
        active = active_controller()
        spared = [min(set(names) - {active}) for names in pods().values()]
        chance, deleted = random.Random(1), collections.Counter()
        end = time.monotonic() + self.minutes * 60
        while time.monotonic() < end:
            victims = sorted((component, name) for component, names in pods().items() for name in names if name not in spared)
            component, name = chance.choice(victims) if deleted else ("controller", active)
            assert_no_restarts()
            seen = len(self.load.latencies)
            deleted["active controller" if name == active_controller() else component] += 1
            kubectl("delete", "pod", name)
            wait_for("the pod is replaced", lambda: len(pods()[component]) == 3)
            self.wait_updated()
            self.cluster.wait_in_sync(TOPIC, WAIT_MAX)
            if active_controller() in spared:
                # Otherwise, no later deletion would hit the active controller.
                strom("quorum", "transfer-leader")
            self.load.wait_acked(PAUSE * RECORDS_PER_SECOND, PAUSE + WAIT_MAX)
            if (slowest := max(self.load.latencies[seen:])) > self.ack_max:
                print(f"kubernetes: {time.strftime('%T')} after {name} was deleted, an acknowledgement took {slowest:.1f} s", flush=True)
            for pod in spared:
                for what, amount in usage(pod).items():
                    self.samples[pod, what].append(amount)
        print(f"kubernetes: deleted pods: {dict(deleted)}", flush=True)
        self.assert_runs(self.current[0], LEVELS[1])

    def usage_stops_growing(self):
        assert self.samples
        growing = []
        for (pod, what), samples in self.samples.items():
            course = ", ".join(f"{median:.1f}" for median in growth.medians(samples, growth.PERIODS))
            print(f"kubernetes: {pod}: {course} {what}", flush=True)
            if growth.keeps_growing(samples, TOLERANCES[what]):
                growing.append((pod, what))
        assert not growing, growing

    def nothing_is_lost(self):
        self.end_load()
        self.wait_for_restore_point()
        self.check_records()

    def last_backup_restores(self):
        """The restored cluster has every acknowledged record at its offset, and the group's committed offsets."""
        committed = self.cluster.committed(self.load.group, TOPIC, self.load.partitions)
        assert len(committed) == self.load.partitions, committed
        output(self.helm, "uninstall", RELEASE, "-n", NAMESPACE, "--wait")
        output("kubectl", "delete", "namespace", NAMESPACE)
        self.create_namespace()
        self.upgrade(restore__from=self.values["objectStore.url"])
        strom("cluster", "health", "--exit-when-healthy")
        self.cluster._admin, self.cluster._readers = None, {}
        self.history.events = [event for event in self.history.events if event["proc"] != "final"]
        self.check_records()
        assert self.cluster.committed(self.load.group, TOPIC, self.load.partitions) == committed
