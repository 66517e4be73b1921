//! Parses Avro schemas from JSON.

use std::collections::HashMap;

use serde_json::Value;

use super::logical::{Time, logical};

/// A type. It refers to other types by their index in the list.
#[derive(Debug)]
pub(super) enum Node {
    Null,
    Boolean,
    /// Has the same encoding as `Long`.
    Int,
    Long,
    Float,
    Double,
    Text,
    Bytes,
    Fixed(usize),
    Enum(Vec<String>),
    Union(Vec<usize>),
    Record(Vec<RecordField>),
    Array(usize),
    Map(usize),
    Time(Time),
    /// A UUID of 16 bytes. A UUID in text form is a `Text`.
    Uuid,
    /// Encoded as `bytes`, or as `fixed` with this length.
    Decimal {
        scale: usize,
        len: Option<usize>,
    },
}

#[derive(Debug)]
pub(super) struct RecordField {
    pub(super) name: String,
    pub(super) node: usize,
    /// Written if a new message does not have this field.
    pub(super) default: Option<Value>,
}

#[derive(Debug, Default)]
pub(super) struct Parser {
    pub(super) nodes: Vec<Node>,
    /// Named types by their full name.
    named: HashMap<String, usize>,
}

impl Parser {
    /// Adds a schema and returns its index. It can refer to types of the schemas before it.
    pub(super) fn add(&mut self, text: &str) -> Result<usize, String> {
        // Older schemas can be the plain name of a type, without quotes.
        let json = serde_json::from_str(text).unwrap_or_else(|_| Value::from(text.trim()));
        self.node(&json, "")
    }

    pub(super) fn name_of(&self, node: usize) -> Option<String> {
        let named = self.named.iter().find(|(_, at)| **at == node);
        named.map(|(name, _)| name.clone())
    }

    fn push(&mut self, node: Node) -> usize {
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    fn node(&mut self, json: &Value, namespace: &str) -> Result<usize, String> {
        match json {
            Value::String(name) => self.by_name(name, namespace),
            Value::Array(branches) => {
                let branches = branches.iter().map(|branch| self.node(branch, namespace));
                let branches = branches.collect::<Result<_, _>>()?;
                Ok(self.push(Node::Union(branches)))
            }
            Value::Object(_) => self.complex(json, namespace),
            _ => Err("a type must be a name, an array or an object".to_owned()),
        }
    }

    fn by_name(&mut self, name: &str, namespace: &str) -> Result<usize, String> {
        let node = match name {
            "null" => Node::Null,
            "boolean" => Node::Boolean,
            "int" => Node::Int,
            "long" => Node::Long,
            "float" => Node::Float,
            "double" => Node::Double,
            "string" => Node::Text,
            "bytes" => Node::Bytes,
            _ => {
                let known = self.named.get(&full_name(name, namespace));
                let known = known.or_else(|| self.named.get(name)).copied();
                return known.ok_or_else(|| format!("unknown type {name}"));
            }
        };
        Ok(self.push(node))
    }

    fn complex(&mut self, json: &Value, namespace: &str) -> Result<usize, String> {
        let part = |name: &str| json.get(name).ok_or_else(|| format!("a type has no {name}"));
        let kind = part("type")?;
        let Some(kind) = kind.as_str() else {
            return self.node(kind, namespace);
        };
        let node = match kind {
            "record" | "error" | "enum" | "fixed" => return self.named(kind, json, namespace),
            "array" => Node::Array(self.node(part("items")?, namespace)?),
            "map" => Node::Map(self.node(part("values")?, namespace)?),
            name => match logical(name, json) {
                Some(node) => node,
                None => return self.by_name(name, namespace),
            },
        };
        Ok(self.push(node))
    }

    /// A named type, which other types can refer to.
    fn named(&mut self, kind: &str, json: &Value, namespace: &str) -> Result<usize, String> {
        let name = json.get("name").and_then(Value::as_str);
        let name = name.ok_or_else(|| format!("a {kind} has no name"))?;
        let namespace = json.get("namespace").and_then(Value::as_str).unwrap_or(namespace);
        let full = full_name(name, namespace);
        let namespace = full
            .rsplit_once('.')
            .map_or("", |(namespace, _)| namespace)
            .to_owned();
        // Add the name before parsing the fields, because these can refer to the type itself.
        let at = self.push(Node::Null);
        self.named.insert(full.clone(), at);
        let node = match kind {
            "enum" => json.get("symbols").and_then(symbols),
            "fixed" => json.get("size").and_then(|size| fixed(size, json)),
            _ => Some(self.record(json, &namespace)?),
        };
        let node = node.ok_or_else(|| format!("{full} is incomplete"))?;
        if let Some(place) = self.nodes.get_mut(at) {
            *place = node;
        }
        Ok(at)
    }

    fn record(&mut self, json: &Value, namespace: &str) -> Result<Node, String> {
        let fields = json.get("fields").and_then(Value::as_array);
        let fields = fields.ok_or("a record has no fields")?.iter().map(|field| {
            let name = field.get("name").and_then(Value::as_str);
            let node = self.node(field.get("type").unwrap_or(&Value::Null), namespace)?;
            Ok::<_, String>(RecordField {
                name: name.ok_or("a field has no name")?.to_owned(),
                node,
                default: field.get("default").cloned(),
            })
        });
        fields.collect::<Result<_, _>>().map(Node::Record)
    }
}

fn full_name(name: &str, namespace: &str) -> String {
    match name.contains('.') || namespace.is_empty() {
        true => name.to_owned(),
        false => format!("{namespace}.{name}"),
    }
}

fn symbols(json: &Value) -> Option<Node> {
    let symbols = json
        .as_array()?
        .iter()
        .map(|symbol| symbol.as_str().map(str::to_owned));
    symbols.collect::<Option<_>>().map(Node::Enum)
}

fn fixed(size: &Value, json: &Value) -> Option<Node> {
    let len = usize::try_from(size.as_u64()?).ok()?;
    Some(match logical("fixed", json) {
        Some(Node::Decimal { scale, .. }) => Node::Decimal {
            scale,
            len: Some(len),
        },
        Some(Node::Uuid) if len == 16 => Node::Uuid,
        _ => Node::Fixed(len),
    })
}
