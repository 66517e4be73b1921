"""Checks of what each release has stored in the archives of ../released. Each archive also has the contents of earlier releases."""

import json
import subprocess
import urllib.error
import urllib.request

from checks import equal, expect, wait_for
from confluent_kafka import AcknowledgeType, ConsumerGroupTopicPartitions, IsolationLevel, KafkaException
from confluent_kafka.admin import (
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    ConfigResource,
    ResourcePatternType,
    ResourceType,
)
from share_groups import commit, joined, poll
from target import Target

from harness import ports, wire

SECONDS = 30
ORDERS, COMPACTED, EMPTY, GROUP = "upgrade.orders", "upgrade.kv", "upgrade.empty", "upgrade-group"
CODECS = {0: "none", 1: "gzip", 2: "snappy", 3: "lz4", 4: "zstd"}
TRANSFERS, TIERED, JOBS, DELETED, VALIDATED = "more.transfers", "eight.tiered", "eight.jobs", "eight.gone", "nine.orders"
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
NOTE = {"name": "note", "type": "string", "default": ""}
PAYMENT = 'syntax = "proto3"; import "money.proto"; message Payment { Money sum = 1; }'
MONEY = {"name": "money.proto", "subject": "money.proto", "version": 1}
# The subjects and schemas with the ids 1 to 5. The last subject is deleted, and id 6 is deleted permanently.
SCHEMAS = [
    (f"{VALIDATED}-value", {"schema": json.dumps(ORDER)}),
    (f"{VALIDATED}-value", {"schema": json.dumps(ORDER | {"fields": [*ORDER["fields"], NOTE]})}),
    ("money.proto", {"schemaType": "PROTOBUF", "schema": 'syntax = "proto3"; message Money { int64 cents = 1; }'}),
    ("nine.payments-value", {"schemaType": "PROTOBUF", "schema": PAYMENT, "references": [MONEY]}),
    ("nine.deleted-value", {"schemaType": "JSON", "schema": '{"type": "object"}'}),
]


def orders(partition):
    """Returns (key, value, timestamp, headers) for each record in a partition of ORDERS."""
    return [
        (b"k-%d" % (n % 97), b"order %d " % n + b"x" * (n % 211), 1_760_000_000_000 + n * 1000, [("n", b"%d" % n), ("n", b"again")])
        for n in range(partition, 3000, 3)
    ]


def latest_values():
    """Returns the last value of each key of COMPACTED, without deleted keys."""
    values = {b"key-%d" % (n % 40): b"value %d" % n if n % 41 else None for n in range(400)}
    return {key: value for key, value in values.items() if value is not None}


def numbered(count):
    """Returns the values of TIERED and DELETED."""
    return [b"%06d " % n * 100 for n in range(count)]


class Contents(Target):
    """A running server with data of a release. `added` counts the earlier starts, each of which has added records."""

    def __init__(self, binary, bootstrap, registry, added):
        super().__init__(bootstrap, "released")
        self.binary, self.registry, self.added = binary, registry, added

    def strom(self, *arguments):
        command = [self.binary, *arguments, "--bootstrap-server", self.bootstrap, "-o", "json"]
        return json.loads(subprocess.run(command, capture_output=True, text=True, timeout=4 * SECONDS, check=True).stdout)

    def values(self, topic, partitions=1):
        return [message.value() for message in self.read_to_end(topic, partitions)]

    def last_values(self, topic):
        values = {message.key(): message.value() for message in self.read_to_end(topic)}
        return {key: value for key, value in values.items() if value is not None}

    def committed(self, group):
        """Returns (topic, partition, offset, metadata) for each offset of the group."""

        def offsets():
            futures = self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])
            try:
                return futures[group].result().topic_partitions
            except KafkaException as error:
                # librdkafka does not retry while the coordinator is loading.
                if not error.args[0].retriable() and error.args[0].name() != "COORDINATOR_LOAD_IN_PROGRESS":
                    raise
                return None

        return sorted((p.topic, p.partition, p.offset, p.metadata) for p in wait_for(f"the coordinator of {group}", offsets, SECONDS))

    def ask_registry(self, path, body=None):
        """Returns the reply, or the status of a refusal."""
        data = body and json.dumps(body).encode()
        request = urllib.request.Request(f"http://{self.registry}{path}", data, {"Content-Type": "application/json"})

        def reply():
            try:
                with ports.DIRECT.open(request, timeout=SECONDS) as response:
                    return [json.load(response)]
            except urllib.error.HTTPError as error:
                with error:
                    return [error.code] if error.code < 500 else None

        return wait_for(f"the registry's reply to {path}", reply, SECONDS)[0]


