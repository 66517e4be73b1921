"""Clients of the schema registry, and a producer whose topic validates its records."""

import contextlib
import itertools
import random
import struct
import time
from collections.abc import Callable, Iterator

from chaos.everything import schema_checker as checker
from chaos.everything.client import FAILURES, INVALID_RECORD, TOPIC, Client, Log, Refused
from chaos.everything.ledger import Period, Topic
from chaos.everything.log_checker import Anomaly
from chaos.everything.nodes import DEADLINE_S, GATEWAY, Nodes
from chaos.everything.registry_client import (
    INVALID_SCHEMA,
    NOT_FOUND,
    OUTCOME_UNKNOWN,
    REFERENCE_EXISTS,
    UNAVAILABLE,
    WRONG_DELETION,
    RegistryClient,
    Schema,
)
from chaos.everything.run import Run, Workload
from chaos.everything.schema_checker import Deletion, Read, Registration, Request, SchemaHistory, Version, context_of
from harness import wire
from harness.nodes import Node

SCHEMAS, VALIDATED = "_schemas", "validated"
# No client deletes this subject.
VALUE_SUBJECT = f"{VALIDATED}-value"
CONTEXTS = ["", ":.other:"]
CLIENTS = 3
PORT_OFFSET = 70
TEXT_BYTES = 20
# A gateway that cannot reach the leader answers from memory, and a slow machine can cause that without a fault.
STALE_S = 15


def registry_address(nodes: Nodes, node: Node) -> str:
    return f"{nodes.host(node)}:{nodes.base_port + PORT_OFFSET}"


def value_prefix(schema_id: int, text_bytes: int = TEXT_BYTES) -> bytes:
    """Confluent's header, and the length of the only field."""
    return struct.pack(">bi", 0, schema_id) + wire.varint(text_bytes)


class RegistryClients:
    """Sends requests to the cluster of a run, and records them in the history."""

    # No two schemas have the same number, also in different clusters.
    _numbers = itertools.count()

    def __init__(self, run: Run) -> None:
        self.run, self.history = run, SchemaHistory()
        self.schemas: dict[int, Schema] = {}

    @property
    def gateways(self) -> list[Node]:
        return self.run.nodes.all_gateways

    def client(self, node: Node) -> RegistryClient:
        return RegistryClient(registry_address(self.run.nodes, node))

    def new_schema(self, name: str = "Value", reference: str | None = None) -> Schema:
        schema = Schema(next(self._numbers), name, reference)
        self.schemas[schema.number] = schema
        return schema

    @contextlib.contextmanager
    def _change(self, request: Request, refusals: set[int]) -> Iterator[None]:
        self.run.ledger.schema_changes.append(request.sent_at)
        try:
            yield
        except Refused as refusal:
            request.is_refused = refusal.code != OUTCOME_UNKNOWN
            self._expect(refusal, refusals | {OUTCOME_UNKNOWN}, request)
            raise
        except ConnectionRefusedError:
            request.is_refused = True
            raise
        request.acked_at = time.time()

    def _expect(self, refusal: Refused, codes: set[int], request: object) -> None:
        if refusal.code in (UNAVAILABLE, OUTCOME_UNKNOWN):
            self.run.figures[f"schema_errors_{refusal.code}"] += 1
        if refusal.code not in codes | {UNAVAILABLE}:
            self.run.violation("safety.schema-error", f"{request}: {refusal}")

    def register(self, node: Node, subject: str, schema: Schema) -> Version:
        self.history.registrations.append(request := Registration(subject, schema.number))
        # Another client may have deleted the referenced subject.
        with self._change(request, {INVALID_SCHEMA} if schema.reference else set()):
            request.id = self.client(node).register(subject, schema)
        return request.version

    def delete(self, node: Node, version: Version, is_permanent: bool) -> None:
        """Deletes the version's subject. An address is the only version of its subject, and is deleted by its number."""
        number = 1 if self.schemas[version.schema].name == "Address" else None
        self.history.deletions.append(request := Deletion(version.subject, is_permanent))
        try:
            with self._change(request, NOT_FOUND | WRONG_DELETION | {REFERENCE_EXISTS}):
                self.client(node).delete(version.subject, number, is_permanent)
        except Refused as refusal:
            if refusal.code in NOT_FOUND:
                self.history.reads.append(Read(version, None, f"a deletion through {node[0]}-{node[1]}"))
            raise

    def read(self, node: Node, version: Version, is_lookup: bool = False) -> None:
        client, schema = self.client(node), self.schemas[version.schema]
        request = f"{'a lookup' if is_lookup else 'a read by id'} through {node[0]}-{node[1]} at {time.strftime('%X')}"
        try:
            found = client.look_up(version.subject, schema) if is_lookup else client.by_id(version)
        except Refused as refusal:
            missing = NOT_FOUND | ({INVALID_SCHEMA} if is_lookup and schema.reference else set())
            self._expect(refusal, missing, f"{request} for {version}")
            if refusal.code not in missing:
                raise
            found = None
        self.history.reads.append(Read(version, found, request))

    def work(self, rng: random.Random) -> None:
        while not self.run.stopping.wait(rng.uniform(0.1, 0.5)):
            with contextlib.suppress(*FAILURES):
                rng.choices([self._register_new, self._register_again, self._delete], [5, 2, 2])[0](rng)
            with contextlib.suppress(*FAILURES):
                self.read(rng.choice(self.gateways), rng.choice(self.history.acknowledged()), rng.random() < 0.5)

    def _recent(self, name: str | None = None) -> list[Version]:
        """Clients choose from the same few versions, so that their requests conflict."""
        versions = [version for version in self.history.acknowledged() if version.subject != VALUE_SUBJECT]
        return [version for version in versions if name in (None, self.schemas[version.schema].name)][-8:]

    def _subject(self, rng: random.Random, context: str) -> str:
        """The names change over time, because a deletion without an answer weakens the checks of its subject. They differ
        between contexts, because a lookup also searches other contexts."""
        return f"{context}orders-{CONTEXTS.index(context)}-{len(self.schemas) // 12 + rng.randrange(2)}"

    def _register_new(self, rng: random.Random) -> None:
        context, kind = rng.choice(CONTEXTS), rng.random()
        addresses = [version.subject for version in self._recent("Address") if context_of(version.subject) == context]
        if kind < 0.25:
            schema = self.new_schema("Address")
            subject = f"{context}address-{schema.number}"
        else:
            schema = self.new_schema(reference=rng.choice(addresses) if addresses and kind < 0.55 else None)
            subject = self._subject(rng, context)
        version = self.register(rng.choice(self.gateways), subject, schema)
        self.read(rng.choice(self.gateways), version, rng.random() < 0.5)

    def _register_again(self, rng: random.Random) -> None:
        version = rng.choice(self._recent("Value"))
        subject = rng.choice([version.subject, self._subject(rng, context_of(version.subject))])
        self.register(rng.choice(self.gateways), subject, self.schemas[version.schema])

    def _delete(self, rng: random.Random) -> None:
        version = rng.choice(self._recent())
        with contextlib.suppress(*FAILURES):
            self.delete(rng.choice(self.gateways), version, False)
        if rng.random() < 0.6:
            self.delete(rng.choice(self.gateways), version, True)


