"""Tests the schema registry and schema validation with the serializers of confluent-kafka."""

import dataclasses
import functools
import uuid

from checks import check, equal
from confluent_kafka import KafkaError
from confluent_kafka.schema_registry import (
    Schema,
    SchemaRegistryError,
    header_schema_id_serializer,
    topic_record_subject_name_strategy,
)
from registry_server import RegistryServer, validated_topic
from secured import ALICE, main
from serializers import AVRO, CART_LINE, FORMATS, JSON_SCHEMA, ORDERS, Avro, Protobuf

from harness.authority import TokenIssuer

NO_REGISTRATION = {"auto.register.schemas": False}


def check_each_format(function):
    for form in FORMATS:
        one = functools.partial(function, form=form)
        one.__name__ = f"{function.__name__}_{form.name}"
        check()(one)


def round_trip(target, form, topic, values=ORDERS, settings=(), login=None):
    """Writes and reads the values with separate registry clients, so that the reader has to fetch the schema. Returns the
    messages."""
    target.send_ok(topic, form.records(target.secured.registry(login), topic, values, settings))
    messages = target.read(topic, len(values), fetch_wait_max_ms=20)
    equal(form.values(target.secured.registry(login), messages), values, "values read")
    return messages


def schema_id(message):
    return int.from_bytes(message.value()[1:5])


def assert_fails(call, status, code):
    try:
        call()
    except SchemaRegistryError as error:
        equal((error.http_status_code, error.error_code), (status, code), f"the codes of {error}")
    else:
        raise AssertionError(f"the call did not fail with {code}")


def assert_rejected(target, topic, records):
    """Sends each record in a batch of its own."""
    producer = target.producer()
    for record in records:
        [(error, _)] = target.send(topic, [record], producer)
        equal(error and error.code(), KafkaError.INVALID_RECORD, f"the error for {record}")


@check_each_format
def registers_writes_and_reads(target, form):
    topic = validated_topic(target)
    messages = round_trip(target, form, topic)
    latest = target.secured.registry().get_latest_version(f"{topic}-value")
    equal((latest.version, latest.schema.schema_type), (1, form.schema_type), "the version and its type")
    equal(schema_id(messages[0]), latest.schema_id, "the id in the record")


@check_each_format
def finds_a_schema_that_was_registered_with_other_text(target, form):
    topic, registry = validated_topic(target), target.secured.registry()
    assert_fails(lambda: form.records(registry, topic, ORDERS, NO_REGISTRATION), 404, 40401)
    registered = registry.register_schema(f"{topic}-value", Schema(form.text.replace("\n", "\n\n "), form.schema_type))
    equal(schema_id(round_trip(target, form, topic, settings=NO_REGISTRATION)[0]), registered, "the id in the record")


@check_each_format
def uses_the_latest_version(target, form):
    topic = validated_topic(target)
    registered = target.secured.registry().register_schema(f"{topic}-value", Schema(form.text, form.schema_type))
    messages = round_trip(target, form, topic, settings=NO_REGISTRATION | {"use.latest.version": True})
    equal(schema_id(messages[0]), registered, "the id in the record")


@check_each_format
def puts_the_guid_in_a_header(target, form):
    topic = validated_topic(target)
    messages = round_trip(target, form, topic, settings={"schema.id.serializer": header_schema_id_serializer})
    header = dict(messages[0].headers())["__value_schema_id"]
    guid = target.secured.registry().get_latest_version(f"{topic}-value").guid
    equal(header[:17], b"\1" + uuid.UUID(guid).bytes, "the header")


@check_each_format
def rejects_invalid_records(target, form):
    topic = validated_topic(target)
    [valid] = form.records(target.secured.registry(), topic, ORDERS[:1])
    other = Avro({"name": "other", "type": "int", "default": 0})
    [foreign] = other.records(target.secured.registry(), target.name("other"), ORDERS[:1])
    value = valid["value"]
    assert_rejected(target, topic, [b"no schema", b"\0\x7f\xff\xff\xff" + value[5:], foreign, value[:-3]])
    tombstone = {"key": b"key", "value": None}
    equal([m.offset() for m in target.send_ok(topic, [valid, tombstone])], [0, 1], "offsets of the valid records")


@check()
def rejects_json_that_violates_its_schema(target):
    topic, values = validated_topic(target), [{"id": "one", "item": "x"}, {"id": 1}, {"id": 1, "item": "x", "more": 1}]
    assert_rejected(target, topic, JSON_SCHEMA.records(target.secured.registry(), topic, values, {"validate": False}))


@check()
def protobuf_with_a_map_before_a_nested_message(target):
    cart = {"labels": {"a": "b"}, "lines": ORDERS}
    round_trip(target, Protobuf("shop.Cart"), validated_topic(target, "carts"), [cart])
    round_trip(target, CART_LINE, validated_topic(target, "lines"))


