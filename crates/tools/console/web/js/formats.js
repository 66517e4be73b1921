// The formats of keys and values.

/** Names for the formats of the API. */
export const FORMAT_NAMES = {
  json: "JSON",
  avro: "Avro",
  protobuf: "Protobuf",
  messagepack: "MessagePack",
  cbor: "CBOR",
  text: "Text",
  boolean: "Boolean",
  short: "Short",
  integer: "Integer",
  long: "Long",
  float: "Float",
  double: "Double",
  uuid: "UUID",
  hex: "Bytes",
  hidden: "Hidden",
};

const named = (...formats) => formats.map((format) => [format, FORMAT_NAMES[format]]);

/** Numbers in the encoding of Kafka's Java serializers. */
const NUMBERS = [
  ["short", "Short (2 bytes)"],
  ["integer", "Integer (4 bytes)"],
  ["long", "Long (8 bytes)"],
  ["float", "Float (4 bytes)"],
  ["double", "Double (8 bytes)"],
];

/** The formats that need no schema, as options of a drop-down list. */
export const FORMATS = [
  ...named("text", "json"),
  ...NUMBERS,
  ...named("boolean", "uuid", "messagepack", "cbor", "hex"),
];

/** The formats in which new messages can be written. */
export const WRITABLE_FORMATS = [
  ["text", "Text or JSON"],
  ...NUMBERS,
  ...named("boolean", "uuid"),
  ["hex", "Bytes, such as 0x00ff"],
];