class Schemas(Workload):
    name, probability, server_key = "schemas", 0.4, "strom.schema.registry.listener"

    def configure(self) -> None:
        self.clients = RegistryClients(self.run)
        self.history = self.clients.history
        # The version of each valid record, by the record's id.
        self.valid: dict[int, Version] = {}
        # What the gateways have listed after the clients stopped.
        self.listed: list[Version] = []
        self.listen(self.run.nodes)

    @property
    def gateways(self) -> list[Node]:
        return self.clients.gateways

    def listen(self, nodes: Nodes) -> None:
        listeners = {node: {self.server_key: f"PLAINTEXT://{registry_address(nodes, node)}"} for node in nodes.all_gateways}
        nodes.own_settings.append(lambda node: listeners.get(node, {}))

    def prepare(self) -> None:
        run, schemas = self.run, [self.clients.new_schema(), self.clients.new_schema()]
        # The first write creates the registry's topic.
        self.first = run.retry("register a schema", lambda: self.clients.register(self.gateways[0], VALUE_SUBJECT, schemas[0]))
        self.foreign = run.retry("register a schema", lambda: self.clients.register(self.gateways[0], "foreign", schemas[1]))
        config = {"segment.ms": str(self.rng.choice([400, 800]))}
        # A gateway must reload the topic if it may have missed a tombstone.
        if self.rng.random() < 0.5:
            config["delete.retention.ms"] = "3000"
        run.retry(f"reconfigure {SCHEMAS}", lambda: run.client.configure(TOPIC, SCHEMAS, dict(config)))
        run.ledger.internal_topics.append(Topic(SCHEMAS, 1, config, exists=Period(), may_be_compacted=True))
        validation = {"confluent.value.schema.validation": "true", "strom.schema.validation.payload": "true"}
        self.topic = run.create(Topic(VALIDATED, 1, validation, is_shared=False))

    def start(self) -> None:
        for number in range(CLIENTS):
            rng = self.run.random(f"schemas-{number}")
            self.run.spawn(self.name, lambda rng=rng: self.clients.work(rng), self.run.stopping)
        self.run.spawn(self.name, self.produce_repeatedly, self.run.stopping)

    def produce_repeatedly(self) -> None:
        rng, version = self.run.random("schemas-producer"), self.first
        while not self.run.stopping.wait(rng.uniform(0.1, 0.4)):
            if rng.random() < 0.3:
                with contextlib.suppress(*FAILURES):
                    version = self.clients.register(rng.choice(self.gateways), VALUE_SUBJECT, self.clients.new_schema())
            # No header, an unknown id, the id of another subject, and a payload that ends too early.
            invalid = [b"", value_prefix(2_000_000_000), value_prefix(self.foreign.id), value_prefix(version.id, TEXT_BYTES + 1)]
            with contextlib.suppress(*FAILURES):
                self.produce(rng.choice(self.gateways), version, rng.choice(invalid) if rng.random() < 0.2 else None)

    def produce(self, node: Node, version: Version, invalid_prefix: bytes | None = None) -> None:
        run = self.run
        record = run.ledger.add(self.topic, 0, b"validated", TEXT_BYTES)
        record.prefix = value_prefix(version.id) if invalid_prefix is None else invalid_prefix
        if invalid_prefix is None:
            self.valid[record.id] = version
        client = Client(run.nodes.gateway_address(node))
        try:
            record.acknowledge(client.produce(VALIDATED, 0, record.id, record.key, record.value))
        except Refused as refusal:
            if refusal.code == INVALID_RECORD:
                run.figures["records_rejected"] += 1
                if invalid_prefix is None:
                    run.violation("safety.valid-record-rejected", f"{node[0]}-{node[1]} rejects record {record.id} with {version}")
            raise

    def recovered(self) -> None:
        run = self.run
        for node in self.gateways:
            name, schema = f"{node[0]}-{node[1]}", self.clients.new_schema()
            version = run.retry(f"register through {name}", lambda: self.clients.register(node, VALUE_SUBJECT, schema))
            run.retry(f"write a validated record through {name}", lambda: self.produce(node, version))

    def check(self) -> None:
        run, history = self.run, self.history
        for node in self.gateways:
            run.report("safety", lasting(lambda: self.version_anomalies(node), STALE_S), f"in {node[0]}-{node[1]}: ")
            for version in history.acknowledged():
                run.retry("read a schema", lambda: self.clients.read(node, version))
        run.report("safety", checker.check_answers(history))
        run.report("safety", checker.check_ids(history, self.listed))
        run.report("safety", checker.check_records(run.read(run.nodes, VALIDATED, 1)[0], self.valid, None))
        # Compaction skips the segments that the write-ahead log covers, and those with timestamps in the future.
        if run.nodes.settings["strom.log.wal.bytes"] == 0 and run.features.isdisjoint({"clocks", "all-clocks", "late-compaction"}):
            run.report("cost", lasting(lambda: list(checker.check_compaction(self.schema_log())), DEADLINE_S))
        run.report("cost", checker.check_growth(history, log := self.schema_log()))
        run.figures["schemas"], run.figures["schema_records_compacted"] = len(history.acknowledged()), log.end - len(log.entries)
        run.figures["schema_deletions"] = sum(each.acked_at < time.time() for each in history.deletions)

    def schema_log(self) -> Log:
        return self.run.read(self.run.nodes, SCHEMAS, 1)[0]

    def version_anomalies(self, node: Node) -> list[Anomaly]:
        listed = self.run.retry("list the schemas", self.clients.client(node).versions)
        self.listed += listed
        return list(checker.check_versions(self.history, listed, time.time()))

    def configure_restored(self, nodes: Nodes) -> None:
        self.listen(nodes)

    def check_restored(self, nodes: Nodes, moment: float, leaderless: set[tuple[str, int]]) -> Iterator[Anomaly]:
        run, client = self.run, RegistryClient(registry_address(nodes, GATEWAY))
        is_outdated = (SCHEMAS, 0) in leaderless
        listed = run.retry("list the restored schemas", client.versions)
        yield from checker.check_versions(self.history, listed, moment, is_outdated)
        if (VALIDATED, 0) in run.retry("metadata", nodes.client.placements):
            yield from checker.check_records(run.read(nodes, VALIDATED, 1)[0], self.valid, None if is_outdated else listed)
        added = []
        for subject in [f"{context}restored" for context in CONTEXTS]:
            schema = self.clients.new_schema()
            schema_id = run.retry("register in a restored cluster", lambda: client.register(subject, schema))
            added.append(Version(subject, schema.number, schema_id))
        yield from checker.check_ids(self.history, [*self.listed, *listed, *added])


def lasting(anomalies: Callable[[], list[Anomaly]], seconds: float) -> list[Anomaly]:
    """The anomalies that are still there after this time."""
    deadline = time.monotonic() + seconds
    while (found := anomalies()) and time.monotonic() < deadline:
        time.sleep(1)
    return found
