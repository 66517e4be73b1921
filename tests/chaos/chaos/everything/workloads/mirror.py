"""A source cluster, and a mirror that copies its topics to the live cluster, which is the target.

The names of the features that use the mirror begin with `mirror-`, so their methods are called after those of `Mirror`.
"""

import json
import subprocess
import threading
import time
from collections import defaultdict
from collections.abc import Callable

from confluent_kafka import Producer

from chaos.cluster import ScenarioFailed, wait_for
from chaos.everything.backup import CommandFailed
from chaos.everything.client import BROKER, FAILURES
from chaos.everything.kafka_nodes import KafkaNodes
from chaos.everything.ledger import NEVER, Period, Topic
from chaos.everything.mirror_checker import SOURCE, Relation, Write
from chaos.everything.nodes import DEADLINE_S, Nodes
from chaos.everything.run import Run, Workload
from chaos.everything.workloads.producers import flush
from harness.nodes import environment

NAME, GROUP, SCHEMAS = "old", "moving", "_schemas"
SESSION_MS = 15_000
# A promotion without --force first observes the source for a minute.
PROMOTION_DEADLINE_S = DEADLINE_S + 60
SOURCE_SETTINGS = {
    "replica.lag.time.max.ms": 4000, "leader.imbalance.check.interval.seconds": 3, "auto.create.topics.enable": "false",
    "offsets.topic.num.partitions": 1, "offsets.topic.replication.factor": 2, "group.initial.rebalance.delay.ms": 0,
    "group.consumer.min.heartbeat.interval.ms": 1000, "group.consumer.heartbeat.interval.ms": 1000,
    "group.consumer.min.session.timeout.ms": 6000, "group.consumer.session.timeout.ms": SESSION_MS,
}
STROM_SETTINGS = {"strom.cpu.nice": 0, "strom.broker.session.timeout.ms": 3000, "strom.shutdown.timeout.ms": 500}
# The command that `strom mirror describe` recommends for a compacted copy that has fallen too far behind.
RECOPY = "strom mirror recopy"


class Application:
    """A client of the source that an operator can stop. It holds `busy` while it can change the source."""

    def __init__(self) -> None:
        self.busy, self.is_stopped = threading.Lock(), False

    def stop(self) -> None:
        self.is_stopped = True
        with self.busy:
            pass


