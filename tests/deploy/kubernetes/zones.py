"""Tests a release with zones.enabled, first with free-standing gateways only, then with broker.gateway.enabled.

The cluster needs Kubernetes 1.35 or later, and exactly three nodes with different values of the label
topology.kubernetes.io/zone. The test does not set labels. It cordons the first node for a while, and reads the nodes'
traffic counters from pods with hostNetwork, so nothing else may use the nodes' network. It writes about 1.5 GB.

The clients are `strom produce` and `strom consume` in pods. They have no client.rack.
"""

import collections
import contextlib
import json
import re
import subprocess
import time

from security import NAMESPACE, RELEASE, kubectl, output, strom

from console import port_forward
from harness.ports import DIRECT
from harness.waiting import Wait

ZONE_LABEL = "topology.kubernetes.io/zone"
RECORD_BYTES, MEASURED_RECORDS = 10_000, 4_000
# Two followers, and the way to the leader, which is in another zone for two of three partitions.
CROSSINGS, CROSSINGS_TOLERANCE = 2 + 2 / 3, 0.15
# The nodes' bytes for each byte of Strom's counters. The nodes also count headers, heartbeats and Kubernetes' own
# traffic. A single consumer group that reads from other zones without being counted would add 0.25.
NODE_RATIO_MIN, NODE_RATIO_MAX = 0.98, 1.15
WAIT_MAX = 60
wait_for = Wait(WAIT_MAX, every=1)
# Gateways close the connections from an outage 30 s after its end.
RETURN_SECONDS = 35
# Writes up to 200 records per second with the keys NAME-0, NAME-1, ..., until COUNT is reached or /tmp/stop exists.
PRODUCER = f"""
value=$(printf %0{RECORD_BYTES}d 0) n=0
{{
  while [ $n -lt $COUNT ] && [ ! -e /tmp/stop ]; do
    echo "$NAME-$n:$value"
    n=$((n + 1))
    [ $((n % 20)) -ne 0 ] || sleep 0.1
  done
  echo "written=$n" >&2
}} | strom produce $TOPIC --key-separator : --timeout {WAIT_MAX}s
"""
CONSUMER = f"exec strom consume $TOPIC --group $NAME --format '%k\\n' --timeout {WAIT_MAX}s > /tmp/keys"


def zone_labels(nodes):
    """Returns the zone of each node, or None for a node without the label."""
    items = json.loads(output("kubectl", "get", "nodes", "-o", "json"))["items"]
    return [node["metadata"]["labels"].get(ZONE_LABEL) for node in items if node["metadata"]["name"] in nodes]


def pods(tier, *more):
    selector = f"app.kubernetes.io/component={tier}"
    return kubectl("get", "pods", "-o", "name", "-l", selector, *more).split()


def start_pod(name, node, image, script, variables=(), **more):
    """Starts a script on a node, also if the node is cordoned. The network policies treat the pod as any client."""
    variables = {"NAME": name, "STROM_BOOTSTRAP_SERVERS": f"{RELEASE}:9092", **dict(variables)}
    container = {"name": "main", "image": image, "imagePullPolicy": "IfNotPresent", "command": ["sh", "-ec", script],
                 "env": [{"name": key, "value": str(value)} for key, value in variables.items()]}
    spec = {"nodeName": node, "containers": [container], "restartPolicy": "Never", "terminationGracePeriodSeconds": 1,
            "enableServiceLinks": False, "automountServiceAccountToken": False, **more}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    # Validation would download the API's schema, which the nodes count as traffic.
    output("kubectl", "-n", NAMESPACE, "create", "--validate=false", "-f", "-", input=json.dumps(pod))


def wait_ready(*names):
    kubectl("wait", "--for=condition=Ready", f"--timeout={WAIT_MAX}s", *(f"pod/{name}" for name in names))


def counter(pod, pattern):
    """Returns the sum of the pod's metrics whose names match the pattern."""
    with port_forward(NAMESPACE, pod, 9644) as address:
        text = DIRECT.open(f"http://{address}/metrics", timeout=30).read().decode()
    values = re.findall(rf"^{pattern}(?:{{.*}})? (\S+)$", text, re.MULTILINE)
    assert values, f"{pod} has no metric {pattern}"
    return sum(map(float, values))


def cross_rack_bytes():
    return sum(counter(pod, r"strom_\w+_cross_rack_\w+_bytes_total") for pod in pods("broker") + pods("gateway"))