def has_records_with_keys_headers_and_timestamps(stored):
    found = stored.read_to_end(ORDERS, 3)
    for partition in range(3):
        wanted, messages = orders(partition), [m for m in found if m.partition() == partition]
        equal([m.offset() for m in messages], list(range(len(messages))), f"the offsets of partition {partition}")
        got = [(m.key(), m.value(), m.timestamp()[1], m.headers()) for m in messages]
        equal(got[: len(wanted)], wanted, f"partition {partition}")
        added = [value for _, value, _, _ in got[len(wanted) :]]
        equal(added, [b"added %d" % n for n in range(stored.added)], f"new records in partition {partition}")


def has_batches_with_every_codec(stored):
    with wire.Connection(stored.bootstrap, SECONDS) as connection:
        body = wire.fetch_body(ORDERS, [(0, 0)], partition_max_bytes=8 << 20)
        _, _, parts = wire.decode_fetch(connection.request(wire.FETCH, 7, body))
    records, at, found = parts[0][4], 0, set()
    while at < len(records):
        found.add(CODECS[records[at + 22] & 7])
        at += 12 + int.from_bytes(records[at + 8 : at + 12], "big")
    equal(found, set(CODECS.values()), "the codecs of the batches")


def has_the_last_value_of_each_key(stored):
    equal(stored.last_values(COMPACTED), latest_values(), COMPACTED)


def has_committed_offsets_with_metadata(stored):
    equal(stored.committed(GROUP), [(ORDERS, p, 100 + p, f"at {p}") for p in range(3)], f"the offsets of {GROUP}")


def has_altered_configs(stored):
    for topic, key, value in (
        (EMPTY, "segment.bytes", "2097152"),
        (EMPTY, "retention.ms", "-1"),
        (EMPTY, "max.message.bytes", "3000000"),  # from the default for all brokers
        (ORDERS, "max.message.bytes", "2000000"),
        (COMPACTED, "cleanup.policy", "compact"),
    ):
        futures = stored.admin.describe_configs([ConfigResource(ResourceType.TOPIC, topic)], request_timeout=SECONDS)
        (found,) = futures.values()
        equal(found.result()[key].value, value, f"{key} of {topic}")
    equal(len(stored.admin.list_topics(EMPTY, timeout=SECONDS).topics[EMPTY].partitions), 5, f"partitions of {EMPTY}")


def accepts_new_records(stored):
    records = [{"value": b"added %d" % stored.added, "partition": partition} for partition in range(3)]
    delivered = stored.send_ok(ORDERS, records, enable_idempotence=True)
    equal([message.offset() for message in delivered], [1000 + stored.added] * 3, "offsets of the new records")


def has_only_committed_transactions(stored):
    def has_ended():
        return all(stored.latest(TRANSFERS, partition=p) == stored.latest(TRANSFERS, IsolationLevel.READ_UNCOMMITTED, p) for p in range(4))

    wait_for("the end of the open transaction", has_ended, 2 * SECONDS)
    wanted = [b"%d:%d" % (number, n) for partition in range(4) for number in range(12) if number % 3 != 2 for n in range(partition, 20, 4)]
    equal(stored.values(TRANSFERS, 4), wanted, TRANSFERS)


def has_what_compaction_and_deletion_have_left(stored):
    equal(stored.last_values("more.latest"), {b"k%d" % n: b"5:%d" % n for n in range(50) if n % 5}, "more.latest")
    equal([(m.offset(), m.value()) for m in stored.read_to_end("more.cut")], [(n, b"cut %d" % n) for n in range(120, 300)], "more.cut")


def has_offsets_of_the_consumer_protocol(stored):
    equal([found[:3] for found in stored.committed("more-new-group")], [(TRANSFERS, p, 7 + p) for p in range(4)], "the offsets")


