//! Finds the changes between two Protobuf schemas that Confluent's registry calls incompatible.
//!
//! Messages are matched by their name within the package, and fields by their number. Imported messages are compared if
//! a field uses them. They can form long chains and cycles, so the check does not recurse.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

use crate::incompatibility::{ComparisonBudget, ENTRY_UNITS, Incompatibility, REASONS_MAX, TooComplex};
use crate::protobuf::syntax::{LABELS, keyword};
use crate::protobuf::types::{FieldType, MessageType, TypeTable};

/// The name of a rule, and its description.
type Rule = (&'static str, &'static str);

const PACKAGE_CHANGED: Rule = (
    "PACKAGE_CHANGED",
    "The {reader} schema has another package at '{path}' than the {writer} schema",
);
const MESSAGE_REMOVED: Rule = (
    "MESSAGE_REMOVED",
    "The {reader} schema lacks the message '{path}' of the {writer} schema",
);
const KIND_CHANGED: Rule = (
    "FIELD_KIND_CHANGED",
    "The {reader} schema and the {writer} schema disagree on whether the field '{path}' is a scalar, a map or a message",
);
const SCALAR_KIND_CHANGED: Rule = (
    "FIELD_SCALAR_KIND_CHANGED",
    "The {reader} schema gives the field '{path}' a scalar type with another encoding than the {writer} schema",
);
const NAMED_TYPE_CHANGED: Rule = (
    "FIELD_NAMED_TYPE_CHANGED",
    "The {reader} schema gives the field '{path}' a message type that cannot replace the one in the {writer} schema",
);
const NUMERIC_LABEL_CHANGED: Rule = (
    "FIELD_NUMERIC_LABEL_CHANGED",
    "The {reader} schema gives the numeric field '{path}' another label than the {writer} schema",
);
const REQUIRED_FIELD_ADDED: Rule = (
    "REQUIRED_FIELD_ADDED",
    "The {reader} schema requires the field '{path}', which the {writer} schema lacks",
);
const REQUIRED_FIELD_REMOVED: Rule = (
    "REQUIRED_FIELD_REMOVED",
    "The {reader} schema lacks the field '{path}', which the {writer} schema requires",
);
const ONEOF_FIELD_REMOVED: Rule = (
    "ONEOF_FIELD_REMOVED",
    "The {reader} schema lacks the field '{path}', which is part of a oneof in the {writer} schema",
);
const FIELDS_MOVED_TO_ONEOF: Rule = (
    "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
    "The {reader} schema has several fields in the oneof '{path}' that are in no oneof in the {writer} schema",
);
const FIELD_MOVED_TO_ONEOF: Rule = (
    "FIELD_MOVED_TO_EXISTING_ONEOF",
    "The {reader} schema adds a field to the oneof '{path}' that the {writer} schema allows together with its other fields",
);

#[derive(Clone, Copy)]
pub(super) struct ComparedSchema<'a> {
    pub(super) package: &'a str,
    /// The full names of the schema's own outer messages.
    pub(super) messages: &'a [String],
    pub(super) types: &'a TypeTable,
}

/// The full names of a message of the reader and one of the writer.
type MessagePair<'a> = (&'a str, &'a str);

pub(super) fn incompatibilities<'a>(
    reader: ComparedSchema<'a>,
    writer: ComparedSchema<'a>,
) -> Result<Vec<Incompatibility>, TooComplex> {
    let mut comparison = Comparison {
        readers: reader.types,
        writers: writer.types,
        budget: ComparisonBudget::new(),
        current: ("", ""),
        open: VecDeque::new(),
        users: BTreeMap::new(),
        findings: Vec::new(),
    };
    if reader.package != writer.package {
        comparison.report(
            PACKAGE_CHANGED,
            "#/",
            change(reader.package, writer.package),
            None,
        )?;
    }
    comparison.nested(reader.messages, writer.messages)?;
    while let Some(pair) = comparison.open.pop_front() {
        comparison.current = pair;
        if let Some((reader, writer)) = reader
            .types
            .messages
            .get(pair.0)
            .zip(writer.types.messages.get(pair.1))
        {
            comparison.messages(reader, writer)?;
        }
    }
    Ok(comparison.reasons())
}

struct Finding<'a> {
    pair: MessagePair<'a>,
    /// The finding only counts if this pair is incompatible.
    condition: Option<MessagePair<'a>>,
    reason: Incompatibility,
}

