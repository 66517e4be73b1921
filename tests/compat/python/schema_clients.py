"""Tests that serializers in Python, Go, JavaScript and Java read each other's records, through validated topics and over
TLS. Each program is run as PROGRAM write|read JOB-AS-JSON. A reader prints each value as a line of JSON."""

import base64
import dataclasses
import json
import subprocess

import java
from checks import check, equal, expect
from confluent_kafka.schema_registry import header_schema_id_serializer
from registry_server import RegistryServer, validated_topic
from secured import main
from serializers import AVRO, CART_LINE, JSON_SCHEMA, ORDERS, PROTOBUF, Protobuf

from harness.tools import COMPAT

PROGRAMS = {"go": [COMPAT / "go" / "target" / "compat", "schemas"], "javascript": ["node", COMPAT / "node" / "schemas.js"]}
CLIENTS = ["python", *PROGRAMS]


class Exchange:
    """A validated topic that several clients write and read."""

    def __init__(self, target, form, suffix="", guid_in_header=False):
        self.target, self.form, self.guid_in_header = target, form, guid_in_header
        self.topic = validated_topic(target, suffix)
        self.written = []

    def write(self, client):
        values = [order | {"item": f"{order['item']} from {client}"} for order in ORDERS]
        if client == "python":
            settings = {"schema.id.serializer": header_schema_id_serializer} if self.guid_in_header else {}
            self.target.send_ok(self.topic, self.form.records(self.target.secured.registry(), self.topic, values, settings))
        else:
            self._run(client, "write", values)
        self.written += values

    def read(self, client):
        if client == "python":
            values = self.form.values(self.target.secured.registry(), self.target.read(self.topic, len(self.written)))
        else:
            values = [json.loads(line) for line in self._run(client, "read", []).splitlines()]
        equal(values, self.written, f"values that {client} reads")

    def _run(self, client, action, values):
        secured = self.target.secured
        job = {
            "login": dataclasses.asdict(secured.admin),
            "registry": secured.registry_url,
            "topic": self.topic,
            "type": self.form.schema_type,
            "schema": self.form.text,
            "guidInHeader": self.guid_in_header,
            "values": values,
            "count": len(self.written),
        }
        if isinstance(self.form, Protobuf):
            descriptor = self.form.descriptor
            job |= {"message": descriptor.full_name, "descriptor": base64.b64encode(descriptor.file.serialized_pb).decode()}
        if client == "java":
            properties = secured.properties(secured.admin)
            return java.run("compat.AvroRecords", action, json.dumps(job), properties, project="flink")
        done = subprocess.run([*PROGRAMS[client], action, json.dumps(job)], capture_output=True, text=True, timeout=60, check=False)
        expect(done.returncode == 0, f"{client} cannot {action}: {done.stderr[-400:]}")
        return done.stdout


def all_write_and_read(exchange, clients):
    for client in clients:
        exchange.write(client)
    for client in clients:
        exchange.read(client)
    versions = exchange.target.secured.registry().get_versions(f"{exchange.topic}-value")
    equal(versions, [1], "versions, after each client has registered the schema in its own notation")


@check(seconds=180)
def avro(target):
    all_write_and_read(Exchange(target, AVRO), [*CLIENTS, "java"])


@check(seconds=180)
def json_schema(target):
    all_write_and_read(Exchange(target, JSON_SCHEMA), CLIENTS)


@check(seconds=180)
def protobuf(target):
    all_write_and_read(Exchange(target, PROTOBUF), CLIENTS)


@check(seconds=180)
def guids_in_headers(target):
    for form in (AVRO, PROTOBUF):
        all_write_and_read(Exchange(target, form, form.name, guid_in_header=True), CLIENTS)


@check(seconds=180)
def a_map_before_a_nested_message_counts_for_go(target):
    all_write_and_read(Exchange(target, CART_LINE), ["go"])


@check(seconds=180)
def a_map_before_a_nested_message_does_not_count_for_javascript(target):
    all_write_and_read(Exchange(target, CART_LINE), ["javascript"])


@check(seconds=180)
def an_idempotent_java_producer_continues_after_invalid_records(target):
    topic, secured = validated_topic(target), target.secured
    [valid] = AVRO.records(secured.registry(), topic, ORDERS[:1])
    count, invalid = 2000, [0, 300, 301, 303, 1000, 1999]
    arguments = [secured.properties(secured.admin), topic, valid["value"].hex(), count, *invalid]
    *errors, in_flight = java.run("compat.InvalidRecords", *arguments, seconds=150).splitlines()
    failed = {int(key): text for key, text in (line.split(" ", 1) for line in errors)}
    for key in invalid:
        expect(failed.get(key, "").startswith("InvalidRecordException Record"), f"the error of record {key}: {failed.get(key)}")
    for key in set(failed) - set(invalid):
        expect("part of a batch" in failed[key] and {key - 1, key + 1} & set(invalid), f"record {key} failed: {failed[key]}")
    expect(int(in_flight) >= 5, f"at most {in_flight} requests were in flight")
    equal([int(m.key()) for m in target.read_to_end(topic)], sorted(set(range(count)) - set(failed)), "keys read")


if __name__ == "__main__":
    main(__doc__, jobs=2, make=RegistryServer)