def has_acls_users_and_quotas(stored):
    everything = AclBindingFilter(ResourceType.ANY, None, ResourcePatternType.ANY, None, None, AclOperation.ANY, AclPermissionType.ANY)
    acls = stored.admin.describe_acls(everything).result(SECONDS)
    found = [
        (a.restype.name, a.name, a.resource_pattern_type.name, a.principal, a.host, a.operation.name, a.permission_type.name) for a in acls
    ]
    equal(sorted(found), [("GROUP", "more-", "PREFIXED", "User:bob", "10.0.0.7", "READ", "DENY"),
                          ("TOPIC", TRANSFERS, "LITERAL", "User:alice", "*", "READ", "ALLOW")], "the ACLs")
    credentials = stored.admin.describe_user_scram_credentials(["alice"])["alice"].result(SECONDS).scram_credential_infos
    equal(sorted(each.mechanism.name for each in credentials), ["SCRAM_SHA_256", "SCRAM_SHA_512"], "the credentials of alice")
    quotas = [(quota["user"], quota["limit"], quota["value"]) for quota in stored.strom("quota", "list")]
    equal(quotas, [("alice", "producer_byte_rate", 1 << 20)], "the quotas")


def has_tiered_records(stored):
    equal(stored.values(TIERED), numbered(6000), TIERED)


def has_the_progress_of_a_share_group(stored):
    """The group gets the jobs that it had released, only at the first start, and then a new one."""
    stored.send_ok(JOBS, [b"new"])
    wanted = {b"new"} | {b"%d" % job for job in range(0, 100, 4) if not stored.added}
    consumer, seen = joined(stored, "eight-workers", JOBS, share_acknowledgement_mode="explicit"), set()

    def has_all():
        if messages := poll(consumer):
            for message in messages:
                seen.add(message.value())
                consumer.acknowledge(message, AcknowledgeType.ACCEPT)
            commit(consumer)
        return seen >= wanted

    wait_for("the jobs", has_all, 2 * SECONDS)
    equal(seen, wanted, "the jobs")


def has_schemas_with_their_ids(stored):
    ask = stored.ask_registry
    equal([ask(f"/subjects/{subject}?deleted=true", schema)["id"] for subject, schema in SCHEMAS], [1, 2, 3, 4, 5], "the ids")
    equal(ask(f"/subjects/{VALIDATED}-value/versions"), [1, 2], "the versions")
    equal(ask("/subjects/money.proto/versions/1/referencedby"), [4], "the references")
    equal([ask("/subjects/nine.deleted-value/versions"), ask("/schemas/ids/6")], [404, 404], "the deleted schemas")
    equal(ask("/subjects/:.staging:nine-value/versions/1")["schema"], '"string"', "the schema in a context")
    equal(ask(f"/config/{VALIDATED}-value")["compatibilityLevel"], "FULL_TRANSITIVE", "the compatibility")
    equal(ask("/mode/money.proto")["mode"], "READONLY", "the mode")
    expect(ask("/subjects/nine.new-value/versions", {"schema": '"double"'})["id"] > 6, "a new schema has got the id of an old one")


def validates_records(stored):
    order = b"\0\0\0\0\1\x0e"
    errors = [error and error.name() for value in (order, b"no schema") for error, _ in stored.send(VALIDATED, [value])]
    equal(errors, [None, "INVALID_RECORD"], "the errors of a valid and an invalid record")


def has_the_mode_of_the_balancer(stored):
    configs = {config["key"]: config["value"] for config in stored.strom("config", "describe", "--broker-defaults")}
    equal(configs["strom.balancer.mode"], "repair", "the mode")


CHECKS = {
    "0.1": [has_records_with_keys_headers_and_timestamps, has_batches_with_every_codec, has_the_last_value_of_each_key,
            has_committed_offsets_with_metadata, has_altered_configs, accepts_new_records],
    "0.2": [has_only_committed_transactions, has_what_compaction_and_deletion_have_left, has_offsets_of_the_consumer_protocol,
            has_acls_users_and_quotas],
    "0.3": [has_tiered_records, has_the_progress_of_a_share_group],
    "0.4": [has_schemas_with_their_ids, validates_records, has_the_mode_of_the_balancer],
}
# A release has written these contents after its last restore point, so its backup lacks them.
NOT_IN_BACKUP = {"0.4": [has_what_compaction_and_deletion_have_left, has_offsets_of_the_consumer_protocol, has_acls_users_and_quotas]}