struct Comparison<'a> {
    readers: &'a TypeTable,
    writers: &'a TypeTable,
    budget: ComparisonBudget,
    current: MessagePair<'a>,
    open: VecDeque<MessagePair<'a>>,
    /// For each pair that was reached, the pairs that are incompatible if it is.
    users: BTreeMap<MessagePair<'a>, Vec<MessagePair<'a>>>,
    findings: Vec<Finding<'a>>,
}

impl<'a> Comparison<'a> {
    fn report(
        &mut self,
        rule: Rule,
        path: &str,
        detail: String,
        condition: Option<MessagePair<'a>>,
    ) -> Result<(), TooComplex> {
        self.budget.take(ENTRY_UNITS + path.len() + detail.len())?;
        let reason = Incompatibility {
            rule: rule.0,
            description: rule.1,
            path: path.to_owned(),
            detail,
        };
        self.findings.push(Finding {
            pair: self.current,
            condition,
            reason,
        });
        Ok(())
    }

    fn depend_on(&mut self, pair: MessagePair<'a>) -> Result<(), TooComplex> {
        self.budget.take(ENTRY_UNITS + pair.0.len() + pair.1.len())?;
        let users = self.users.entry(pair).or_default();
        if users.is_empty() {
            self.open.push_back(pair);
        }
        users.push(self.current);
        Ok(())
    }

    fn nested(&mut self, readers: &'a [String], writers: &'a [String]) -> Result<(), TooComplex> {
        self.budget
            .take(readers.iter().chain(writers).map(String::len).sum())?;
        let readers: BTreeMap<_, _> = readers
            .iter()
            .map(|name| (name.rsplit('.').next(), name))
            .collect();
        for name in writers {
            let writer = self
                .writers
                .messages
                .get(name)
                .filter(|writer| !writer.is_map_entry);
            match (readers.get(&name.rsplit('.').next()), writer) {
                (Some(reader), Some(_)) => self.depend_on((reader, name))?,
                (None, Some(writer)) => {
                    self.report(MESSAGE_REMOVED, &path(writer), writer.local_name.clone(), None)?;
                }
                (_, None) => {}
            }
        }
        Ok(())
    }

    fn messages(&mut self, reader: &'a MessageType, writer: &'a MessageType) -> Result<(), TooComplex> {
        for message in [reader, writer] {
            let oneofs: usize = message.oneofs.iter().map(|name| name.len() + 1).sum();
            self.budget.take(ENTRY_UNITS * message.fields.len() + oneofs)?;
        }
        self.oneofs(reader, writer)?;
        // A oneof may be removed as a whole.
        let names: BTreeSet<&String> = reader.oneofs.iter().collect();
        let kept_names = writer
            .oneofs
            .iter()
            .enumerate()
            .filter(|(_, name)| names.contains(name));
        let kept_fields = writer
            .fields
            .values()
            .filter(|field| reader.fields.contains_key(&field.number));
        let kept_oneofs: BTreeSet<usize> = kept_fields
            .filter_map(|field| field.oneof)
            .chain(kept_names.map(|(at, _)| at))
            .collect();
        for number in reader
            .fields
            .keys()
            .chain(writer.fields.keys())
            .collect::<BTreeSet<_>>()
        {
            let (rule, message, field) = match (reader.fields.get(number), writer.fields.get(number)) {
                (Some(new), Some(old)) => {
                    self.fields(&field_path(reader, new), new, old)?;
                    continue;
                }
                (Some(new), None) if new.features.is_required => (REQUIRED_FIELD_ADDED, reader, new),
                (None, Some(old)) if old.features.is_required => (REQUIRED_FIELD_REMOVED, writer, old),
                (None, Some(old)) if old.oneof.is_some_and(|at| kept_oneofs.contains(&at)) => {
                    (ONEOF_FIELD_REMOVED, writer, old)
                }
                _ => continue,
            };
            self.report(rule, &field_path(message, field), field.name.clone(), None)?;
        }
        self.nested(&reader.nested, &writer.nested)
    }

    /// Reports the reader's oneofs that contain fields which the writer can set together.
    fn oneofs(&mut self, reader: &MessageType, writer: &MessageType) -> Result<(), TooComplex> {
        let mut members: BTreeMap<usize, Vec<&FieldType>> = BTreeMap::new();
        for new in reader.fields.values() {
            if let Some((oneof, old)) = new.oneof.zip(writer.fields.get(&new.number)) {
                members.entry(oneof).or_default().push(old);
            }
        }
        for (at, name) in reader.oneofs.iter().enumerate() {
            let members = members.remove(&at).unwrap_or_default();
            let single_count = members.iter().filter(|old| old.oneof.is_none()).count();
            let old_oneofs: BTreeSet<usize> = members.iter().filter_map(|old| old.oneof).collect();
            if single_count + old_oneofs.len() > 1 {
                let rule = if single_count > 1 {
                    FIELDS_MOVED_TO_ONEOF
                } else {
                    FIELD_MOVED_TO_ONEOF
                };
                let names: Vec<&str> = members.iter().map(|old| old.name.as_str()).collect();
                self.report(rule, &format!("{}/{name}", path(reader)), names.join(", "), None)?;
            }
        }
        Ok(())
    }

