"""The state of one run, and the three kinds of parts that it consists of: workloads, faults and checks."""

import contextlib
import dataclasses
import random
import threading
import time
import traceback
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

from chaos.cluster import ScenarioFailed, client_logger, wait_for
from chaos.everything.client import FAILURES, TOPIC_ALREADY_EXISTS, Client, Log, Refused
from chaos.everything.diagnosis_checker import NOTICE_S, WAIT_S, Impact
from chaos.everything.layout import LiveNodes
from chaos.everything.ledger import NEVER, Ledger, Period, Topic
from chaos.everything.log_checker import Anomaly
from chaos.everything.nodes import DEADLINE_S, Nodes
from chaos.everything.outage import Outage
from chaos.s3_server import S3Server
from harness.network import Network
from harness.nodes import Node

BUCKET = "live"
# A wrong address of the object store has this suffix.
TYPO = "-typo"
TRASH_RETENTION = "strom.trash.retention.ms"
# The topic configs that topics inherit, and their keys in the nodes' files.
INHERITED = {"retention.ms": "log.retention.ms", "min.insync.replicas": "min.insync.replicas"}


@dataclasses.dataclass(frozen=True)
class Options:
    seconds: float
    # The number of whole clusters that are restored.
    moments: int
    # The faults continue until there were this many network faults.
    network_faults: int
    # The longest pause that a client may have during a network fault.
    pause_limit_s: float
    # Only events may remain among the findings this long after the last repair.
    settle_limit_s: float
    # Only runs with network faults have one.
    network: Network | None
    # The safeguard that is switched off.
    mutant: str | None = None


