//! Writes JSON values as YAML that parsers of YAML 1.1 and 1.2 read as the same values.

use serde_json::{Map, Number, Value};

use super::escape::is_format;

/// Words that at least YAML 1.1 does not read as strings.
const RESERVED: [&str; 11] = [
    "y", "n", "yes", "no", "on", "off", "true", "false", "null", "nan", "inf",
];

/// Formats the value as a document.
pub(super) fn yaml(value: &Value) -> String {
    let mut text = String::new();
    push(&mut text, value, 0);
    text
}

/// Appends a value to the current line, and ends the line.
fn push(text: &mut String, value: &Value, indent: usize) {
    match value {
        Value::Object(map) if !map.is_empty() => push_map(text, map, indent),
        Value::Array(list) if !list.is_empty() => {
            for (index, item) in list.iter().enumerate() {
                begin_line(text, index, indent);
                text.push_str("- ");
                push(text, item, indent + 2);
            }
        }
        scalar => {
            text.push_str(&flow(scalar));
            text.push('\n');
        }
    }
}

fn push_map(text: &mut String, map: &Map<String, Value>, indent: usize) {
    for (index, (key, value)) in map.iter().enumerate() {
        begin_line(text, index, indent);
        text.push_str(&string(key));
        text.push(':');
        let is_block = match value {
            Value::Object(map) => !map.is_empty(),
            Value::Array(list) => !list.is_empty(),
            _ => false,
        };
        if is_block {
            text.push('\n');
            text.push_str(&" ".repeat(indent + 2));
        } else {
            text.push(' ');
        }
        push(text, value, indent + 2);
    }
}

fn begin_line(text: &mut String, index: usize, indent: usize) {
    if index > 0 {
        text.push_str(&" ".repeat(indent));
    }
}

/// Formats a value that fits on one line.
fn flow(value: &Value) -> String {
    match value {
        Value::String(text) => string(text),
        Value::Number(value) => number(value),
        other => other.to_string(),
    }
}

/// YAML 1.1 reads `1.0e+16` as a number, but not `1e16`.
fn number(value: &Number) -> String {
    let text = value.to_string();
    let Some((digits, exponent)) = text.split_once('e') else {
        return text;
    };
    let point = if digits.contains('.') { "" } else { ".0" };
    let sign = if exponent.starts_with(['-', '+']) { "" } else { "+" };
    format!("{digits}{point}e{sign}{exponent}")
}

/// Formats a string: without quotes if every parser reads it as a string, otherwise quoted as in JSON.
fn string(text: &str) -> String {
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || " _-./+@=,()".contains(c))
        && !text.ends_with(' ')
        && !RESERVED.iter().any(|word| text.eq_ignore_ascii_case(word));
    if is_plain {
        return text.to_owned();
    }
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for c in text.chars() {
        match c {
            '"' => quoted.push_str("\\\""),
            '\\' => quoted.push_str("\\\\"),
            '\n' => quoted.push_str("\\n"),
            '\t' => quoted.push_str("\\t"),
            // Some of them are line breaks for YAML, and it does not allow the last two characters.
            c if c.is_control() || is_format(c) || matches!(c, '\u{fffe}' | '\u{ffff}') => {
                quoted.push_str(&format!("\\u{:04x}", u32::from(c)));
            }
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::process::{Command, Stdio};

    use serde_json::json;

    use super::*;

    #[test]
    fn blocks_are_indented() {
        let value = json!({
            "name": "orders", "none": [], "empty": {},
            "partitions": [{"id": 0, "isr": [1, 2]}, {"id": 1, "isr": []}],
            "nested": {"a": null, "b": {"c": true}},
            "lists": [[1, 2], []],
        });
        let expected = "\
name: orders
none: []
empty: {}
partitions:
  - id: 0
    isr:
      - 1
      - 2
  - id: 1
    isr: []
nested:
  a: null
  b:
    c: true
lists:
  - - 1
    - 2
  - []
";
        assert_eq!(yaml(&value), expected);
        assert_eq!(yaml(&json!([])), "[]\n");
    }

    fn odd_values() -> Value {
        json!({
            "words": ["no", "Yes", "off", "null", "~", "", "NaN", ".inf", "y", "=", "<<", "true", "Null"],
            "numbers": ["1e3", "0x1f", "017", "1_000", "12:30:45", "-1", "+1", ".5", "1.", "0b1", "2026-01-31"],
            "blanks": [" a", "a ", "a\nb\n", "\ta", "a\r\nb", "a  b", "\u{2028}", "\u{85}", "\u{feff}x"],
            "marks": ["a: b", "a #b", "- a", "? a", "*a", "&a", "!a", "%a", "@a", "`a", "{a}", "[a]", "'a'", "\"a\"",
                "a:", "---", "...", "|", ">", "\\n", "a, b", "User:alice", "a\u{1b}[31m", "\u{7f}\u{9b}", "ä€😀"],
            "no": [0, -7, 1.5, 1e16, 2.5e-9, u64::MAX, true, null],
            "a: b": {"1": {"": "x"}},
        })
    }

    /// PyYAML reads YAML 1.1. The test compares its result as JSON.
    #[test]
    fn a_parser_of_yaml_1_1_reads_the_same_values() {
        let program =
            "import json, sys, yaml; json.dump(yaml.safe_load(sys.stdin.buffer.read()), sys.stdout)";
        let python = |program| {
            // The distribution's package of PyYAML belongs to this interpreter, which may not be the first on the path.
            let mut command = Command::new("/usr/bin/python3");
            command.args(["-c", program]).stdin(Stdio::piped());
            command.stdout(Stdio::piped()).stderr(Stdio::piped());
            command.spawn()
        };
        let has_yaml = python("import yaml").and_then(|child| child.wait_with_output());
        if !has_yaml.is_ok_and(|output| output.status.success()) {
            assert!(std::env::var_os("CI").is_none(), "python3 has no yaml");
            let _ = writeln!(std::io::stderr(), "SKIPPED: python3 has no yaml");
            return;
        }
        let mut child = python(program).unwrap();
        let text = yaml(&odd_values());
        child.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        let read: Value =
            serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{stderr}\n{text}"));
        assert_eq!(read, odd_values(), "{text}");
    }
}