def sent_bytes(pod):
    """Returns the bytes that the pod's node has sent on the interface of its default route."""
    text = kubectl("exec", pod, "--", "cat", "/proc/net/route", "/proc/net/dev")
    interface = re.search(r"^(\S+)\t00000000\t", text, re.MULTILINE).group(1)
    # Eight columns for received traffic come first.
    return int(re.search(rf"^ *{re.escape(interface)}:(.*)$", text, re.MULTILINE).group(1).split()[8])


class Load:
    """A topic with a consumer group on each node. Producers run on the first node, one after another."""

    def __init__(self, topic, nodes, image):
        self.topic, self.node, self.image = topic, nodes[0], image
        self.producers, self.acknowledged = [], set()
        self.consumers = [f"{topic}-consumer-{n}" for n in range(len(nodes))]
        strom("topic", "create", topic, "--partitions", "6")
        for name, node in zip(self.consumers, nodes):
            start_pod(name, node, image, CONSUMER, {"TOPIC": topic})
        wait_ready(*self.consumers)

    def consumed(self, consumer):
        # The last line may be incomplete.
        return set(kubectl("exec", consumer, "--", "cat", "/tmp/keys").split("\n")[:-1])

    def wait_consumed(self, count):
        """Waits until each group has read the first `count` records of the last producer. Returns their keys."""
        keys = {f"{self.producers[-1]}-{n}" for n in range(count)}
        for consumer in self.consumers:
            wait_for(f"{consumer} reads {count} records", lambda: keys <= self.consumed(consumer))
        return keys

    def wait_progress(self):
        """Waits until each group has read two more seconds of records, from all partitions."""
        prefix = f"{self.producers[-1]}-"
        keys = set().union(*map(self.consumed, self.consumers))
        self.wait_consumed(max((int(key.removeprefix(prefix)) for key in keys if key.startswith(prefix)), default=0) + 400)

    def start_producer(self, count):
        self.producers.append(f"{self.topic}-producer-{len(self.producers)}")
        start_pod(self.producers[-1], self.node, self.image, PRODUCER, {"TOPIC": self.topic, "COUNT": count})

    def finish_producer(self):
        """Waits until the producer has ended. All its records must be acknowledged, and read by each group."""
        name = self.producers[-1]

        def phase():
            return kubectl("get", "pod", name, "-o", "jsonpath={.status.phase}")

        wait_for(f"{name} ends", lambda: phase() in ("Succeeded", "Failed"))
        assert phase() == "Succeeded", f"{name} has failed"
        self.acknowledged |= self.wait_consumed(int(re.search(r"written=(\d+)", kubectl("logs", name)).group(1)))

    @contextlib.contextmanager
    def producing(self):
        """Runs a producer during the block. Clients must make progress before and after it."""
        self.start_producer(10**9)
        try:
            self.wait_progress()
            yield
            self.wait_progress()
        finally:
            # This fails if the producer has ended, which must not hide the reason.
            subprocess.run(["kubectl", "-n", NAMESPACE, "exec", self.producers[-1], "--", "touch", "/tmp/stop"], capture_output=True)
        self.finish_producer()

    def check_topic(self, consumer):
        """Reads the whole topic in the pod of a consumer. It must contain each acknowledged record once."""
        printed = kubectl("exec", consumer, "--", "strom", "consume", self.topic, "--exit-at-end", "--format", r"%k\n")
        counts = collections.Counter(printed.split())
        wrong = {key: counts[key] for key in self.acknowledged if counts[key] != 1}
        assert not wrong, f"{len(wrong)} records are lost or duplicated, such as {list(wrong.items())[:5]}"

    def print_logs(self):
        for name in self.producers[-1:] + self.consumers:
            print(f"---- {name}", flush=True)
            subprocess.run(["kubectl", "-n", NAMESPACE, "logs", "--tail=8", name])