class Run:
    def __init__(self, context: Any, options: Options, features: set[str], nodes: LiveNodes, store: S3Server) -> None:
        self.context, self.options, self.features = context, options, features
        self.nodes, self.client, self.store = nodes, nodes.client, store
        # All clusters that end with the run.
        self.clusters: list[Nodes] = [nodes]
        self.workloads: list[Workload] = []
        self.checks: list[Check] = []
        # The addresses and credentials with which client libraries reach the live cluster.
        self.librdkafka_access: dict[str, object] = {"bootstrap.servers": nodes.bootstrap}
        self.java_access = dict(self.librdkafka_access)
        self.ledger = Ledger()
        # Also that of the workloads that begin in the source of a mirror.
        self.ledgers = [self.ledger]
        # Keeps the names of these workloads' shared topics and transactional ids apart from the others.
        self.name_prefix = ""
        self.violations: defaultdict[str, list[str]] = defaultdict(list)
        self.figures: Counter[str] = Counter()
        # What the check of the live cluster has read after the clients stopped.
        self.final_logs: dict[tuple[str, int], Log] = {}
        # The last one is the prefix of strom.object.store.url.
        self.prefixes = ["first"]
        self.fault_periods: list[Period] = []
        # What the faults have hit.
        self.impacts: list[Impact] = []
        # A lane holds its lock during each of its faults.
        self.lanes: dict[str, threading.Lock] = {}
        # The network fault that lasts, or has just been repaired.
        self.outage: Outage | None = None
        # When the operator has left a backup behind, by a new prefix or a rollback. Restores from it may never end.
        self.backup_changes: list[Period] = []
        # When the bucket lacked its newest objects.
        self.old_buckets: list[Period] = []
        # The brokers whose disks were lost, old or full, and when. Nothing replicates their trash again.
        self.trash_losses: list[tuple[int, Period]] = []
        # The brokers whose disks have too little room for the trash.
        self.tight_disks: set[int] = set()
        # Closed after all processes have ended.
        self.cleanups = contextlib.ExitStack()
        # A fault holds it while an object in the bucket is damaged.
        self.bucket_damage = threading.Lock()
        # Held during changes of the cleanup policy and of tiering, which exclude each other.
        self.reconfiguring = threading.Lock()
        # Set when faults and administrative changes end, and when the clients stop.
        self.calm, self.stopping = threading.Event(), threading.Event()
        self._threads: list[tuple[threading.Thread, threading.Event]] = []

    def random(self, purpose: str) -> random.Random:
        """Each purpose has its own numbers, so that it makes the same choices when other features are off."""
        return random.Random(f"{self.context.seed}:{purpose}")

    def workload[W: Workload](self, kind: type[W]) -> W:
        """The workload of a feature that the caller needs."""
        return next(workload for workload in self.workloads if isinstance(workload, kind))

    def log(self, text: str) -> None:
        self.context.log(text)

    def violation(self, kind: str, text: str) -> None:
        # Each long fault has its own violations, and so has each finding.
        if not self.violations[kind] or kind.startswith(("outage.", "diagnosis.")):
            self.log(f"VIOLATION {kind}: {text}")
        self.violations[kind].append(text)

    def report(self, prefix: str, anomalies: Iterable[Anomaly], where: str = "") -> None:
        for kind, text in anomalies:
            self.violation(f"{prefix}.{kind}", where + text)

    def seconds(self, setting: str) -> float:
        """The value of a setting in milliseconds, as seconds."""
        return int(str(self.nodes.settings[setting])) / 1000

    def client_config(self, other: Nodes | None = None) -> dict[str, Any]:
        """For the live cluster, or for another one."""
        return ({"bootstrap.servers": other.bootstrap} if other else self.librdkafka_access) | {
            "logger": client_logger(), "socket.timeout.ms": 15_000,
            "reconnect.backoff.max.ms": 500, "retry.backoff.max.ms": 500, "topic.metadata.refresh.interval.ms": 5000,
        }

    @contextlib.contextmanager
    def reporting(self, kind: str) -> Iterator[None]:
        """Turns a missed deadline into a violation, so that the other checks still run."""
        try:
            yield
        except ScenarioFailed as failure:
            self.violation(kind, str(failure))

    @contextlib.contextmanager
    def losing_trash(self, broker: int) -> Iterator[None]:
        self.trash_losses.append((broker, period := Period()))
        try:
            yield
        finally:
            period.end = time.time()

    @contextlib.contextmanager
    def hitting(self, text: str, nodes: Sequence[Node], names: Iterable[str] = ()) -> Iterator[Impact]:
        """Meanwhile, the first finding may name one of these processes, or have one of these other names."""
        roles = {f"{role}-{node[1]}" for node in nodes for role in self.nodes.roles(node)}
        self.impacts.append(impact := Impact(text, set(names).union(*map(self.nodes.names, nodes)), roles))
        try:
            yield impact
        finally:
            impact.period.end = time.time()

    def has_faults(self) -> bool:
        """Whether a fault lasts, or may still begin."""
        return not self.calm.is_set() or any(period.end == NEVER for period in self.fault_periods)

    def spawn(self, name: str, work: Callable[[], None], until: threading.Event) -> None:
        """Starts a thread, which must end after `until` is set."""

        def guarded() -> None:
            try:
                work()
            except Exception as error:  # noqa: BLE001 the run continues
                if self.nodes.is_destroyed:
                    return
                is_deadline = isinstance(error, ScenarioFailed)
                self.violation(f"progress.{name}" if is_deadline else "test.error", f"{name}: {error!r}")
                if not is_deadline:
                    traceback.print_exc()

        thread = threading.Thread(target=guarded, name=name, daemon=True)
        self._threads.append((thread, until))
        thread.start()

    def end(self, event: threading.Event, seconds: float = 3 * DEADLINE_S) -> None:
        """Sets the event, and waits for its threads."""
        event.set()
        deadline = time.monotonic() + seconds
        for thread, until in self._threads:
            if until is event:
                thread.join(max(deadline - time.monotonic(), 0))
                if thread.is_alive() and not self.nodes.is_destroyed:
                    self.violation(f"progress.{thread.name}", f"{thread.name} did not end within {seconds} s")

    def retry[T](self, what: str, request: Callable[[], T]) -> T:
        """Repeats a request until it succeeds."""
        deadline, errors = time.monotonic() + DEADLINE_S, Counter[str]()
        while True:
            try:
                return request()
            except FAILURES as error:
                errors[repr(error)] += 1
                if time.monotonic() > deadline or self.nodes.is_destroyed:
                    seen = f"last error: {error!r}; most frequent: {errors.most_common(3)}"
                    raise ScenarioFailed(f"timeout after {DEADLINE_S} s: {what} ({seen})") from error
            time.sleep(0.25)

    def create(self, topic: Topic, source: Client | None = None, replaces: bool = False) -> Topic:
        """With `source`, the topic does not exist in the live cluster until a mirror copies it. An existing topic counts as
        the result of an attempt without an answer. With `replaces`, it may have another origin, and is deleted."""
        segment_ms = self.random(topic.name).choice([400, 800, 1500])
        defaults = {"segment.ms": str(segment_ms), "retention.ms": "-1", "min.insync.replicas": str(min(topic.replicas, 2))}
        topic.config = defaults | topic.config
        inherited = set() if source else {(key, str(self.nodes.settings[setting])) for key, setting in INHERITED.items()}
        own = dict(topic.config.items() - inherited)

        def create() -> None:
            try:
                (source or self.client).create_topic(topic.name, topic.partitions, topic.replicas, own)
            except Refused as refusal:
                if refusal.code != TOPIC_ALREADY_EXISTS:
                    raise
                if replaces:
                    self.client.delete_topic(topic.name)
                    raise

        self.retry(f"create {topic.name}", create)
        if not source:
            topic.exists = Period()
        self.ledger.topics.append(topic)
        return topic

    def write(self, topic: Topic, partition: int, key: bytes, size: int | None) -> None:
        """Repeats the request until it is acknowledged."""
        record = self.ledger.add(topic, partition, key, size)
        request = (topic.name, partition, record.id, key, record.value)
        record.acknowledge(self.retry(f"write to {topic.name}", lambda: self.client.produce(*request)))

    def read(self, nodes: Nodes, name: str, partitions: int) -> dict[int, Log]:
        return {n: self.retry(f"read {name}-{n}", lambda: nodes.client.read(name, n)) for n in range(partitions)}

    def existing_topics(self) -> list[Topic]:
        topics = [topic for ledger in self.ledgers for topic in ledger.topics + ledger.internal_topics]
        return [topic for topic in topics if time.time() in topic.exists]

    def wait_in_sync(self, seconds: float = DEADLINE_S) -> None:
        """Waits until all replicas of the ledger's topics and of the internal topics are in sync."""

        def is_in_sync() -> bool:
            names = {topic.name for topic in self.existing_topics()}
            behind = {
                key: placement for key, placement in self.client.placements().items()
                if (key[0] in names or key[0].startswith("__"))
                and (placement.leader < 0 or len(placement.in_sync) < len(placement.replicas))
            }
            if behind:
                raise RuntimeError(behind)
            return True

        # A demoted broker returns up to a minute after the end of a network fault.
        wait_for("all replicas are in sync", is_in_sync, seconds * (2 if "network" in self.features else 1), every=0.25)

    def let_catch_up(self) -> None:
        """Gives the replicas some time, while a fault may keep them out of sync."""
        with contextlib.suppress(ScenarioFailed):
            self.wait_in_sync(6)


