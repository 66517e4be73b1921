//! Checks that bytes are a message of an Avro schema, without building its value.

use super::cursor::Cursor;
use super::parser::{Declaration, Node, Parser, RecordField};
use crate::encode_error::EncodeError;

/// Limits the nesting of records, arrays and maps in a message, and with it the stack and the work for each byte.
const DEPTH_MAX: usize = 128;
/// The levels of records, arrays, maps and unions in a shallow type. One byte of a message can pass through all of them.
const SHALLOW_DEPTH_MAX: usize = 12;
/// Longer names of fields and keys of maps are shortened in errors.
const NAME_CHARS_MAX: usize = 100;

/// The types of a schema, and which of their values occupy bytes.
///
/// Values such as `null` and records without fields occupy none, so a short message can have billions of them. They are
/// never visited.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) nodes: Vec<Node>,
    pub(super) declarations: Vec<Declaration>,
    /// For each node that is a record, the positions of the fields that occupy bytes.
    encoded_fields: Vec<Option<Vec<usize>>>,
}

impl Layout {
    pub(super) fn new(parser: Parser) -> Self {
        let mut layout = Layout {
            encoded_fields: vec![None; parser.nodes.len()],
            nodes: parser.nodes,
            declarations: parser.declarations,
        };
        // In this order, the only unknown records are those around the current one. Recursive types are never empty.
        for node in parser.completed {
            if let Some(Node::Record { fields, .. }) = layout.nodes.get(node) {
                let encoded = fields
                    .iter()
                    .enumerate()
                    .filter(|(_, field)| !layout.is_empty(field.node));
                let positions = encoded.map(|(position, _)| position).collect();
                if let Some(place) = layout.encoded_fields.get_mut(node) {
                    *place = Some(positions);
                }
            }
        }
        layout
    }

    pub(super) fn validate(&self, root: usize, payload: &[u8]) -> Result<(), EncodeError> {
        // If a whole message has the type bytes, Confluent's serializers write it without the length prefix.
        if self.is_declared_as(root, "bytes") {
            return Ok(());
        }
        let mut validator = Validator {
            layout: self,
            cursor: Cursor::new(payload),
        };
        validator.value(root, 0)?;
        match validator.cursor.remaining() {
            0 => Ok(()),
            1 => Err(EncodeError::new("1 byte follows the end of the message")),
            extra => Err(EncodeError::new(format!(
                "{extra} bytes follow the end of the message"
            ))),
        }
    }

    /// A recursive type is never shallow.
    pub(super) fn is_shallow(&self, root: usize) -> bool {
        // Each round adds the types with one more level.
        let mut shallow = vec![false; self.nodes.len()];
        for _ in 0..=SHALLOW_DEPTH_MAX {
            let is_shallow = |node: usize| shallow.get(node) == Some(&true);
            let next = self.nodes.iter().map(|node| match node {
                Node::Record { fields, .. } => fields.iter().all(|field| is_shallow(field.node)),
                Node::Union(branches) => branches.iter().all(|branch| is_shallow(branch.node)),
                Node::Array(inner) | Node::Map(inner) => is_shallow(*inner),
                _ => true,
            });
            shallow = next.collect();
        }
        shallow.get(root) == Some(&true)
    }

    fn encoded_fields(&self, node: usize) -> Option<&[usize]> {
        self.encoded_fields.get(node)?.as_deref()
    }

    fn is_empty(&self, node: usize) -> bool {
        match self.nodes.get(node) {
            Some(Node::Null | Node::Fixed(0)) => true,
            Some(Node::Decimal(kind)) => kind.len == Some(0),
            _ => self.encoded_fields(node).is_some_and(<[_]>::is_empty),
        }
    }

    /// Whether the type is this primitive, or a logical type that is based on it.
    fn is_declared_as(&self, node: usize, primitive: &str) -> bool {
        self.declarations
            .get(node)
            .is_some_and(|declaration| &*declaration.name == primitive)
    }
}

struct Validator<'a> {
    layout: &'a Layout,
    cursor: Cursor<'a>,
}

