//! Parses Avro schemas from JSON.

use std::collections::HashMap;
use std::sync::Arc;

use super::comments::without_comments;
use super::logical::{DecimalType, Time, logical};
use crate::exact_json::ExactJson;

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
    Union(Vec<Branch>),
    Record {
        name: Arc<str>,
        fields: Vec<RecordField>,
    },
    Array(usize),
    Map(usize),
    Time(Time),
    /// A UUID of 16 bytes. A UUID in text form is a `Text`.
    Uuid,
    Decimal(DecimalType),
}

#[derive(Debug)]
pub(super) struct Branch {
    /// The full name of a named type. For other types, their kind, such as `long` or `array`.
    pub(super) name: Arc<str>,
    pub(super) node: usize,
}

#[derive(Debug)]
pub(super) struct RecordField {
    pub(super) name: String,
    pub(super) node: usize,
    /// Written if a new message does not have this field.
    pub(super) default: Option<ExactJson>,
}

#[derive(Debug, Default)]
pub(super) struct Parser {
    pub(super) nodes: Vec<Node>,
    /// The name of each node as a [`Branch`].
    names: Vec<Arc<str>>,
    /// Named types by their full name.
    named: HashMap<String, usize>,
}

impl Parser {
    /// Adds a schema and returns its index. It can refer to types of the schemas before it.
    pub(super) fn add(&mut self, text: &str) -> Result<usize, String> {
        let text = without_comments(text);
        // Older schemas can be the plain name of a type, without quotes.
        let json = ExactJson::parse(&text).unwrap_or_else(|_| ExactJson::Text(text.trim().to_owned()));
        self.node(&json, "")
    }

    pub(super) fn name_of(&self, node: usize) -> Option<String> {
        let named = self.named.iter().find(|(_, at)| **at == node);
        named.map(|(name, _)| name.clone())
    }

    fn push(&mut self, node: Node, name: &str) -> usize {
        self.names.push(Arc::from(name));
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    fn node(&mut self, json: &ExactJson, namespace: &str) -> Result<usize, String> {
        match json {
            ExactJson::Text(name) => self.by_name(name, namespace),
            ExactJson::Array(branches) => {
                let branches = branches.iter().map(|branch| self.branch(branch, namespace));
                let branches = branches.collect::<Result<_, _>>()?;
                Ok(self.push(Node::Union(branches), "union"))
            }
            ExactJson::Object(_) => self.complex(json, namespace),
            _ => Err("a type must be a name, an array or an object".to_owned()),
        }
    }

    fn branch(&mut self, json: &ExactJson, namespace: &str) -> Result<Branch, String> {
        let node = self.node(json, namespace)?;
        let name = self.names.get(node).cloned().unwrap_or_default();
        Ok(Branch { name, node })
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
        Ok(self.push(node, name))
    }

    fn complex(&mut self, json: &ExactJson, namespace: &str) -> Result<usize, String> {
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
        Ok(self.push(node, kind))
    }

    /// A named type, which other types can refer to.
    fn named(&mut self, kind: &str, json: &ExactJson, namespace: &str) -> Result<usize, String> {
        let name = json.get("name").and_then(ExactJson::as_str);
        let name = name.ok_or_else(|| format!("a {kind} has no name"))?;
        let namespace = json
            .get("namespace")
            .and_then(ExactJson::as_str)
            .unwrap_or(namespace);
        let full = full_name(name, namespace);
        let namespace = full
            .rsplit_once('.')
            .map_or("", |(namespace, _)| namespace)
            .to_owned();
        // Add the name before parsing the fields, because these can refer to the type itself.
        let at = self.push(Node::Null, &full);
        self.named.insert(full.clone(), at);
        let node = match kind {
            "enum" => json.get("symbols").and_then(symbols),
            "fixed" => json.get("size").and_then(|size| fixed(size, json)),
            _ => Some(Node::Record {
                name: Arc::from(full.as_str()),
                fields: self.fields(json, &namespace)?,
            }),
        };
        let node = node.ok_or_else(|| format!("{full} is incomplete"))?;
        if let Some(place) = self.nodes.get_mut(at) {
            *place = node;
        }
        Ok(at)
    }

    fn fields(&mut self, json: &ExactJson, namespace: &str) -> Result<Vec<RecordField>, String> {
        let fields = json.get("fields").and_then(ExactJson::as_array);
        let fields = fields.ok_or("a record has no fields")?.iter().map(|field| {
            let name = field.get("name").and_then(ExactJson::as_str);
            let node = self.node(field.get("type").unwrap_or(&ExactJson::Null), namespace)?;
            Ok::<_, String>(RecordField {
                name: name.ok_or("a field has no name")?.to_owned(),
                node,
                default: field.get("default").cloned(),
            })
        });
        fields.collect()
    }
}

fn full_name(name: &str, namespace: &str) -> String {
    match name.contains('.') || namespace.is_empty() {
        true => name.to_owned(),
        false => format!("{namespace}.{name}"),
    }
}

fn symbols(json: &ExactJson) -> Option<Node> {
    let symbols = json
        .as_array()?
        .iter()
        .map(|symbol| symbol.as_str().map(str::to_owned));
    symbols.collect::<Option<_>>().map(Node::Enum)
}

fn fixed(size: &ExactJson, json: &ExactJson) -> Option<Node> {
    let len: usize = size.as_integer()?;
    Some(match logical("fixed", json) {
        Some(Node::Decimal(kind)) => Node::Decimal(DecimalType {
            len: Some(len),
            ..kind
        }),
        Some(Node::Uuid) if len == 16 => Node::Uuid,
        _ => Node::Fixed(len),
    })
}