class Plugin:
    """A workload, a fault or a check."""

    # The name of the feature, or of the check.
    name = ""
    # The features that must be on, too.
    needs: tuple[str, ...] = ()
    # The feature is off if one of these is on.
    gives_way_to: tuple[str, ...] = ()
    # The share of the seeds that choose the feature.
    probability = 0.6
    # A configuration key that older releases lack. The feature or check is off for their binaries.
    server_key = ""

    def __init__(self, run: Run) -> None:
        self.run, self.rng = run, run.random(self.name)

    def configure(self) -> None:
        """Changes `run.nodes` before the processes start."""


class Workload(Plugin):
    def prepare(self) -> None:
        """Creates topics. All workloads do that before the first one starts."""

    def start(self) -> None:
        """Starts clients with `run.spawn`."""

    def recovered(self) -> None:
        """Waits until the clients work again after the last fault."""

    def steady_begins(self) -> None:
        """Does work whose cost the checks measure."""

    def finish(self) -> None:
        """Ends the clients that write in response to other clients. Those have stopped, and the logs are read next."""

    def check(self) -> None:
        """Checks what only this workload knows. The clients that end with `run.stopping` have ended."""

    def configure_restored(self, nodes: Nodes) -> None:
        """Changes a restored cluster before its processes start."""

    def check_restored(self, nodes: Nodes, moment: float, leaderless: set[tuple[str, int]]) -> Iterable[Anomaly]:
        """Checks a cluster that was restored to this moment, at which these partitions had no leader."""
        return []


class Fault(Plugin):
    # Faults of one lane follow each other. Lanes run at the same time.
    lane = "nodes"
    probability = 0.45
    # Whether `inject` calls `hold`.
    can_last = False

    def occur(self, is_long: bool = False) -> None:
        self.is_long = is_long
        self.run.fault_periods.append(period := Period())
        try:
            with contextlib.ExitStack() as self._impacts:
                self.inject()
        finally:
            period.end = time.time()
        self.run.figures["faults"] += 1

    def inject(self) -> None:
        """Causes the fault, and repairs it after a while."""
        raise NotImplementedError

    def hit(self, text: str, *nodes: Node, names: Iterable[str] = ()) -> None:
        """Logs the fault, and declares what it hits until `inject` returns."""
        self.run.log(text)
        self.impact = self._impacts.enter_context(self.run.hitting(text, nodes, names))

    def hold(self, is_evident: bool = True) -> None:
        """Delays the repair of a long fault. The diagnosis must name an evident one even if no client waits."""
        if not self.is_long:
            return
        self.run.log(f"{self.name}: the fault lasts")
        self.run.figures["long_faults"] += 1
        end = time.time() + WAIT_S + NOTICE_S
        time.sleep(WAIT_S)
        while time.time() < end:
            for check in self.run.checks if is_evident else []:
                check.fault_lasts(self.impact)
            time.sleep(1)

    def is_due(self) -> bool:
        """Whether the faults must continue for this one, although their time is over."""
        return False


class Check(Plugin):
    """Its methods are called in this order."""

    def start(self) -> None:
        """The workloads have started, and the faults follow."""

    def outage_is_due(self) -> None:
        """A network fault will be the only fault. It begins when this returns."""

    def fault_lasts(self, impact: Impact) -> None:
        """An operator must be able to see this fault by now. Called every second."""

    def outage_lasts(self, outage: Outage) -> None:
        """A network fault is the only fault, and has lasted for longer than clients may pause. Called every second."""

    def outage_ends(self, outage: Outage, period: Period) -> None:
        """Its repair is about to begin."""

    def faults_ended(self) -> None:
        """The last fault is repaired, and the operators have finished."""

    def recovered(self) -> None:
        """All replicas are in sync again."""

    def steady_begins(self) -> None:
        """The cluster has recovered, and the load is steady."""

    def steady_ends(self) -> None:
        """The load is still steady."""

    def clients_stopped(self) -> None:
        """The cluster is idle."""

    def cluster_stopped(self) -> None:
        """Only the object store is left."""