impl<'a> Validator<'a> {
    /// Records, arrays, maps and unions.
    fn complex(&mut self, node: usize, depth: usize) -> Result<(), EncodeError> {
        match self.layout.nodes.get(node) {
            Some(Node::Record { .. } | Node::Array(_) | Node::Map(_)) if depth >= DEPTH_MAX => Err(
                EncodeError::new(format!("the message has more than {DEPTH_MAX} levels of nesting")),
            ),
            Some(Node::Record { fields, .. }) => self.record(node, fields, depth + 1),
            Some(Node::Array(items)) => self.array(*items, depth + 1),
            Some(Node::Map(values)) => self.map(*values, depth + 1),
            // A branch is never a union, so this recursion needs no limit.
            Some(Node::Union(branches)) => {
                let branch = self.choice(branches, "the union has no branch")?;
                self.value(branch.node, depth)
            }
            _ => Ok(()),
        }
    }

    /// Inlined, because a call takes longer than the check of most values.
    #[inline(always)]
    fn value(&mut self, node: usize, depth: usize) -> Result<(), EncodeError> {
        match self.layout.nodes.get(node) {
            Some(Node::Boolean) => {
                if let [byte @ 2..=u8::MAX] = self.cursor.array()? {
                    return Err(EncodeError::new(format!("a boolean must be 0 or 1, not {byte}")));
                }
            }
            Some(Node::Int) => _ = self.cursor.int()?,
            Some(Node::Time(_)) if self.layout.is_declared_as(node, "int") => _ = self.cursor.int()?,
            Some(Node::Long | Node::Time(_)) => _ = self.cursor.long()?,
            Some(Node::Float) => _ = self.cursor.take(4)?,
            Some(Node::Double) => _ = self.cursor.take(8)?,
            Some(Node::Uuid) => _ = self.cursor.take(16)?,
            Some(Node::Fixed(len)) => _ = self.cursor.take(*len)?,
            Some(Node::Bytes) => _ = self.cursor.bytes()?,
            Some(Node::Decimal(kind)) => match kind.len {
                Some(len) => _ = self.cursor.take(len)?,
                None => _ = self.cursor.bytes()?,
            },
            Some(Node::Text) => _ = self.cursor.text()?,
            Some(Node::Enum(symbols)) => _ = self.choice(symbols, "the enum has no symbol")?,
            Some(Node::Record { .. } | Node::Array(_) | Node::Map(_) | Node::Union(_)) => {
                return self.complex(node, depth);
            }
            Some(Node::Null) | None => {}
        }
        Ok(())
    }

    fn choice<T>(&mut self, choices: &'a [T], missing: &str) -> Result<&'a T, EncodeError> {
        let index = self.cursor.index()?;
        choices
            .get(index)
            .ok_or_else(|| EncodeError::new(format!("{missing} with the index {index}")))
    }

    fn record(&mut self, node: usize, fields: &[RecordField], depth: usize) -> Result<(), EncodeError> {
        let positions = self.layout.encoded_fields(node).unwrap_or_default();
        for field in positions.iter().filter_map(|position| fields.get(*position)) {
            self.value(field.node, depth)
                .map_err(|error| inside(error, &field.name))?;
        }
        Ok(())
    }

    fn array(&mut self, items: usize, depth: usize) -> Result<(), EncodeError> {
        if self.layout.is_empty(items) {
            return self.blocks(|_, _| Ok(()));
        }
        let mut index = 0;
        self.blocks(|validator, count| {
            for _ in 0..count {
                validator.value(items, depth).map_err(|error| error.at(index))?;
                index += 1;
            }
            Ok(())
        })
    }

    fn map(&mut self, values: usize, depth: usize) -> Result<(), EncodeError> {
        self.blocks(|validator, count| {
            for _ in 0..count {
                let key = validator.cursor.text()?;
                validator
                    .value(values, depth)
                    .map_err(|error| inside(error, &String::from_utf8_lossy(key)))?;
            }
            Ok(())
        })
    }

    /// Calls `items` with the number of items in each block of an array or a map.
    fn blocks(
        &mut self,
        mut items: impl FnMut(&mut Self, u64) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        while let Some(block) = self.cursor.block()? {
            let before = self.cursor.remaining();
            items(self, block.items)?;
            let actual = before - self.cursor.remaining();
            if let Some(declared) = block.bytes.filter(|declared| *declared != actual) {
                return Err(EncodeError::new(format!(
                    "the size of a block is {actual}, but its header has {declared}"
                )));
            }
        }
        Ok(())
    }
}

/// Keys come from the message and errors are logged, so control characters are escaped.
#[cold]
fn inside(error: EncodeError, name: &str) -> EncodeError {
    let name: String = name.escape_debug().take(NAME_CHARS_MAX).collect();
    error.inside(&name)
}
