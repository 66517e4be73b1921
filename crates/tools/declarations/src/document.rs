//! Parses YAML and JSON into a tree whose nodes know their position.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use saphyr_parser::{Event, Parser, ScalarStyle};

const DEPTH_MAX: usize = 32;
/// The parser numbers anchors from 1.
const NO_ANCHOR: usize = 0;
/// Aliases can expand a small file to a huge one.
const COPIED_BYTES_MAX: usize = 64 << 20;

/// Where a node is in its document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Position {
    /// Starts at 1.
    Line(usize),
    /// The field of a Kubernetes resource, which has no lines: `spec.acls[0]`. Empty for the whole resource.
    Path(Arc<str>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) position: Position,
    pub(crate) value: Value,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    /// The text as written, so that `1e3` stays unchanged. A quoted `null` is a string.
    Scalar {
        text: String,
        is_quoted: bool,
    },
    List(Vec<Node>),
    Map(Vec<Entry>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) key: String,
    pub(crate) position: Position,
    pub(crate) value: Node,
}

/// A syntax error and its line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SyntaxError {
    pub(crate) line: usize,
    pub(crate) what: String,
}

impl Node {
    /// The tree of the value at `path`, without entries whose value is null.
    pub(crate) fn from_json(json: &serde_json::Value, path: &str) -> Self {
        use serde_json::Value as Json;
        let scalar = |text: String| Value::Scalar {
            text,
            is_quoted: json.is_string(),
        };
        let value = match json {
            Json::Array(items) => {
                let item = |(index, item)| Node::from_json(item, &format!("{path}[{index}]"));
                Value::List(items.iter().enumerate().map(item).collect())
            }
            Json::Object(entries) => {
                let entry = |(key, value): (&String, &Json)| {
                    let value = Node::from_json(value, format!("{path}.{key}").trim_start_matches('.'));
                    Entry {
                        key: key.clone(),
                        position: value.position.clone(),
                        value,
                    }
                };
                Value::Map(
                    entries
                        .iter()
                        .filter(|(_, value)| !value.is_null())
                        .map(entry)
                        .collect(),
                )
            }
            Json::String(text) => scalar(text.clone()),
            // Rust formats 1e9 without an exponent or a fraction, which integer configs do not accept.
            Json::Number(number) if number.is_f64() => {
                scalar(number.as_f64().unwrap_or_default().to_string())
            }
            Json::Number(_) | Json::Bool(_) | Json::Null => scalar(json.to_string()),
        };
        Node {
            position: Position::Path(path.into()),
            value,
        }
    }

    /// Whether the value is `null`, `~` or empty.
    pub(crate) fn is_null(&self) -> bool {
        let Value::Scalar { text, is_quoted } = &self.value else {
            return false;
        };
        !is_quoted && matches!(text.as_str(), "" | "~" | "null" | "Null" | "NULL")
    }
}

