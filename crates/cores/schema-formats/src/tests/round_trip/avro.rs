//! Random Avro schemas and messages.

use super::*;

/// Up to two different names.
fn names(random: &mut Random) -> Vec<&'static str> {
    let mut names: Vec<_> = (0..random.below(3)).map(|_| pick(random, &TEXTS)).collect();
    names.dedup();
    names
}

fn count(len: usize) -> Vec<u8> {
    long(i64::try_from(len).unwrap())
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [count(bytes.len()).as_slice(), bytes].concat()
}

fn block(items: &[Vec<u8>]) -> Vec<u8> {
    if items.is_empty() {
        vec![0]
    } else {
        [count(items.len()), items.concat(), vec![0]].concat()
    }
}

/// An Avro type without other types in it, and a value of it.
fn avro_scalar(seed: u64, random: &mut Random) -> (Value, Vec<u8>) {
    let mut shape = Random(seed);
    let name = format!("shop.T{seed}");
    let logical = |kind: &str, logical: &str| json!({"type": kind, "logicalType": logical});
    let scale = shape.below(50);
    match shape.below(16) {
        0 => (json!("null"), Vec::new()),
        1 => (json!("boolean"), vec![u8::from(random.one_in(2))]),
        2 => (json!("int"), long(integer(random, 32))),
        3 => (json!("long"), long(integer(random, 64))),
        4 => (json!("float"), float(random).to_le_bytes().to_vec()),
        5 => (json!("double"), double(random).to_le_bytes().to_vec()),
        6 => (json!("string"), sized(pick(random, &TEXTS).as_bytes())),
        7 => (json!("bytes"), sized(&text_or_bytes(random))),
        8 => (
            json!({"type": "enum", "name": name, "symbols": ["a", "NaN"]}),
            count(random.index(2)),
        ),
        9 => (
            json!({"type": "fixed", "name": name, "size": 1}),
            bytes(random, 1),
        ),
        10 => (
            json!({"type": "fixed", "name": name, "size": 16, "logicalType": "uuid"}),
            bytes(random, 16),
        ),
        11 => (
            json!({"type": "fixed", "name": name, "size": 32, "logicalType": "decimal", "precision": 77, "scale": scale}),
            bytes(random, 32),
        ),
        12 => {
            // Serializers write no padding before the digits.
            let (first, len) = ([0x01, 0x7f, 0x80, 0xfe][random.index(4)], random.below(40));
            let digits = [vec![first], bytes(random, len)].concat();
            (
                json!({"type": "bytes", "logicalType": "decimal", "precision": 100, "scale": scale}),
                sized(&digits),
            )
        }
        13 => (
            logical("int", pick(&mut shape, &["date", "time-millis"])),
            long(integer(random, 32)),
        ),
        14 => (logical("long", "time-micros"), long(integer(random, 64))),
        _ => {
            let kind = pick(&mut shape, &["timestamp", "local-timestamp"]);
            let unit = pick(&mut shape, &["millis", "micros", "nanos"]);
            (
                logical("long", &format!("{kind}-{unit}")),
                long(integer(random, 64)),
            )
        }
    }
}

/// An Avro type that depends only on `seed` and `depth`, and a value of it.
fn avro(seed: u64, depth: u32, random: &mut Random) -> (Value, Vec<u8>) {
    let mut shape = Random(seed);
    let inner = shape.next_u64();
    match shape.below(if depth == 0 { 1 } else { 6 }) {
        0..=2 => avro_scalar(inner, random),
        3 => {
            let items: Vec<_> = (0..random.below(3))
                .map(|_| avro_union(inner, depth - 1, random).1)
                .collect();
            (
                json!({"type": "array", "items": avro_union(inner, depth - 1, random).0}),
                block(&items),
            )
        }
        4 => {
            let entries = names(random).into_iter();
            let entries =
                entries.map(|name| [sized(name.as_bytes()), avro_union(inner, depth - 1, random).1].concat());
            let encoded = block(&entries.collect::<Vec<_>>());
            (
                json!({"type": "map", "values": avro_union(inner, depth - 1, random).0}),
                encoded,
            )
        }
        _ => {
            let (mut fields, mut encoded) = (Vec::new(), Vec::new());
            for name in ["a", "long"] {
                if shape.chance(70) {
                    let (kind, value) = avro_union(shape.next_u64(), depth - 1, random);
                    fields.push(json!({"name": name, "type": kind}));
                    encoded.extend(value);
                }
            }
            (
                json!({"type": "record", "name": format!("shop.T{seed}"), "fields": fields}),
                encoded,
            )
        }
    }
}

/// Like [`avro`], but often a union.
fn avro_union(seed: u64, depth: u32, random: &mut Random) -> (Value, Vec<u8>) {
    let mut shape = Random(seed);
    if shape.one_in(3) {
        return avro(shape.next_u64(), depth, random);
    }
    let mut branches: Vec<_> = (0..shape.range(2, 8))
        .map(|_| avro(shape.next_u64(), depth, random))
        .collect();
    let mut names = BTreeSet::new();
    branches
        .retain(|(kind, _)| names.insert(kind.get("name").or(kind.get("type")).unwrap_or(kind).to_string()));
    let index = random.index(branches.len());
    let encoded = [count(index), branches[index].1.clone()].concat();
    (branches.into_iter().map(|(kind, _)| kind).collect(), encoded)
}

#[test]
fn avro_messages_keep_their_bytes() {
    for seed in 0..500 {
        let (kind, payload) = avro_union(seed, 2, &mut Random(!seed));
        let record = json!({"type": "record", "name": "Event", "fields": [{"name": "event", "type": kind}]});
        assert_round_trip(&schema(SchemaKind::Avro, &record.to_string()), &payload, seed);
    }
}
