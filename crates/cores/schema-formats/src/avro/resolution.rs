//! The rules of Avro's schema resolution for one pair of types, without the types inside them.

use std::collections::{BTreeMap, BTreeSet};

use super::parser::{Branch, Declaration, Node, RecordField, split_name};
use crate::incompatibility::{ComparisonBudget, TooComplex};

/// The work for a name, in addition to its length.
const NAME_UNITS: usize = 16;
const SYMBOLS_SHOWN_MAX: usize = 20;

/// A type of the reader's or the writer's schema.
#[derive(Clone, Copy)]
pub(super) struct Type<'a> {
    pub(super) index: usize,
    pub(super) node: &'a Node,
    pub(super) declaration: &'a Declaration,
}

/// A rule that a pair breaks.
pub(super) struct Fault {
    pub(super) rule: &'static str,
    /// Continues the path of the reader's type.
    pub(super) place: String,
    pub(super) detail: String,
}

/// Two types inside a pair that must resolve, too.
pub(super) struct InnerPair {
    pub(super) place: String,
    pub(super) reader: usize,
    pub(super) writer: usize,
}

#[derive(Default)]
pub(super) struct Resolution {
    pub(super) faults: Vec<Fault>,
    pub(super) parts: Vec<InnerPair>,
    /// Set if the parts are branches of the reader's union. One of them is enough. Otherwise this is the fault.
    pub(super) without_branch: Option<Fault>,
}

impl Type<'_> {
    /// The name of the underlying type. Logical types do not take part in the resolution.
    fn kind(&self) -> &str {
        match self.node {
            Node::Record { .. } => "record",
            Node::Enum(_) => "enum",
            _ if self.fixed_size().is_some() => "fixed",
            _ => &self.declaration.name,
        }
    }

    fn fixed_size(&self) -> Option<usize> {
        match self.node {
            Node::Fixed(len) => Some(*len),
            Node::Uuid => Some(16),
            Node::Decimal(kind) => kind.len,
            _ => None,
        }
    }

    fn can_be_read_as(&self, reader: Type<'_>) -> bool {
        match (self.kind(), reader.kind()) {
            ("int", "long") | ("int" | "long", "float") | ("int" | "long" | "float", "double") => true,
            ("string", "bytes") | ("bytes", "string") => true,
            (own, other) => own == other,
        }
    }

    /// Namespaces may differ, except in aliases.
    fn has_name_of(&self, writer: Type<'_>) -> bool {
        let (own, other) = (
            split_name(&self.declaration.name),
            split_name(&writer.declaration.name),
        );
        let is_in_namespace = own.0 == other.0;
        let is_writer = |alias: &String| match alias.contains('.') {
            true => *alias == *writer.declaration.name,
            false => is_in_namespace && alias == other.1,
        };
        !matches!(self.kind(), "record" | "enum" | "fixed")
            || own.1 == other.1
            || self.declaration.aliases.iter().any(is_writer)
    }

    fn name_units(&self) -> usize {
        NAME_UNITS + self.declaration.name.len() + units(self.declaration.aliases.iter())
    }
}

fn units<'a>(names: impl Iterator<Item = &'a String>) -> usize {
    names.map(|name| NAME_UNITS + name.len()).sum()
}

