"""Schemas of an order in Avro, Protobuf and JSON Schema, with the serializers of confluent-kafka."""

import json

from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, text_format, timestamp_pb2

ORDERS = [{"id": n, "item": f"item {n} é"} for n in range(1, 6)]

# The descriptors are what protoc makes of the texts. They are written by hand, so that the tests do not need protoc.
ORDER_PROTO = """syntax = "proto3";
package shop;
message Customer { string name = 1; }
message Order { int32 id = 1; string item = 2; }
"""
ORDER_FIELDS = """
    field { name: "id" number: 1 label: LABEL_OPTIONAL type: TYPE_INT32 }
    field { name: "item" number: 2 label: LABEL_OPTIONAL type: TYPE_STRING }"""
ORDER_FILE = """name: "order.proto" package: "shop" syntax: "proto3"
  message_type { name: "Customer" field { name: "name" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING } }
  message_type { name: "Order" """ + ORDER_FIELDS + "}"

# The map's entry is a nested message in the descriptor, but not in the text. Clients disagree on whether it counts for the
# message index of Line.
CART_PROTO = """syntax = "proto3";
package shop;
message Cart {
  map<string, string> labels = 1;
  message Line { int32 id = 1; string item = 2; }
  repeated Line lines = 2;
}
"""
CART_FILE = """name: "cart.proto" package: "shop" syntax: "proto3"
  message_type {
    name: "Cart"
    field { name: "labels" number: 1 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".shop.Cart.LabelsEntry" }
    field { name: "lines" number: 2 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".shop.Cart.Line" }
    nested_type {
      name: "LabelsEntry"
      field { name: "key" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING }
      field { name: "value" number: 2 label: LABEL_OPTIONAL type: TYPE_STRING }
      options { map_entry: true }
    }
    nested_type { name: "Line" """ + ORDER_FIELDS + "} }"

INVOICE_FILE = """name: "billing/invoice.proto" package: "billing" syntax: "proto3"
  dependency: "order.proto" dependency: "google/protobuf/timestamp.proto"
  message_type {
    name: "Invoice"
    field { name: "order" number: 1 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".shop.Order" }
    field { name: "due" number: 2 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" }
  }"""

POOL = descriptor_pool.DescriptorPool()
POOL.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
for file in (ORDER_FILE, CART_FILE, INVOICE_FILE):
    POOL.Add(text_format.Parse(file, descriptor_pb2.FileDescriptorProto()))


class Format:
    """Converts between dicts and the records of a topic. `settings` are those of the serializer."""

    def records(self, registry, topic, values, settings=()):
        """Returns the arguments of produce() for each value."""
        serialize, records = self.serializer(registry, dict(settings)), []
        for value in values:
            context = SerializationContext(topic, MessageField.VALUE, [])
            records.append({"value": serialize(value, context), "headers": context.headers})
        return records

    def values(self, registry, messages):
        deserialize = self.deserializer(registry)
        return [deserialize(m.value(), SerializationContext(m.topic(), MessageField.VALUE, m.headers())) for m in messages]


class Avro(Format):
    name, schema_type = "avro", "AVRO"

    def __init__(self, *more_fields):
        fields = [{"name": "id", "type": "int"}, {"name": "item", "type": "string"}, *more_fields]
        self.text = json.dumps({"type": "record", "name": "Order", "namespace": "shop", "fields": fields}, indent=2)

    def serializer(self, registry, settings):
        return AvroSerializer(registry, self.text, conf=settings)

    def deserializer(self, registry):
        return AvroDeserializer(registry)


class JsonSchema(Format):
    name, schema_type = "json_schema", "JSON"
    text = json.dumps(
        {
            "$schema": "http://json-schema.org/draft-07/schema#",
            "title": "shop.Order",
            "type": "object",
            "properties": {"id": {"type": "integer"}, "item": {"type": "string"}},
            "required": ["id", "item"],
            "additionalProperties": False,
        },
        indent=2,
    )

    def serializer(self, registry, settings):
        return JSONSerializer(self.text, registry, conf=settings)

    def deserializer(self, registry):
        return JSONDeserializer(None, schema_registry_client=registry)


class Protobuf(Format):
    name, schema_type = "protobuf", "PROTOBUF"

    def __init__(self, message_name="shop.Order", text=ORDER_PROTO):
        self.text = text
        self.descriptor = POOL.FindMessageTypeByName(message_name)
        self.message_class = message_factory.GetMessageClass(self.descriptor)

    def serializer(self, registry, settings):
        serialize = ProtobufSerializer(self.message_class, registry, settings)
        return lambda value, context: serialize(json_format.ParseDict(value, self.message_class()), context)

    def deserializer(self, registry):
        deserialize = ProtobufDeserializer(self.message_class, schema_registry_client=registry)
        return lambda data, context: json_format.MessageToDict(deserialize(data, context))


AVRO, JSON_SCHEMA, PROTOBUF = Avro(), JsonSchema(), Protobuf()
FORMATS = [AVRO, JSON_SCHEMA, PROTOBUF]
CART_LINE = Protobuf("shop.Cart.Line", CART_PROTO)
