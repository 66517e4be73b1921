//! Random messages with all types of Protobuf.

use prost_reflect::prost::encoding::encode_varint;

use super::*;

/// The first 12 types can be keys of maps. `pb.` stands for `google.protobuf.`.
const PROTOBUF_TYPES: [&str; 28] = [
    "int32",
    "int64",
    "uint32",
    "uint64",
    "sint32",
    "sint64",
    "fixed32",
    "fixed64",
    "sfixed32",
    "sfixed64",
    "bool",
    "string",
    "bytes",
    "float",
    "double",
    "State",
    "All",
    "pb.Timestamp",
    "pb.Duration",
    "pb.Struct",
    "pb.Value",
    "pb.ListValue",
    "pb.Any",
    "pb.FieldMask",
    "pb.Empty",
    "pb.Int64Value",
    "pb.DoubleValue",
    "pb.BytesValue",
];

#[derive(Clone, Copy, PartialEq)]
enum Syntax {
    Proto2,
    Proto3,
    Edition,
}

/// For each type, `All` has a single field, a list, a list with the other packing, a map and a member of a oneof.
fn protobuf_schema(syntax: Syntax) -> String {
    let (first, label, other_packing) = match syntax {
        Syntax::Proto2 => (r#"syntax = "proto2";"#, "optional", "[packed = true]"),
        Syntax::Proto3 => (r#"syntax = "proto3";"#, "", "[packed = false]"),
        Syntax::Edition => (
            r#"edition = "2023";"#,
            "",
            "[features.repeated_field_encoding = EXPANDED]",
        ),
    };
    let files = [
        "any",
        "duration",
        "empty",
        "field_mask",
        "struct",
        "timestamp",
        "wrappers",
    ];
    let imports = files
        .map(|file| format!("import \"google/protobuf/{file}.proto\";"))
        .concat();
    let (mut fields, mut oneof) = (String::new(), String::new());
    for (at, kind) in PROTOBUF_TYPES.into_iter().enumerate() {
        let (key, n) = (PROTOBUF_TYPES[at % 12], at + 1);
        let option = if wire_type(kind) == 2 { "" } else { other_packing };
        fields += &format!("{label} {kind} one_{n} = {n}0; repeated {kind} list_{n} = {n}1;");
        fields += &format!("repeated {kind} other_{n} = {n}2 {option}; map<{key}, {kind}> map{n} = {n}3;");
        oneof += &format!("{kind} choice_{n} = {};", 1000 + at);
    }
    let text =
        format!("message All {{ {fields} oneof choice {{ {oneof} }} }} enum State {{ NEW = 0; SENT = 1; }}");
    format!("{first} {imports} {}", text.replace("pb.", "google.protobuf."))
}

fn wire_type(kind: &str) -> usize {
    match kind {
        "fixed64" | "sfixed64" | "double" => 1,
        "fixed32" | "sfixed32" | "float" => 5,
        "string" | "bytes" | "All" => 2,
        _ if kind.starts_with("pb.") => 2,
        _ => 0,
    }
}

fn varint(number: u64) -> Vec<u8> {
    let mut encoded = Vec::new();
    encode_varint(number, &mut encoded);
    encoded
}

fn field(number: usize, kind: &str, value: &[u8]) -> Vec<u8> {
    let unsigned = |number: usize| varint(u64::try_from(number).unwrap());
    let len = if wire_type(kind) == 2 {
        unsigned(value.len())
    } else {
        Vec::new()
    };
    [unsigned(number * 8 + wire_type(kind)), len, value.to_vec()].concat()
}

/// A field of proto3, which is omitted if it has the default value.
fn implicit_field(number: usize, kind: &str, value: &[u8]) -> Vec<u8> {
    let is_default = match kind {
        "string" | "bytes" => value.is_empty(),
        _ => wire_type(kind) != 2 && value.iter().all(|byte| *byte == 0),
    };
    if is_default {
        Vec::new()
    } else {
        field(number, kind, value)
    }
}

struct ProtobufValues {
    random: Random,
    syntax: Syntax,
}

impl ProtobufValues {
    fn value(&mut self, kind: &str, depth: u32) -> Vec<u8> {
        let random = &mut self.random;
        match kind {
            "int32" | "State" => varint(integer(random, 32).cast_unsigned()),
            "int64" | "uint64" => varint(integer(random, 64).cast_unsigned()),
            "uint32" => varint(integer(random, 32).cast_unsigned() & 0xffff_ffff),
            "sint32" => long(integer(random, 32)),
            "sint64" => long(integer(random, 64)),
            "fixed32" | "sfixed32" => integer(random, 32).to_le_bytes()[..4].to_vec(),
            "fixed64" | "sfixed64" => integer(random, 64).to_le_bytes().to_vec(),
            "bool" => vec![u8::from(random.one_in(2))],
            "string" => pick(random, &TEXTS).into(),
            "bytes" => text_or_bytes(random),
            "float" => float(random).to_le_bytes().to_vec(),
            "double" => double(random).to_le_bytes().to_vec(),
            "pb.Value" => self.json_value(depth),
            _ if depth == 0 => Vec::new(),
            "All" => self.all(depth - 1),
            _ => self.well_known(kind, depth - 1),
        }
    }

    fn json_value(&mut self, depth: u32) -> Vec<u8> {
        let at = self.random.index(6);
        let kind = ["State", "double", "string", "bool", "pb.Struct", "pb.ListValue"][at];
        let value = match kind {
            "State" => vec![0],
            // The mapping only allows finite numbers here.
            "double" => Some(double(&mut self.random))
                .filter(|number| number.is_finite())
                .unwrap_or(0.0)
                .to_le_bytes()
                .to_vec(),
            _ => self.value(kind, depth),
        };
        field(at + 1, kind, &value)
    }

    fn well_known(&mut self, kind: &str, depth: u32) -> Vec<u8> {
        let mut implicit = |number: usize, kind: &str| implicit_field(number, kind, &self.value(kind, depth));
        match kind {
            "pb.Timestamp" | "pb.Duration" => [implicit(1, "int64"), implicit(2, "int32")].concat(),
            "pb.Int64Value" => implicit(1, "int64"),
            "pb.DoubleValue" => implicit(1, "double"),
            "pb.BytesValue" => implicit(1, "bytes"),
            "pb.FieldMask" => self.list(1, "string", false, depth),
            "pb.ListValue" => self.list(1, "pb.Value", false, depth),
            "pb.Struct" => self.map(1, "string", "pb.Value", depth),
            "pb.Any" => {
                // The schema has no message type `bytes`.
                let inner = match self.random.one_in(5) {
                    true => "bytes",
                    false => pick(&mut self.random, &PROTOBUF_TYPES[16..]),
                };
                let url = format!("type.googleapis.com/{}", inner.replace("pb.", "google.protobuf."));
                let value = self.value(inner, depth);
                [
                    field(1, "string", url.as_bytes()),
                    implicit_field(2, "bytes", &value),
                ]
                .concat()
            }
            _ => Vec::new(),
        }
    }

    fn list(&mut self, number: usize, kind: &str, is_packed: bool, depth: u32) -> Vec<u8> {
        let values: Vec<_> = (0..self.random.below(3))
            .map(|_| self.value(kind, depth))
            .collect();
        match is_packed && wire_type(kind) != 2 {
            true => implicit_field(number, "bytes", &values.concat()),
            false => values
                .iter()
                .flat_map(|value| field(number, kind, value))
                .collect(),
        }
    }

    fn map(&mut self, number: usize, key_kind: &str, kind: &str, depth: u32) -> Vec<u8> {
        let (mut keys, mut encoded) = (BTreeSet::new(), Vec::new());
        for _ in 0..self.random.below(4) {
            let key = self.value(key_kind, depth);
            let entry = [field(1, key_kind, &key), field(2, kind, &self.value(kind, depth))].concat();
            if keys.insert(key) {
                encoded.extend(field(number, "bytes", &entry));
            }
        }
        encoded
    }

    fn all(&mut self, depth: u32) -> Vec<u8> {
        let mut encoded = Vec::new();
        let is_packed = self.syntax != Syntax::Proto2;
        for (at, kind) in PROTOBUF_TYPES.into_iter().enumerate() {
            let number = (at + 1) * 10;
            encoded.extend(match self.random.below(12) {
                0 if self.syntax == Syntax::Proto3 => implicit_field(number, kind, &self.value(kind, depth)),
                0 => field(number, kind, &self.value(kind, depth)),
                1 => self.list(number + 1, kind, is_packed, depth),
                2 => self.list(number + 2, kind, !is_packed, depth),
                3 => self.map(number + 3, PROTOBUF_TYPES[at % 12], kind, depth),
                _ => Vec::new(),
            });
        }
        let at = self.random.index(PROTOBUF_TYPES.len());
        let kind = PROTOBUF_TYPES[at];
        [encoded, field(1000 + at, kind, &self.value(kind, depth))].concat()
    }
}

#[test]
fn protobuf_messages_keep_their_bytes() {
    for syntax in [Syntax::Proto2, Syntax::Proto3, Syntax::Edition] {
        let schema = schema(SchemaKind::Protobuf, &protobuf_schema(syntax));
        for seed in 0..150 {
            let mut values = ProtobufValues {
                random: Random(seed),
                syntax,
            };
            // The zero selects the first message type.
            assert_round_trip(&schema, &[vec![0], values.all(3)].concat(), seed);
        }
    }
}
