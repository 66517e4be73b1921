#!/usr/bin/env python3
"""Generates serialized.json: messages from Confluent's serializers, with their schemas and the expected JSON.

pip install "confluent-kafka[avro,protobuf,schemaregistry]" grpcio-tools
"""

import datetime
import decimal
import importlib
import json
import pathlib
import subprocess
import sys
import tempfile
import uuid

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import json_format

HERE = pathlib.Path(__file__).resolve().parent
CONTEXT = SerializationContext("orders", MessageField.VALUE)
UTC = datetime.UTC

PERSON = {
    "type": "record",
    "name": "Person",
    "namespace": "people",
    "fields": [{"name": "name", "type": "string"}, {"name": "friend", "type": ["null", "Person"]}],
}


def field(name, kind, /, **more):
    return {"name": name, "type": {"type": kind, **more} if more else kind}


ORDER = {
    "type": "record",
    "name": "Order",
    "namespace": "shop",
    "fields": [
        field("id", "long"),
        field("count", "int"),
        field("paid", "boolean"),
        field("weight", "float"),
        field("distance", "double"),
        field("buyer", "people.Person"),
        field("state", "enum", name="State", symbols=["NEW", "SENT"]),
        field("before", "array", items="State"),
        field("notes", "map", values=["null", "string", "long"]),
        field("price", "bytes", logicalType="decimal", precision=9, scale=2),
        field("tax", "fixed", name="Tax", size=20, logicalType="decimal", precision=9, scale=3),
        field("day", "int", logicalType="date"),
        field("hour", "int", logicalType="time-millis"),
        field("made", "long", logicalType="timestamp-millis"),
        field("changed", "long", logicalType="timestamp-micros"),
        field("number", "string", logicalType="uuid"),
        field("text", "bytes"),
        field("raw", "bytes"),
        field("hash", "fixed", name="Hash", size=2),
        field("nothing", "null"),
    ],
}

ORDER_VALUE = {
    "id": 9007199254740993,
    "count": -3,
    "paid": True,
    "weight": 1.1,
    "distance": 0.1,
    "buyer": {"name": "Zoë", "friend": {"name": "Ann", "friend": None}},
    "state": "SENT",
    "before": ["NEW", "SENT", "NEW"],
    "notes": {"a": None, "b": "two", "c": 3},
    "price": decimal.Decimal("-12.34"),
    "tax": decimal.Decimal("0.005"),
    "day": datetime.date(2024, 2, 29),
    "hour": datetime.time(13, 5, 7, 250000),
    "made": datetime.datetime(2024, 2, 29, 13, 5, 7, tzinfo=UTC),
    "changed": datetime.datetime(1969, 12, 31, 23, 59, 59, 999999, tzinfo=UTC),
    "number": uuid.UUID("6b6e2c1e-6f57-4a47-8f61-0e1f6f3f0a11"),
    "text": b"plain",
    "raw": b"\x00\xff",
    "hash": b"\x01\x02",
    "nothing": None,
}

ORDER_JSON = {
    **ORDER_VALUE,
    "price": "-12.34",
    "tax": "0.005",
    "day": "2024-02-29",
    "hour": "13:05:07.250",
    "made": "2024-02-29T13:05:07Z",
    "changed": "1969-12-31T23:59:59.999999Z",
    "number": "6b6e2c1e-6f57-4a47-8f61-0e1f6f3f0a11",
    "text": "plain",
    "raw": "0x00ff",
    "hash": "0x0102",
}

PLACE_PROTO = """syntax = "proto3";
package places;
message Place { string city = 1; }
"""

ORDER_PROTO = """syntax = "proto3";
package shop;
import "confluent/meta.proto";
import "google/protobuf/any.proto";
import "google/protobuf/duration.proto";
import "google/protobuf/struct.proto";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
import "place.proto";
message Unused { int32 a = 1; }
message Envelope {
  map<string, int32> before_nested = 1;
  message Unused { int32 a = 1; }
  message Order {
    enum State { option allow_alias = true; NEW = 0; FRESH = 0; SENT = 1; }
    int64 order_id = 1 [(confluent.field_meta) = { tags: "PII" }];
    uint64 big = 2;
    float weight = 3;
    double distance = 4;
    bytes raw = 5;
    State state = 6;
    repeated State before = 7;
    repeated sint32 packed = 8;
    map<int32, places.Place> places = 9;
    oneof payment { string card_number = 10; bool cash = 11; }
    google.protobuf.Timestamp made = 12;
    google.protobuf.Duration took = 13;
    google.protobuf.Struct more = 14;
    google.protobuf.Int64Value maybe = 15;
    google.protobuf.Any any = 16;
    optional int32 zero = 17;
    int32 unset = 18;
    Order inner = 19;
    places.Place lacking = 20;
  }
}
"""