    fn fields(&mut self, path: &str, new: &'a FieldType, old: &'a FieldType) -> Result<(), TooComplex> {
        self.budget
            .take(path.len() + new.type_name.len() + old.type_name.len())?;
        match (self.readers.map_fields(new), self.writers.map_fields(old)) {
            (Some(new), Some(old)) => {
                self.types(path, new.0, old.0)?;
                self.types(path, new.1, old.1)
            }
            (None, None) => {
                let is_number =
                    encoding(new) == encoding(old) && !new.is_message() && encoding(new) != Type::Bytes;
                match new.label.zip(old.label) {
                    Some((new, old)) if is_number && new != old => {
                        let label = |label: Label| keyword(&LABELS, &label).unwrap_or_default();
                        self.report(NUMERIC_LABEL_CHANGED, path, change(label(new), label(old)), None)
                    }
                    _ => self.types(path, new, old),
                }
            }
            _ => self.report(KIND_CHANGED, path, change(&new.type_name, &old.type_name), None),
        }
    }

    fn types(&mut self, path: &str, new: &'a FieldType, old: &'a FieldType) -> Result<(), TooComplex> {
        let pair = (new.type_name.as_str(), old.type_name.as_str());
        self.budget.take(pair.0.len() + pair.1.len())?;
        let detail = change(pair.0, pair.1);
        if encoding(new) != encoding(old) {
            let has_message = new.is_message() || old.is_message();
            return self.report(
                if has_message {
                    KIND_CHANGED
                } else {
                    SCALAR_KIND_CHANGED
                },
                path,
                detail,
                None,
            );
        }
        match self
            .readers
            .messages
            .get(pair.0)
            .zip(self.writers.messages.get(pair.1))
        {
            Some((new, old)) if new.local_name != old.local_name => {
                self.report(NAMED_TYPE_CHANGED, path, detail, None)
            }
            Some((new, old)) if new.is_imported || old.is_imported => {
                self.depend_on(pair)?;
                self.report(NAMED_TYPE_CHANGED, path, detail, Some(pair))
            }
            // The schema's own messages are compared in any case.
            _ => Ok(()),
        }
    }

    fn reasons(mut self) -> Vec<Incompatibility> {
        let (certain, conditional): (Vec<_>, Vec<_>) = self
            .findings
            .into_iter()
            .partition(|finding| finding.condition.is_none());
        let mut open: Vec<_> = certain.iter().map(|finding| finding.pair).collect();
        let mut failed = BTreeSet::new();
        while let Some(pair) = open.pop() {
            failed.insert(pair);
            open.extend(self.users.remove(&pair).unwrap_or_default());
        }
        let counts = |finding: &Finding<'_>| finding.condition.is_some_and(|pair| failed.contains(&pair));
        let findings = certain.into_iter().chain(conditional.into_iter().filter(counts));
        findings.map(|finding| finding.reason).take(REASONS_MAX).collect()
    }
}

/// One type for all types that can read each other's values.
fn encoding(field: &FieldType) -> Type {
    match field.kind {
        Type::Int32 | Type::Uint32 | Type::Uint64 | Type::Bool | Type::Enum => Type::Int64,
        Type::Sint32 => Type::Sint64,
        Type::Sfixed32 => Type::Fixed32,
        Type::Sfixed64 => Type::Fixed64,
        Type::String => Type::Bytes,
        other => other,
    }
}

fn change(reader: &str, writer: &str) -> String {
    let [reader, writer] = [reader, writer].map(|name| name.trim_start_matches('.'));
    format!("reader: '{reader}', writer: '{writer}'")
}

fn path(message: &MessageType) -> String {
    format!("#/{}", message.local_name.replace('.', "/"))
}

fn field_path(message: &MessageType, field: &FieldType) -> String {
    match field.oneof.and_then(|at| message.oneofs.get(at)) {
        Some(oneof) => format!("{}/{oneof}/{}", path(message), field.number),
        None => format!("{}/{}", path(message), field.number),
    }
}
