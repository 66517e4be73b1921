//! Tests which changes of a Protobuf schema are compatible.

use super::*;

fn reasons(old: &[&str], new: &[&str]) -> String {
    let found = parse_all(new)
        .unwrap()
        .incompatibilities(&parse_all(old).unwrap())
        .unwrap();
    for reason in &found {
        let (_, rest) = reason.description.split_once("{reader} schema").unwrap();
        assert!(rest.contains("{writer} schema") && reason.description.contains("{path}"));
    }
    let found: Vec<_> = found
        .iter()
        .map(|reason| format!("{} {}", reason.rule, reason.path))
        .collect();
    found.join(", ")
}

/// The old fields, the new fields and the reasons.
const FIELD_CHANGES: &str = "
    int32 a = 1; | E b = 1; string c = 2; |
    string a = 1; sint32 b = 2; fixed64 c = 3; | bytes a = 1; sint64 b = 2; sfixed64 c = 3; |
    int32 a = 1; | sint32 a = 1; | FIELD_SCALAR_KIND_CHANGED #/M/1
    float a = 1; | double a = 1; | FIELD_SCALAR_KIND_CHANGED #/M/1
    bytes a = 1; | M a = 1; | FIELD_KIND_CHANGED #/M/1
    M a = 1; | N a = 1; | FIELD_NAMED_TYPE_CHANGED #/M/1
    optional string a = 1; optional M b = 2; | repeated string a = 1; repeated M b = 2; |
    optional E a = 1; | repeated E a = 1; | FIELD_NUMERIC_LABEL_CHANGED #/M/1
    bool a = 1; | bool a = 1; required bool b = 2; | REQUIRED_FIELD_ADDED #/M/2
    bool a = 1; required bool b = 2; | | REQUIRED_FIELD_REMOVED #/M/2
    map<int32, M> a = 1; | map<int64, M> renamed = 1; |
    map<int32, M> a = 1; | map<string, N> a = 1; | FIELD_SCALAR_KIND_CHANGED #/M/1, FIELD_NAMED_TYPE_CHANGED #/M/1
    map<int32, M> a = 1; | repeated M a = 1; | FIELD_KIND_CHANGED #/M/1
    repeated X a = 1; message X { option map_entry = true; bool key = 1; M value = 2; } | map<bool, M> a = 1; |
    message X { message Y {} } enum F { A = 0; } | message X {} | MESSAGE_REMOVED #/M/X/Y
    message X {} message Y {} | message Y {} message Z {} message X {} |
    bool a = 1; | oneof o { bool a = 1; bool b = 2; } |
    oneof o { bool a = 1; bool b = 2; } | bool a = 1; oneof p { bool b = 2; } |
    oneof o { bool a = 1; bool b = 2; } | |
    oneof o { bool a = 1; bool b = 2; } | oneof p { bool a = 1; } | ONEOF_FIELD_REMOVED #/M/o/2
    oneof o { bool a = 1; } | oneof o { bool b = 2; } | ONEOF_FIELD_REMOVED #/M/o/1
    oneof o { bool a = 1; } | oneof p { string a = 1; } | FIELD_SCALAR_KIND_CHANGED #/M/p/1
    bool a = 1; bool b = 2; | oneof o { bool a = 1; bool b = 2; } | MULTIPLE_FIELDS_MOVED_TO_ONEOF #/M/o
    bool a = 1; oneof o { bool b = 2; } | oneof o { bool a = 1; bool b = 2; } | FIELD_MOVED_TO_EXISTING_ONEOF #/M/o
    oneof o { bool a = 1; } oneof p { bool b = 2; } | oneof o { bool a = 1; bool b = 2; } | FIELD_MOVED_TO_EXISTING_ONEOF #/M/o";

#[test]
fn changes_of_fields_break_the_expected_rules() {
    let schema = |fields| format!("message M {{ {fields} }} message N {{}} enum E {{ X = 0; }}");
    for row in FIELD_CHANGES.trim().lines() {
        let [old, new, expected] = row.split('|').collect::<Vec<_>>().try_into().unwrap();
        assert_eq!(
            reasons(&[&schema(old)], &[&schema(new)]),
            expected.trim(),
            "{row}"
        );
    }
}

#[test]
fn packages_and_messages_must_stay() {
    let (old, new) = (
        "package a; message M { M m = 1; } message N {}",
        "package b; message M { M m = 1; }",
    );
    assert_eq!(reasons(&[old], &[new]), "PACKAGE_CHANGED #/, MESSAGE_REMOVED #/N");
}

#[test]
fn imported_messages_count_if_a_field_uses_them() {
    let root = "import '1.proto'; message M { A a = 1; }";
    let imported = |used, unused| {
        format!(
            "message A {{ B b = 1; }} message B {{ A a = 1; {used} x = 2; }} message C {{ {unused} x = 1; }}"
        )
    };
    let old = [&imported("int32", "int32"), root];
    assert_eq!(reasons(&old, &[&imported("int64", "string"), root]), "");
    assert_eq!(
        reasons(&old, &[&imported("string", "int32"), root]),
        "FIELD_SCALAR_KIND_CHANGED #/B/2, FIELD_NAMED_TYPE_CHANGED #/M/1, FIELD_NAMED_TYPE_CHANGED #/A/1, \
         FIELD_NAMED_TYPE_CHANGED #/B/1"
    );
}

#[test]
fn long_chains_need_no_stack_and_give_at_most_50_reasons() {
    let chain: String = (0..3000)
        .map(|n| format!("message A{n} {{ A{} a = 1; }}", n + 1))
        .collect();
    let [old, new] = ["bool", "string"].map(|last| format!("{chain} message A3000 {{ {last} a = 1; }}"));
    let root = "import '1.proto'; message M { A0 a = 1; }";
    let found = reasons(&[&old, root], &[&new, root]);
    assert!(found.starts_with("FIELD_SCALAR_KIND_CHANGED #/A3000/1, FIELD_NAMED_TYPE_CHANGED #/M/1"));
    assert_eq!(found.split(", ").count(), 50);
}

#[test]
fn comparisons_have_a_budget() {
    // Each of 25 imported messages of the reader meets each one of the writer.
    let fields: String = (1..400).map(|n| format!("bool f{n} = {n};")).collect();
    let schema = |package: fn(usize) -> usize| {
        let mut texts: Vec<_> = (0..25)
            .map(|n| format!("package p{n}; message A {{ {fields} }}"))
            .collect();
        let uses: String = (1..=625)
            .map(|n| format!("p{}.A f{n} = {n};", package(n) % 25))
            .collect();
        texts.push(format!("message M {{ {uses} }}"));
        parse_all(&texts.iter().map(String::as_str).collect::<Vec<_>>()).unwrap()
    };
    assert_eq!(
        schema(|n| n).incompatibilities(&schema(|n| n / 25)),
        Err(TooComplex)
    );
}