def avro(client, name, schema, value, expected, references=()):
    text = json.dumps(schema)
    references = list(references)
    named = [SchemaReference(name, name, 1) for name, _ in references]
    serializer = AvroSerializer(client, Schema(text, "AVRO", named))
    return entry(name, "AVRO", text, references, serializer(value, CONTEXT), expected)


def entry(name, kind, text, references, encoded, expected):
    return {
        "name": name,
        "schemaType": kind,
        "schema": text,
        "references": [{"name": name, "schema": text} for name, text in references],
        "encoded": encoded.hex(),
        "json": expected,
    }


def protobuf(client):
    with tempfile.TemporaryDirectory() as folder:
        path = pathlib.Path(folder)
        (path / "place.proto").write_text(PLACE_PROTO)
        (path / "order.proto").write_text(ORDER_PROTO)
        (path / "confluent").mkdir()
        (path / "confluent/meta.proto").write_text(META_PROTO)
        subprocess.run(
            [sys.executable, "-m", "grpc_tools.protoc", f"-I{folder}", f"--python_out={folder}", "order.proto", "place.proto"],
            check=True,
        )
        sys.modules["confluent"] = importlib.import_module("confluent_kafka.schema_registry.confluent")
        sys.path.insert(0, folder)
        order_pb2, place_pb2 = importlib.import_module("order_pb2"), importlib.import_module("place_pb2")
    order = order_pb2.Envelope.Order(order_id=-(2**63), big=2**64 - 1, weight=1.1, distance=float("inf"), raw=b"\x00\xff")
    order.state = 1
    order.before.extend([0, 1])
    order.packed.extend([-1, 2, -3])
    order.places[2].city = "Köln"
    order.places[1].city = "Rome"
    order.card_number = "4711"
    order.made.FromJsonString("2024-02-29T13:05:07.250Z")
    order.took.FromJsonString("-1.500s")
    order.more.update({"list": [1.5, None, {"deep": True}]})
    order.maybe.value = 0
    order.any.Pack(place_pb2.Place(city="Oslo"))
    order.zero = 0
    order.inner.cash = False
    expected = json_format.MessageToDict(order, always_print_fields_with_no_presence=True)
    serializer = ProtobufSerializer(order_pb2.Envelope.Order, client, {"use.deprecated.format": False})
    encoded = serializer(order, CONTEXT)
    places, expected = [("place.proto", PLACE_PROTO)], without_empty(expected)
    # This serializer registers a compiled schema. In its index paths, map entries count as nested messages.
    registered = client.get_schema(int.from_bytes(encoded[1:5], "big")).schema_str
    assert encoded[5:8] == bytes([4, 2, 4])
    yield entry("compiled", "PROTOBUF", registered, places, encoded, expected)
    # Serializers that register the schema's text only count explicit messages.
    encoded = encoded[:5] + bytes([4, 2, 2]) + encoded[8:]
    yield entry("nested", "PROTOBUF", ORDER_PROTO, places, encoded, expected)
    client = SchemaRegistryClient.new_client({"url": "mock://places"})
    serializer = ProtobufSerializer(place_pb2.Place, client, {"use.deprecated.format": False})
    yield entry("first", "PROTOBUF", PLACE_PROTO, [], serializer(place_pb2.Place(city="Bonn"), CONTEXT), {"city": "Bonn"})


# The part of Confluent's file that the option above needs.
META_PROTO = """syntax = "proto3";
package confluent;
import "google/protobuf/descriptor.proto";
message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; }
extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
"""


def without_empty(value):
    """The console leaves out lists and maps without anything in them."""
    if isinstance(value, dict):
        return {name: without_empty(inner) for name, inner in value.items() if inner not in ([], {})}
    return [without_empty(inner) for inner in value] if isinstance(value, list) else value


def main():
    client = SchemaRegistryClient.new_client({"url": "mock://orders"})
    person = json.dumps(PERSON)
    client.register_schema("people.Person", Schema(person, "AVRO"))
    entries = [
        avro(client, "record", ORDER, ORDER_VALUE, ORDER_JSON, [("people.Person", person)]),
        avro(SchemaRegistryClient.new_client({"url": "mock://text"}), "text", {"type": "string"}, "Zoë", "Zoë"),
        *protobuf(SchemaRegistryClient.new_client({"url": "mock://protobuf"})),
    ]
    text = json.dumps(entries, indent=1, ensure_ascii=False)
    (HERE / "serialized.json").write_text(text + "\n")


if __name__ == "__main__":
    main()
