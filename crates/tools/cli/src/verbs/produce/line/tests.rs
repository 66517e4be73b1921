//! Lines and the records that they are parsed to.

use clap::Parser;

use super::*;
use crate::Verb;

#[derive(Parser)]
struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

fn args(flags: &[&str]) -> ProduceArgs {
    let words = ["strom", "produce", "orders"].iter().chain(flags);
    match Cli::try_parse_from(words).unwrap().verb {
        Verb::Produce(args) => *args,
        other => panic!("{other:?}"),
    }
}

fn read(flags: &[&str], line: &str) -> Result<Line, String> {
    parse(line.as_bytes().to_vec(), &args(flags), &mut Encoders::default())
}

fn bytes(text: &str) -> Option<Vec<u8>> {
    Some(text.as_bytes().to_vec())
}

#[test]
fn plain_lines_and_keys_are_parsed() {
    assert_eq!(
        read(&[], "a:b"),
        Ok(Line {
            value: bytes("a:b"),
            ..Default::default()
        })
    );
    let keyed = Line {
        key: bytes("a"),
        value: bytes("b::c"),
        ..Default::default()
    };
    assert_eq!(read(&["-K", "::"], "a::b::c"), Ok(keyed));
    assert!(
        read(&["-K", "::"], "a:b")
            .unwrap_err()
            .contains("no key separator")
    );
    assert!(read(&["-K", ""], "ab").is_err());
    let flagged = read(&["-k", "key", "-H", "h=1", "-p", "3", "-Z"], "").unwrap();
    assert_eq!(
        (flagged.key, flagged.value, flagged.partition),
        (bytes("key"), None, Some(3))
    );
    assert_eq!(flagged.headers, [(b"h".to_vec(), bytes("1"))]);
}

#[test]
fn json_lines_are_parsed() {
    let line = r#"{"key":"k","value":{"a":[1]},"headers":{"h":"1","n":null},"partition":2,"timestamp":9}"#;
    let read_line = read(&["--json"], line).unwrap();
    assert_eq!(
        (read_line.key, read_line.value),
        (bytes("k"), bytes(r#"{"a":[1]}"#))
    );
    assert_eq!(
        read_line.headers,
        [(b"h".to_vec(), bytes("1")), (b"n".to_vec(), None)]
    );
    assert_eq!((read_line.partition, read_line.timestamp), (Some(2), Some(9)));
    assert_eq!(read(&["--json"], r#"{"value":null}"#).unwrap().value, None);
    for bad in ["", "x", "[]", r#"{"valeu":1}"#, r#"{"partition":"x"}"#] {
        assert!(read(&["--json"], bad).is_err(), "{bad:?}");
    }
}

#[test]
fn errors_in_json_lines_name_the_cause() {
    for (line, cause) in [
        (&b"{\"value\":\"Z\xfcrich\"}"[..], "not UTF-8"),
        (b"[{\"value\":1}]", "not a list"),
        (b"{", "does not end on this line"),
        (b"{\"value\":NaN}", "at column 10: JSON has no NaN"),
    ] {
        let message = parse(line.to_vec(), &args(&["--json"]), &mut Encoders::default()).unwrap_err();
        assert!(message.contains(cause), "{message}");
    }
}

#[test]
fn blank_lines_are_skipped_where_they_cannot_be_records() {
    let is_record = |flags: &[&str], line: &str| !is_skipped(line.as_bytes(), &args(flags));
    assert!(!is_record(&["--json"], " \t") && !is_record(&["-K", ":"], " "));
    assert!(is_record(&[], "") && is_record(&["-K", "\t"], "\t"));
}

#[test]
fn numbers_keep_every_digit() {
    for json in [
        "23958446825181076828",
        "19.90",
        "-0",
        "1E400",
        r#"{"a":[0.10000000000000000001]}"#,
    ] {
        for headers in [
            format!(r#"{{"h":{json}}}"#),
            format!(r#"[{{"key":"h","value":{json}}}]"#),
        ] {
            let line = format!(r#"{{"key": {json}, "value": {json} , "headers": {headers}}}"#);
            let record = read(&["--json"], &line).unwrap();
            assert_eq!((record.key, record.value), (bytes(json), bytes(json)));
            assert_eq!(record.headers, [(b"h".to_vec(), bytes(json))]);
        }
    }
    let spaced = read(&["--json"], r#"{"value": { "z \" \\" : [ 1.0, " " ], "a": 2 }}"#);
    assert_eq!(spaced.unwrap().value, bytes(r#"{"z \" \\":[1.0," "],"a":2}"#));
}

/// `produce -J` reads what `consume -J` prints.
#[test]
fn output_of_consume_is_parsed() {
    let line = r#"{"topic":"t","partition":0,"offset":7,"timestamp":1500,"key":"k","value":null,"value_base64":"/wA=",
        "headers":[{"key":"h","value":"1"},{"key":"h","value":null}]}"#;
    let back = read(&["--json"], line).unwrap();
    assert_eq!((back.key, back.value), (bytes("k"), Some(vec![0xff, 0x00])));
    assert_eq!(back.headers, [(b"h".to_vec(), bytes("1")), (b"h".to_vec(), None)]);
    for bad in ["*", "A", "AAA", "A===", "Zh==", "Z*==", "=AAA", "AA=A"] {
        let line = format!(r#"{{"value_base64":"{bad}"}}"#);
        assert!(read(&["--json"], &line).is_err(), "{bad:?}");
    }
}

#[tokio::test]
async fn lines_may_end_with_a_newline_or_crlf_or_the_input() {
    let mut lines = read_lines(io::Cursor::new(b"a\nb\r\n\nlast".to_vec()), &args(&[]));
    let mut seen = Vec::new();
    while let Some(line) = lines.recv().await {
        seen.push(String::from_utf8(line.unwrap()).unwrap());
    }
    assert_eq!(seen, ["a", "b", "", "last"]);
}

#[test]
fn a_byte_order_mark_is_no_part_of_a_key() {
    assert_eq!(read(&["-K", ":"], "\u{feff}k:v").unwrap().key, bytes("k"));
}