class ZonesTest:
    """The steps, with the interface of ReleaseTest."""

    def __init__(self, release, image, log):
        self.release, self.nodes, self.image, self.log = release, release.nodes, image, log
        self.node_pods = [f"node-{n}" for n in range(len(self.nodes))]
        self.load = None
        self.steps = [self.install, self.traffic, self.stopped_gateway, self.restarted_gateways, self.stopped_broker,
                      self.gateways_in_brokers, self.direct_traffic, self.zero_copy, self.stopped_broker_with_gateway]

    def wait_healthy(self):
        self.release.wait_updated()
        strom("cluster", "health", "--exit-when-healthy")

    def measure(self):
        """Compares Strom's counters with those of the nodes. No producer runs while they are read."""
        # Reading the metrics is traffic, too, so the nodes' counters are read in between.
        counted = -cross_rack_bytes()
        sent = -sum(map(sent_bytes, self.node_pods))
        self.load.start_producer(MEASURED_RECORDS)
        self.load.finish_producer()
        sent += sum(map(sent_bytes, self.node_pods))
        counted += cross_rack_bytes()
        produced = MEASURED_RECORDS * RECORD_BYTES
        self.log(f"{produced / 1e6:.0f} MB produced, zone crossings per byte: {counted / produced:.2f} by Strom's counters, "
                 f"{sent / produced:.2f} by the nodes' interfaces")
        assert abs(counted / produced - CROSSINGS) <= CROSSINGS_TOLERANCE, f"expected {CROSSINGS:.2f} crossings per byte"
        assert NODE_RATIO_MIN <= sent / counted <= NODE_RATIO_MAX, f"the nodes have sent {sent / counted:.2f} times the counted bytes"

    def outage(self, tier):
        """Stops the pod of a tier in the producer's zone. Its replacement waits until the node is uncordoned."""
        node = self.nodes[0]
        pod, = pods(tier, f"--field-selector=spec.nodeName={node}")
        with self.load.producing():
            output("kubectl", "cordon", node)
            try:
                kubectl("delete", pod)
                self.load.wait_progress()
            finally:
                output("kubectl", "uncordon", node)
            self.wait_healthy()

    # The steps in order.

    def install(self):
        """With hard anti-affinity, each node has one broker and one gateway."""
        self.release.upgrade(zones__enabled="true", broker__podAntiAffinity="hard", gateway__podAntiAffinity="hard")
        for name, node in zip(self.node_pods, self.nodes):
            start_pod(name, node, self.image, "exec sleep infinity", hostNetwork=True)
        wait_ready(*self.node_pods)
        self.wait_healthy()
        racks = {broker["rack"] for broker in json.loads(strom("broker", "list", "-o", "json"))["brokers"]}
        assert racks == set(zone_labels(self.nodes)), f"the brokers have the racks {racks}; before 1.35, Kubernetes does not label pods"
        self.load = Load("shared", self.nodes, self.image)

    def traffic(self):
        self.measure()

    def stopped_gateway(self):
        self.outage("gateway")

    def restarted_gateways(self):
        """Each zone is without a gateway for a moment. Afterwards, the consumers must be in their own zones again."""
        with self.load.producing():
            kubectl("rollout", "restart", f"deploy/{RELEASE}-gateway")
            self.wait_healthy()
            time.sleep(RETURN_SECONDS)
        self.measure()

    def stopped_broker(self):
        self.outage("broker")

    def gateways_in_brokers(self):
        with self.load.producing():
            self.release.upgrade(broker__gateway__enabled="true")
            self.wait_healthy()
        self.load.check_topic(self.load.consumers[0])

    def direct_traffic(self):
        """Uses new clients and a new topic, because the outages have moved connections and leaders to other zones."""
        kubectl("delete", "pod", "--wait=false", *self.load.consumers)
        self.load = Load("direct", self.nodes, self.image)
        self.measure()

    def zero_copy(self):
        """Reads the topic again in each zone. Brokers copy records that are new, or that they read for the first time."""
        def sent():
            return [counter(pod, "strom_gateway_zero_copy_bytes_total") for pod in pods("broker")]

        def has_grown():
            for consumer in self.load.consumers:
                self.load.check_topic(consumer)
            return all(now > earlier for now, earlier in zip(sent(), before))

        before = sent()
        wait_for("each broker sends records without a copy", has_grown)

    def stopped_broker_with_gateway(self):
        self.outage("broker")
        self.load.check_topic(self.load.consumers[0])

    def run(self, step):
        started = time.monotonic()
        try:
            step()
        except Exception:
            if self.load:
                self.load.print_logs()
            raise
        self.log(f"{step.__name__}: {time.monotonic() - started:.0f} s")

    def end_load(self):
        """The clients are deleted with the namespace."""

    def remove(self):
        self.release.remove()