class Mirror(Workload):
    name, probability = "mirror", 0.35

    def __init__(self, run: Run) -> None:
        super().__init__(run)
        self.forwards, self.is_standby = "mirror-forwarding" in run.features, "mirror-standby" in run.features
        # The topics that clients use, and that are promoted.
        self.topics: list[Topic] = []
        # The names of further topics that are promoted and reverted with them.
        self.companions: list[str] = []
        # The groups that move.
        self.groups = [GROUP]
        # Held while an operator changes the state of the topics, or relies on it.
        self.operating = threading.Lock()
        # The producers stop before a promotion, so --force only saves the minute for which the command would wait.
        self.force = [] if "mirror-unforced" in run.features else ["--force"]
        self.producers: list[Application] = []
        self.group = Application()
        self.accepts_writes, self.relation = self.forwards, Relation.SAME
        # From the request for a promotion or failover until the end of the revert.
        self.switched: list[Period] = []
        self.writes: defaultdict[tuple[str, int], list[Write]] = defaultdict(list)
        # The offsets that the source appended while it refused writes with acks=all.
        self.refusing: defaultdict[tuple[str, int], list[range]] = defaultdict(list)

    def configure(self) -> None:
        run = self.run
        directory, port = run.nodes.dir.with_name("source"), run.nodes.base_port + 200
        if "kafka-source" in run.features:
            self.source: Nodes = KafkaNodes(directory, port)
        else:
            self.source = Nodes(directory, run.nodes.binary, port, brokers=2)
            self.source.settings |= STROM_SETTINGS
        self.source.settings |= SOURCE_SETTINGS
        run.clusters.append(self.source)
        (directory / f"{NAME}.properties").write_text(f"bootstrap.servers={self.source.bootstrap}\n")
        run.nodes.settings["strom.mirror.config.dir"] = directory

    def prepare(self) -> None:
        """While a broker of the source is down, only the second topic accepts writes with acks=all."""
        self.source.start(*self.source.all)
        self.topics = [self.create("mirrored", 2, min_in_sync=2), self.create("mirrored-available", 1, min_in_sync=1)]

    def create(self, name: str, partitions: int, min_in_sync: int, is_compacted: bool = False) -> Topic:
        config = {"min.insync.replicas": str(min_in_sync)} | ({"cleanup.policy": "compact"} if is_compacted else {})
        topic = Topic(name, partitions, config, replicas=2, is_shared=False, is_mirrored=True, may_be_compacted=is_compacted)
        return self.run.create(topic, self.source.client)

    def start(self) -> None:
        mode = ["--forward-writes"] * self.forwards + ["--standby"] * self.is_standby
        excluded = [] if "mirror-registry" in self.run.features else ["--exclude-topics", SCHEMAS]
        self.command("create", "--groups", ",".join(self.groups), *excluded, *mode)
        for topic in self.all_topics():
            wait_for(f"{topic.name} is copied", lambda: self.run.nodes.leader(topic.name, 0), DEADLINE_S)
            topic.exists = Period()

    def all_topics(self) -> list[Topic]:
        return [topic for ledger in self.run.ledgers for topic in ledger.topics + ledger.internal_topics if topic.is_mirrored]

    def switching(self) -> list[str]:
        """The names of the topics that are promoted."""
        return [topic.name for topic in self.topics] + self.companions

    def is_switched(self) -> bool:
        return any(period.end == NEVER for period in self.switched)

    def relation_of(self, topic: Topic) -> Relation:
        return self.relation if topic.name in self.switching() else Relation.SAME

    def has_same_ends(self, topic: Topic) -> bool:
        """Raises an error that names the difference."""
        for key in ((topic.name, partition) for partition in range(topic.partitions)):
            ends = [cluster.leader(*key).offset(*key) for cluster in (self.source, self.run.nodes)]
            if ends[0] != ends[1]:
                raise CommandFailed(f"{key} ends at {ends[0]} in the source, and at {ends[1]} in the target")
        return True

    def partitions(self) -> list[tuple[Topic, int]]:
        return [(topic, partition) for topic in self.topics for partition in range(topic.partitions)]

    def cluster(self, side: str) -> Nodes:
        return self.source if side == SOURCE else self.run.nodes

    def isr_sizes(self) -> set[int]:
        return {len(placement.in_sync) for placement in self.source.client.placements().values()}

    def client_config(self, side: str) -> dict[str, object]:
        return self.run.client_config(self.source if side == SOURCE else None)

    def attempt(self, verb: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        nodes = self.run.nodes
        if verb in ("append-late", "check", "move", "move-registry", "plan", "recopy"):
            arguments += ("--source-config", str(self.source.dir / f"{NAME}.properties"))
        return subprocess.run(
            [nodes.binary, "mirror", verb, NAME, *arguments, "-b", nodes.bootstrap], env=environment(nodes.access_key),
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=2 * DEADLINE_S, check=False,
        )

    def command(self, verb: str, *arguments: str) -> str:
        done = self.attempt(verb, *arguments)
        if done.returncode:
            raise CommandFailed(f"strom mirror {verb}: {' '.join(done.stderr.split())[-400:]}")
        return done.stdout

    def states(self) -> dict[str, str]:
        """The state of each topic. None may diverge. Only a copy whose tombstones expire may fail, and is copied again."""
        described = json.JSONDecoder().raw_decode(self.command("describe", "--partitions", "-o", "json"))[0][0]
        broken = [each for each in described["partitions"] if each["state"] in ("FAILED", "DIVERGED")]
        expiring = {topic.name for topic in self.all_topics() if "delete.retention.ms" in topic.config}
        behind = {each["topic"] for each in broken if each["state"] == "FAILED" and RECOPY in each["detail"]} & expiring
        if unexpected := [each for each in broken if each["topic"] not in behind]:
            raise ScenarioFailed(f"the mirror has given up: {unexpected}")
        for name in sorted(behind):
            # The command refuses while the source is down. The topic then stays FAILED, and can still be failed over.
            done = self.attempt("recopy", "--topics", name, "--yes")
            self.run.log(f"mirror: recopy {name}: exit code {done.returncode} {' '.join(done.stderr.split())[-200:]}")
            if not done.returncode:
                self.run.figures["recopies"] += 1
        return {topic["topic"]: topic["state"] for topic in described["topics"]}

    def wait(self, what: str, condition: Callable[[], object], seconds: float = DEADLINE_S) -> None:
        """Faults can delay a mirror for as long as they last, so the deadline begins when they end."""
        deadline, last = time.monotonic() + seconds, None
        while time.monotonic() < deadline and not self.run.nodes.is_destroyed:
            try:
                if condition():
                    return
            except (CommandFailed, *FAILURES) as failure:
                last = failure
            if not self.run.calm.is_set():
                deadline = time.monotonic() + seconds
            time.sleep(0.2)
        raise ScenarioFailed(f"timeout {seconds} s after the last fault: {what} (last error: {last!r})")


class KafkaSource(Workload):
    """The source is Apache Kafka instead of Strom. No seed chooses it, because it needs Java and more time."""

    name, needs, probability = "kafka-source", ("mirror",), 0


class Forwarding(Workload):
    name, needs = "mirror-forwarding", ("mirror",)


class Standby(Workload):
    name, needs, gives_way_to, probability = "mirror-standby", ("mirror",), ("mirror-forwarding",), 0.5


class Backlog(Workload):
    """A topic that is so large for the throttle that its copy lasts until the steady load begins."""

    name, needs, probability = "mirror-backlog", ("mirror",), 0.4
    BYTES_PER_SECOND, RECORD_BYTES = 32_000, 8000

    def prepare(self) -> None:
        run, mirror = self.run, self.run.workload(Mirror)
        # The throttle applies to each broker, so each one gets a partition.
        topic = mirror.create("mirrored-backlog", len(run.nodes.brokers), min_in_sync=1)
        producer = Producer(mirror.client_config(SOURCE) | {"enable.idempotence": True, "batch.num.messages": 2})
        for _ in range(int((run.options.seconds + 110) * self.BYTES_PER_SECOND / self.RECORD_BYTES)):
            for partition in range(topic.partitions):
                record = run.ledger.add(topic, partition, b"old", self.RECORD_BYTES, self.name)
                producer.produce(topic.name, record.value, record.key, partition, headers={"id": str(record.id)})
        flush(run, producer)
        self.throttle(str(self.BYTES_PER_SECOND))

    def steady_begins(self) -> None:
        self.throttle(None)

    def throttle(self, rate: str | None) -> None:
        config = {"mirror.replication.throttled.rate": rate}
        self.run.retry("set the throttle", lambda: self.run.client.configure(BROKER, "", config))
