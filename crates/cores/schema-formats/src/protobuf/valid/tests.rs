//! Tests which Protobuf schemas are valid, and the limits.

mod evolution;
mod forms;
mod records;

use super::*;
use crate::protobuf::wire;

/// The last text is the schema. The others are named `1.proto`, `2.proto` and so on.
fn parse_all(texts: &[&str]) -> Result<ValidProtobuf, String> {
    let source = |(number, text): (usize, &&str)| Source {
        name: format!("{number}.proto"),
        text: (*text).to_owned(),
    };
    ValidProtobuf::parse(
        &(1..).zip(texts).map(source).collect::<Vec<_>>(),
        Strictness::Strict,
    )
}

fn parse(text: &str) -> ValidProtobuf {
    parse_all(&[text]).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn proto3(definitions: &str) -> String {
    format!("syntax = \"proto3\";\n{definitions}")
}

#[test]
fn errors_name_the_mistake_and_its_line() {
    for (definitions, expected) in [
        ("message A { int32 a = 1 }", "line 2: expected ';', not '}'"),
        ("message A {\n", "line 2: expected '}', but the schema ends"),
        (
            "/* a\n b */ message A { B b = 1; }",
            "line 3: type \"B\" is not defined",
        ),
        (
            "message A {} /* open",
            "line 2: expected a message, enum, service, import or option, not '/* open'",
        ),
        (
            "option a = \"open;",
            "line 2: expected a valid string in quotes, not '\"open;'",
        ),
        ("option a = 1x;", "line 2: expected a value, not '1x'"),
        (
            "message A { bool a = 1;\n oneof o { bool b = 1; } }",
            "line 3: the number 1 is used twice",
        ),
        (
            "message A { bool a = 1;\n bool a = 2; }",
            "line 3: \"a\" is defined twice",
        ),
        (
            "enum A { X = 0; }\nmessage A {}",
            "line 3: \"A\" is defined twice",
        ),
        (
            "message A { map<bool, A> b = 1; message BEntry {} }",
            "\"BEntry\" is defined twice",
        ),
        (
            "enum A { X = 0; Y = 0; }",
            "the number 0 is used twice. Set the option allow_alias",
        ),
        (
            "message A { bool a = 0; }",
            "expected a number from 1 to 536870911, not '0'",
        ),
        (
            "message A { required bool a = 1; }",
            "proto3 has no required fields",
        ),
        (
            "message A { map<float, A> a = 1; }",
            "as the key of a map, not 'float'",
        ),
        (
            "enum E { X = 0; } service S { rpc R(E) returns (E); }",
            "type \".E\" is not a message",
        ),
        (
            "import \"b.proto\";",
            "line 2: the import \"b.proto\" is neither a reference nor built in",
        ),
        (
            "message A { confluent.Meta a = 1; }",
            "type \"confluent.Meta\" is not defined",
        ),
    ] {
        let error = parse_all(&[&proto3(definitions)]).unwrap_err();
        assert!(error.contains(expected), "{definitions}: {error}");
    }
    let in_reference = parse_all(&["message B { optional C c = 1; }", "import '1.proto';"]);
    assert_eq!(
        in_reference.unwrap_err(),
        "1.proto: line 1: type \"C\" is not defined"
    );
    assert!(
        parse_all(&["nonsense"])
            .unwrap_err()
            .contains("neither .proto text nor a valid descriptor")
    );
}

#[test]
fn schemas_that_other_registries_accept_are_valid() {
    for texts in [
        &["\u{feff}// no syntax\r\nmessage A {\r\n int32 a = 1; };\r\n"][..],
        &[
            "message A { option (no.such).a = { b: [1, 2] }; option unknown = X; optional int32 a = 1 [packed = 3]; }",
        ],
        &["enum A { NONE = 0; } enum B { NONE = 0; option = 1; }"],
        &[
            "import 'confluent/meta.proto'; import 'google/type/color.proto'; message A { google.type.Color c = 1; }",
        ],
        &["import 'confluent/types/decimal.proto'; message A { confluent.type.Decimal d = 1; }"],
        &[
            "edition = '2023'; import 'google/protobuf/go_features.proto'; option features.(pb.go).api_level = API_OPEN;",
        ],
        &["message B {}", "import 'misnamed.proto'; message A { B b = 1; }"],
        &[
            "message C {}",
            "import '1.proto';",
            "import '2.proto'; message A { C c = 1; }",
        ],
    ] {
        let schema = parse_all(texts).unwrap_or_else(|error| panic!("{error}: {texts:?}"));
        let text = schema.text(false);
        let printed = [&texts[..texts.len() - 1], &[&text]].concat();
        assert_eq!(
            parse_all(&printed).unwrap().fingerprint(),
            schema.fingerprint(),
            "{text}"
        );
    }
}

/// Test threads have the same 2 MiB of stack as those of the gateway.
#[test]
fn nesting_is_limited() {
    let shapes: [fn(usize) -> String; 4] = [
        |depth| "message A {".repeat(depth) + &"}".repeat(depth),
        |depth| {
            format!(
                "message A {{ {}{}",
                "oneof o { group G = 1 {".repeat(depth - 1),
                "}".repeat(2 * depth - 1)
            )
        },
        |depth| {
            format!(
                "option features = {}{};",
                "{ a [".repeat(depth),
                "] }".repeat(depth)
            )
        },
        |depth| format!("option features{} = 1;", ".a".repeat(depth)),
    ];
    for shape in shapes {
        let schema = parse(&shape(64));
        parse(&schema.text(true));
        parse(&schema.serialized());
        assert_eq!(schema.incompatibilities(&schema), Ok(vec![]));
        for depth in [65, 50_000] {
            assert_eq!(
                parse_all(&[&shape(depth)]).unwrap_err(),
                "line 1: the schema has more than 64 levels of nesting"
            );
        }
    }
    let mut message = wire::WireMessage::default();
    for number in std::iter::repeat_n(3, 5000).chain([4]) {
        let inner = std::mem::take(&mut message);
        message.bytes(1, ["A"]);
        message.bytes(number, [inner]);
    }
    assert!(
        parse_all(&[&BASE64_STANDARD.encode(message)])
            .unwrap_err()
            .contains("64 levels")
    );
}

#[test]
fn long_names_cannot_be_multiplied() {
    let (name, package) = ("n".repeat(300), "p.".repeat(250));
    let ranges: String = (1..2000).map(|n| format!("{n},")).collect();
    for (text, expected) in [
        (
            format!("message A {{ bool {name}{name} = 1; }}"),
            "longer than 512",
        ),
        (format!("package {name}; message {name} {{}}"), "longer than 512"),
        (
            format!("package {package}p; {}", "option (a) = 1;".repeat(1000)),
            "too long in total",
        ),
        (
            format!(
                "message A {{ extensions {ranges} 5000 [a = '{}']; }}",
                name.repeat(100)
            ),
            "too long in total",
        ),
    ] {
        assert!(parse_all(&[&text]).unwrap_err().contains(expected), "{text:.50}");
    }
}

#[test]
fn indentation_cannot_multiply_a_text() {
    let text = format!(
        "option a = {}[{}]{};",
        "{ a ".repeat(63),
        "1,".repeat(70_000),
        "}".repeat(63)
    );
    assert_eq!(
        parse_all(&[&text]).unwrap_err(),
        "the formatted schema is larger than 8 MiB"
    );
}