/// Parses a text into its documents, without empty ones.
pub(crate) fn documents(text: &str) -> Result<Vec<Node>, SyntaxError> {
    let mut documents = Vec::new();
    let mut open: Vec<OpenNode> = Vec::new();
    let (mut anchors, mut copied_bytes) = (HashMap::<usize, Value>::new(), 0);
    for event in Parser::new_from_str(text) {
        let (event, span) =
            event.map_err(|error| syntax_error_at(text, error.marker().line(), error.info()))?;
        let line = span.start.line();
        let (line, anchor, value) = match event {
            Event::Scalar(text, style, anchor, _) => {
                let is_quoted = style != ScalarStyle::Plain;
                let text = text.into_owned();
                (line, anchor, Value::Scalar { text, is_quoted })
            }
            Event::SequenceStart(..) | Event::MappingStart(..) if open.len() == DEPTH_MAX => {
                return Err(syntax_error(line, format!("more than {DEPTH_MAX} nested levels")));
            }
            Event::SequenceStart(anchor, _) => {
                open.push(OpenNode::new(line, anchor, Value::List(Vec::new())));
                continue;
            }
            Event::MappingStart(anchor, _) => {
                open.push(OpenNode::new(line, anchor, Value::Map(Vec::new())));
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => match open.pop() {
                Some(done) => (done.line, done.anchor, done.finish()?),
                None => continue,
            },
            Event::Alias(anchor) => match anchors.get(&anchor) {
                Some(value) => (line, NO_ANCHOR, copy(value, open.len(), &mut copied_bytes, line)?),
                None => return Err(syntax_error(line, "this value contains itself")),
            },
            _ => continue,
        };
        if anchor != NO_ANCHOR {
            anchors.insert(anchor, copy(&value, open.len(), &mut copied_bytes, line)?);
        }
        let position = Position::Line(line);
        let done = Node { position, value };
        match open.last_mut() {
            Some(parent) => parent.add(done, line)?,
            None if done.is_null() => {}
            None => documents.push(done),
        }
    }
    Ok(documents)
}

/// Copies a value to or from an anchor at this depth, within the limits of a file.
fn copy(value: &Value, depth: usize, copied_bytes: &mut usize, line: usize) -> Result<Value, SyntaxError> {
    let bytes = size(value, DEPTH_MAX - depth);
    *copied_bytes +=
        bytes.ok_or_else(|| syntax_error(line, format!("more than {DEPTH_MAX} nested levels")))?;
    if *copied_bytes > COPIED_BYTES_MAX {
        return Err(syntax_error(
            line,
            "the aliases (*name) expand to more than 64 MiB",
        ));
    }
    Ok(value.clone())
}

/// The bytes that a value uses in memory. `None` if it has more nested levels than `levels`.
fn size(value: &Value, levels: usize) -> Option<usize> {
    let of_child = |node: &Node| size(&node.value, levels.checked_sub(1)?);
    let bytes: Option<usize> = match value {
        Value::Scalar { text, .. } => Some(text.len()),
        Value::List(items) => items.iter().map(of_child).sum(),
        Value::Map(entries) => entries
            .iter()
            .map(|entry| Some(entry.key.len() + of_child(&entry.value)?))
            .sum(),
    };
    Some(size_of::<Entry>() + bytes?)
}

fn syntax_error(line: usize, what: impl Into<String>) -> SyntaxError {
    SyntaxError {
        line,
        what: what.into(),
    }
}

/// The message of the parser, or a clearer one for common causes.
fn syntax_error_at(text: &str, line: usize, message: &str) -> SyntaxError {
    let source = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    let indentation = source.len() - source.trim_start().len();
    if source
        .get(..indentation)
        .is_some_and(|blank| blank.contains('\t'))
    {
        return syntax_error(line, "this line is indented with a tab; YAML allows only spaces");
    }
    if source.starts_with("```") {
        return syntax_error(line, "remove the code fence of Markdown");
    }
    // The parser takes such a line for text, and fails only later.
    let has_no_break_space =
        |source: &str| source.contains(":\u{a0}") || source.trim_start_matches(' ').starts_with('\u{a0}');
    if let Some(index) = text.lines().take(line).position(has_no_break_space) {
        return syntax_error(
            index + 1,
            "this line has a no-break space; YAML needs ordinary spaces",
        );
    }
    let has_comment = |source: &str| {
        source
            .split_whitespace()
            .any(|word| word.starts_with("//") || word == "/*")
    };
    if let Some(index) = text.lines().take(line).position(has_comment) {
        return syntax_error(index + 1, "JSON has no comments, and those of YAML begin with #");
    }
    syntax_error(line, format!("invalid YAML: {message}"))
}

/// A list or a map that is not complete yet.
struct OpenNode {
    line: usize,
    anchor: usize,
    value: Value,
    /// The key whose value comes next.
    key: Option<(String, Position)>,
    keys: HashSet<String>,
}

impl OpenNode {
    fn new(line: usize, anchor: usize, value: Value) -> Self {
        OpenNode {
            line,
            anchor,
            value,
            key: None,
            keys: HashSet::new(),
        }
    }

    /// Replaces the merge key `<<` with the entries of its maps. Keys that are already set take precedence.
    fn finish(mut self) -> Result<Value, SyntaxError> {
        if let Value::Map(entries) = &mut self.value
            && let Some(at) = entries.iter().position(|entry| entry.key == "<<")
        {
            let maps: Vec<Value> = match entries.remove(at).value.value {
                Value::List(maps) => maps.into_iter().map(|map| map.value).collect(),
                map => vec![map],
            };
            for map in maps {
                let Value::Map(merged) = map else {
                    return Err(syntax_error(self.line, "<< must have a map or a list of maps"));
                };
                entries.extend(
                    merged
                        .into_iter()
                        .filter(|entry| self.keys.insert(entry.key.clone())),
                );
            }
        }
        Ok(self.value)
    }

    fn add(&mut self, node: Node, line: usize) -> Result<(), SyntaxError> {
        let entries = match &mut self.value {
            Value::List(items) => {
                items.push(node);
                return Ok(());
            }
            Value::Map(entries) => entries,
            Value::Scalar { .. } => return Ok(()),
        };
        if let Some((key, position)) = self.key.take() {
            entries.push(Entry {
                key,
                position,
                value: node,
            });
            return Ok(());
        }
        let Value::Scalar { text, .. } = node.value else {
            return Err(syntax_error(line, "a key must be a string"));
        };
        if !self.keys.insert(text.clone()) {
            return Err(syntax_error(line, format!("{text} is set twice")));
        }
        self.key = Some((text, node.position));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Formats a node briefly, with the line of each entry.
    fn brief(node: &Node) -> String {
        match &node.value {
            Value::Scalar { text, .. } => text.clone(),
            Value::List(items) => format!("[{}]", items.iter().map(brief).collect::<Vec<_>>().join(" ")),
            Value::Map(entries) => {
                let entry = |entry: &Entry| match &entry.position {
                    Position::Line(line) => format!("{}@{line}:{}", entry.key, brief(&entry.value)),
                    Position::Path(path) => panic!("{path}"),
                };
                format!("{{{}}}", entries.iter().map(entry).collect::<Vec<_>>().join(" "))
            }
        }
    }

    fn read(text: &str) -> Vec<String> {
        let found = documents(text).unwrap_or_else(|error| panic!("{text:?}: {error:?}"));
        found.iter().map(brief).collect()
    }

    #[test]
    fn different_line_breaks_and_indentations_are_parsed() {
        let expected = ["{a@1:1e3 b@2:[x y]}"];
        assert_eq!(read("a: 1e3\nb:\n  - x\n  - y\n"), expected);
        assert_eq!(read("\u{feff}a: 1e3\r\nb:\r\n- x\r\n- y"), expected);
        assert_eq!(
            read("{\"a\": 1e3,\n\t\"b\": [\n\t\t\"x\",\n\t\t\"y\"\n\t]\n}"),
            expected
        );
        assert_eq!(
            read("---\na: 1\n---\n# nothing\n---\nb: 2\n...\n"),
            ["{a@2:1}", "{b@6:2}"]
        );
        assert!(read("").is_empty() && read("# a remark\n").is_empty());
    }

    #[test]
    fn syntax_errors_have_the_line_and_the_cause() {
        for (text, line, cause) in [
            ("a:\n\tb: 1\n", 2, "tab"),
            ("a: 1\na: 2\n", 2, "set twice"),
            ("a: &x [*x]\n", 1, "contains itself"),
            ("```yaml\na: 1\n```\n", 1, "Markdown"),
            ("a:\u{a0}1\nb: 2\n", 1, "no-break space"),
            ("// orders\n{\n\"a\": 1\n}\n", 1, "no comments"),
            ("? [a]\n: b\n", 1, "a key must be a string"),
        ] {
            let error = documents(text).expect_err(text);
            assert!(error.what.contains(cause), "{text:?}: {error:?}");
            assert_eq!(error.line, line, "{text:?}: {error:?}");
        }
        for text in ["a: [1,\nb: 2\n", "a: 'x\n", "a: b: c\n", &"[".repeat(100_000)] {
            assert!(documents(text).is_err(), "{text:.20}");
        }
        let deep = "[".repeat(DEPTH_MAX + 1) + &"]".repeat(DEPTH_MAX + 1);
        assert!(documents(&deep).is_err_and(|error| error.what.contains("levels")));
    }

    #[test]
    fn aliases_are_expanded_within_limits() {
        assert_eq!(
            read("a: &x {b: 1, c: &y 2}\nd: {<<: [*x], b: *y}\n"),
            ["{a@1:{b@1:1 c@1:2} d@2:{b@2:2 c@1:2}}"]
        );
        let large = format!(
            "a: &x {}\nb: [{}]\n",
            "x".repeat(100_000),
            ["*x"; 1000].join(", ")
        );
        assert!(documents(&large).is_err_and(|error| error.what.contains("64 MiB")));
        let deep: String = (1..50)
            .map(|level| format!("- &x{level} [*x{}]\n", level - 1))
            .collect();
        assert!(documents(&format!("- &x0 a\n{deep}")).is_err_and(|error| error.what.contains("levels")));
    }

    #[test]
    fn only_an_unquoted_null_is_null() {
        let nulls = documents("[~, null, '', \"null\", x]").expect("a list");
        let Value::List(items) = &nulls[0].value else {
            panic!("{nulls:?}");
        };
        assert_eq!(
            items.iter().map(Node::is_null).collect::<Vec<_>>(),
            [true, true, false, false, false]
        );
    }
}