impl Resolution {
    /// `readers` returns a type of the reader's schema.
    pub(super) fn of<'a>(
        reader: Type<'a>,
        writer: Type<'_>,
        readers: impl Fn(usize) -> Option<Type<'a>>,
        budget: &mut ComparisonBudget,
    ) -> Result<Self, TooComplex> {
        let mut found = Resolution::default();
        budget.take(reader.name_units())?;
        match (reader.node, writer.node) {
            (_, Node::Union(branches)) => {
                for Branch { node, .. } in branches {
                    found.need(String::new(), reader.index, *node);
                }
            }
            (Node::Union(branches), _) => {
                let types = branches.iter().filter_map(|branch| readers(branch.node));
                found.choose_branch(types, writer, budget)?;
            }
            _ if !writer.can_be_read_as(reader) => {
                let (own, other) = (reader.kind().to_uppercase(), writer.kind().to_uppercase());
                let detail = format!("reader type: {own} not compatible with writer type: {other}");
                found.refuse("TYPE_MISMATCH", "", detail);
            }
            _ => found.compare_contents(reader, writer, budget)?,
        }
        Ok(found)
    }

    fn need(&mut self, place: String, reader: usize, writer: usize) {
        self.parts.push(InnerPair {
            place,
            reader,
            writer,
        });
    }

    fn refuse(&mut self, rule: &'static str, place: &str, detail: String) {
        let place = place.to_owned();
        self.faults.push(Fault { rule, place, detail });
    }

    /// As in other registries, any branch with the writer's short name counts, although decoders prefer its full name.
    fn choose_branch<'a>(
        &mut self,
        branches: impl Iterator<Item = Type<'a>>,
        writer: Type<'_>,
        budget: &mut ComparisonBudget,
    ) -> Result<(), TooComplex> {
        for (at, branch) in branches.enumerate() {
            budget.take(branch.name_units())?;
            if writer.can_be_read_as(branch) && branch.has_name_of(writer) {
                self.need(format!("/{at}"), branch.index, writer.index);
            }
        }
        self.without_branch = Some(Fault {
            rule: "MISSING_UNION_BRANCH",
            place: String::new(),
            detail: format!(
                "reader union lacking writer type: {}",
                writer.kind().to_uppercase()
            ),
        });
        Ok(())
    }

    fn compare_contents(
        &mut self,
        reader: Type<'_>,
        writer: Type<'_>,
        budget: &mut ComparisonBudget,
    ) -> Result<(), TooComplex> {
        if !reader.has_name_of(writer) {
            self.refuse(
                "NAME_MISMATCH",
                "/name",
                format!("expected: {}", writer.declaration.name),
            );
        }
        if let Some((own, other)) = reader.fixed_size().zip(writer.fixed_size())
            && own != other
        {
            self.refuse(
                "FIXED_SIZE_MISMATCH",
                "/size",
                format!("expected: {other}, found: {own}"),
            );
        }
        match (reader.node, writer.node) {
            (Node::Array(own), Node::Array(other)) => self.need("/items".to_owned(), *own, *other),
            (Node::Map(own), Node::Map(other)) => self.need("/values".to_owned(), *own, *other),
            (Node::Enum(own), Node::Enum(other)) if !reader.declaration.has_default => {
                budget.take(units(own.iter().chain(other)))?;
                self.compare_symbols(own, other);
            }
            (Node::Record { fields: own, .. }, Node::Record { fields: other, .. }) => {
                let fields = own.iter().chain(other);
                budget.take(units(
                    fields.flat_map(|field| field.aliases.iter().chain([&field.name])),
                ))?;
                self.compare_fields(own, other);
            }
            _ => {}
        }
        Ok(())
    }

    fn compare_symbols(&mut self, reader: &[String], writer: &[String]) {
        let known: BTreeSet<&String> = reader.iter().collect();
        let missing = writer.iter().filter(|symbol| !known.contains(symbol));
        let missing: Vec<&str> = missing.map(String::as_str).take(SYMBOLS_SHOWN_MAX).collect();
        if !missing.is_empty() {
            self.refuse(
                "MISSING_ENUM_SYMBOLS",
                "/symbols",
                format!("[{}]", missing.join(", ")),
            );
        }
    }

    fn compare_fields(&mut self, reader: &[RecordField], writer: &[RecordField]) {
        let written: BTreeMap<&String, usize> =
            writer.iter().map(|field| (&field.name, field.node)).collect();
        for (at, field) in reader.iter().enumerate() {
            let names: BTreeSet<&String> = field.aliases.iter().chain([&field.name]).collect();
            let mut matches = names.into_iter().filter_map(|name| written.get(name));
            let place = format!("/fields/{at}");
            match (matches.next(), matches.next()) {
                (Some(node), None) => self.need(format!("{place}/type"), field.node, *node),
                (Some(_), Some(_)) => self.refuse("AMBIGUOUS_FIELD_ALIAS", &place, field.name.clone()),
                (None, _) if field.default.is_some() => {}
                (None, _) => self.refuse("READER_FIELD_MISSING_DEFAULT_VALUE", &place, field.name.clone()),
            }
        }
    }
}