@check()
def protobuf_with_a_map_that_was_registered_as_text(target):
    topic = validated_topic(target)
    target.secured.registry().register_schema(f"{topic}-value", Schema(CART_LINE.text, "PROTOBUF"), normalize_schemas=True)
    cart = {"labels": {"a": "b"}, "lines": ORDERS}
    round_trip(target, Protobuf("shop.Cart"), topic, [cart], NO_REGISTRATION | {"normalize.schemas": True})


@check()
def protobuf_counts_a_map_entry_that_the_registered_text_lacks(target):
    topic = validated_topic(target)
    target.secured.registry().register_schema(f"{topic}-value", Schema(CART_LINE.text, "PROTOBUF"), normalize_schemas=True)
    round_trip(target, CART_LINE, topic, settings=NO_REGISTRATION | {"normalize.schemas": True})


@check()
def protobuf_with_imports(target):
    topic, registry = validated_topic(target), target.secured.registry()
    form, invoices = Protobuf("billing.Invoice"), [{"order": order, "due": "2030-01-02T03:04:05Z"} for order in ORDERS]
    round_trip(target, form, topic, invoices)
    form.records(target.secured.registry(), topic, invoices, NO_REGISTRATION)
    references = registry.get_latest_version(f"{topic}-value").schema.references
    equal([(r.name, r.subject, r.version) for r in references], [("order.proto", "order.proto", 1)], "references")
    assert_fails(lambda: registry.delete_version("order.proto", 1), 422, 42206)


@check()
def only_compatible_schemas_are_registered(target):
    topic, registry = validated_topic(target), target.secured.registry()
    round_trip(target, AVRO, topic)
    note, noted = {"name": "note", "type": "string"}, [ORDERS[0] | {"note": "urgent"}]
    assert_fails(lambda: Avro(note).records(registry, topic, noted), 409, 40901)
    target.send_ok(topic, Avro(note | {"default": ""}).records(registry, topic, noted))
    equal(AVRO.values(target.secured.registry(), target.read(topic, len(ORDERS) + 1)), ORDERS + noted, "values read")
    equal(registry.get_versions(f"{topic}-value"), [1, 2], "versions")


@check_each_format
def validates_with_the_record_name_in_the_subject(target, form):
    strategy = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy"
    topic = validated_topic(target, config={"confluent.value.subject.name.strategy": strategy})
    round_trip(target, form, topic, settings={"subject.name.strategy": topic_record_subject_name_strategy})


@check()
def an_idempotent_producer_continues_after_invalid_records(target):
    topic, values = validated_topic(target), [{"id": n, "item": "x"} for n in range(200)]
    records = AVRO.records(target.secured.registry(), topic, values)
    invalid = {50, 51, 120}
    records = [record | {"key": str(n)} | ({"value": b"no schema"} if n in invalid else {}) for n, record in enumerate(records)]
    reports = target.send(topic, records, enable_idempotence=True, batch_num_messages=1, linger_ms=0)
    errors = {int(message.key()): error.code() for error, message in reports if error}
    equal(errors, dict.fromkeys(invalid, KafkaError.INVALID_RECORD), "errors")
    equal([int(m.key()) for m in target.read_to_end(topic)], sorted(set(range(200)) - invalid), "keys read")


@check()
def passwords_and_tokens_get_the_acls_of_the_topic(target):
    secured = target.secured
    for mechanism in ("SCRAM-SHA-512", "OAUTHBEARER"):
        topic, login = validated_topic(target, mechanism), secured.login(ALICE, mechanism)
        assert_fails(lambda: AVRO.records(secured.registry(login), topic, ORDERS), 403, 40301)
        secured.allow(ALICE, "--producer", "--topic", topic)
        round_trip(target, AVRO, topic, login=login)
        assert_fails(lambda: secured.registry(login).delete_subject(f"{topic}-value"), 403, 40301)


@check()
def a_user_with_only_scram_credentials_logs_in(target):
    equal(target.secured.registry(target.user("scram")).get_subjects(), [], "subjects of a user without ACLs")


@check()
def wrong_credentials_are_rejected(target):
    secured = target.secured
    for login in (
        secured.login(ALICE, secret="wrong"),
        secured.login(ALICE, "OAUTHBEARER", secret=TokenIssuer(secured.folder, "other-issuer").token(ALICE)),
        dataclasses.replace(secured.admin, mechanism=""),
    ):
        assert_fails(secured.registry(login).get_subjects, 401, 401)


@check(alone=True)
def a_client_certificate_reads_the_schemas_after_a_restart(target):
    secured, (topic, _) = target.secured, target.topic_for_alice()
    messages = round_trip(target, AVRO, topic)
    secured.restart_with_listener("SSL")
    equal(AVRO.values(secured.registry(secured.certificate_login(ALICE)), messages), ORDERS, "values read")
    without_acls = secured.registry(secured.certificate_login("carol"))
    assert_fails(lambda: without_acls.get_latest_version(f"{topic}-value"), 403, 40301)


if __name__ == "__main__":
    main(__doc__, make=RegistryServer)
