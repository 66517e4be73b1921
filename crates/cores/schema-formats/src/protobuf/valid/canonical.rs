//! Removes what differs between the text of a file and its descriptor, such as the spelling and order of options.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::prost_types::field_descriptor_proto::Label;

use crate::protobuf::constants::{ConstantDecoder, decode_scalar, encode_scalar, options_type};
use crate::protobuf::syntax::{
    Constant, Definitions, ExtensionRanges, Field, Message, ProtoFile, ProtoOption, Reservation, SCALARS,
    Syntax, extension_name, meaning,
};
use crate::protobuf::types::{FieldType, NameBudget, TypeTable};
use crate::protobuf::wire::WireValue;

/// `file` must be linked.
pub(super) fn canonicalize(
    file: &mut ProtoFile,
    types: &TypeTable,
    budget: &mut NameBudget,
) -> Result<(), String> {
    if file.syntax == Syntax::Proto2 {
        file.syntax = Syntax::Unspecified;
    }
    let (scope, syntax, mut paths) = (file.scope(), file.syntax, BTreeSet::new());
    file.imports.retain(|import| paths.insert(import.path.clone()));
    let mut canonicalizer = Canonicalizer {
        types,
        budget,
        syntax,
    };
    canonicalizer.options(&scope, "File", &mut file.options)?;
    for service in &mut file.services {
        canonicalizer.options(&scope, "Service", &mut service.options)?;
        for method in &mut service.methods {
            canonicalizer.options(&scope, "Method", &mut method.options)?;
        }
    }
    canonicalizer.definitions(&scope, &mut file.definitions)
}

struct Canonicalizer<'a> {
    types: &'a TypeTable,
    budget: &'a mut NameBudget,
    syntax: Syntax,
}

impl<'a> Canonicalizer<'a> {
    fn definitions(&mut self, scope: &str, definitions: &mut Definitions) -> Result<(), String> {
        for of in &mut definitions.enums {
            sort_reserved(&mut of.reserved);
            self.options(scope, "Enum", &mut of.options)?;
            for value in &mut of.values {
                self.options(scope, "EnumValue", &mut value.options)?;
            }
        }
        let extensions = &mut definitions.extensions;
        extensions.sort_by(|a, b| (&a.extendee, a.number).cmp(&(&b.extendee, b.number)));
        for field in extensions {
            self.add_label(field);
            self.field(scope, field)?;
        }
        definitions
            .messages
            .iter_mut()
            .try_for_each(|message| self.message(scope, message))
    }

    fn message(&mut self, outer: &str, message: &mut Message) -> Result<(), String> {
        let scope = &self.budget.join(outer, &message.name)?;
        self.options(scope, "Message", &mut message.options)?;
        sort_reserved(&mut message.reserved);
        message.fields.iter_mut().for_each(|field| self.add_label(field));
        message
            .all_fields_mut()
            .try_for_each(|field| self.field(scope, field))?;
        message.oneofs.retain(|oneof| !oneof.fields.is_empty());
        for oneof in &mut message.oneofs {
            self.options(scope, "Oneof", &mut oneof.options)?;
        }
        for statement in std::mem::take(&mut message.extension_ranges) {
            for range in statement.ranges {
                let mut options = statement.options.clone();
                // The options are copied for each range.
                self.budget.take(format!("{options:?}").len())?;
                self.options(scope, "ExtensionRange", &mut options)?;
                message.extension_ranges.push(ExtensionRanges {
                    ranges: vec![range],
                    options,
                });
            }
        }
        message.extension_ranges.sort_by(|a, b| a.ranges.cmp(&b.ranges));
        self.definitions(scope, &mut message.nested)
    }

    fn add_label(&self, field: &mut Field) {
        if self.syntax.is_proto2() && field.map_key.is_none() {
            field.label.get_or_insert(Label::Optional);
        }
    }

    fn field(&mut self, scope: &str, field: &mut Field) -> Result<(), String> {
        let json_name = Constant::Text(field.default_json_name().into_bytes());
        field
            .options
            .retain(|option| option.name != "json_name" || option.value != json_name);
        for default in field.options.iter_mut().filter(|option| option.name == "default") {
            let respelled = meaning(&SCALARS, &field.type_name).and_then(|kind| {
                decode_scalar(
                    self.types,
                    kind,
                    "",
                    encode_scalar(self.types, kind, "", &default.value)?,
                )
            });
            if let Some(value) = respelled {
                default.value = value;
            }
        }
        self.options(scope, "Field", &mut field.options)
    }

    /// Options that have a definition get their full name and no path. The others stay as they are written.
    fn options(&mut self, scope: &str, element: &str, options: &mut Vec<ProtoOption>) -> Result<(), String> {
        let (message, mut defined) = (options_type(element), Vec::new());
        for option in std::mem::take(options) {
            if self.find_field(scope, &message, &option.name)?.is_none() {
                options.push(option);
                continue;
            }
            let nest = |value, name| Constant::Message(vec![(name, value)]);
            defined.push((option.name, option.path.into_iter().rfold(option.value, nest)));
        }
        for (name, value) in self.entries(scope, &message, defined)? {
            self.budget.take(name.len() * value.items().len())?;
            options.extend(
                value
                    .items()
                    .iter()
                    .map(|item| ProtoOption::new(&name, item.clone())),
            );
        }
        options.sort_by(|a, b| sort_key(a).cmp(&sort_key(b)));
        Ok(())
    }

    /// Returns the canonical name and the definition.
    fn find_field(
        &mut self,
        scope: &str,
        message: &str,
        name: &str,
    ) -> Result<Option<(String, &'a FieldType)>, String> {
        let types = self.types;
        self.budget.take(message.len())?;
        let Some(extension) = extension_name(name) else {
            return Ok(types.field(message, name).map(|field| (name.to_owned(), field)));
        };
        let found = self
            .budget
            .resolve(scope, extension, |name| types.extension(message, name))?;
        Ok(found.map(|(name, field)| (format!("[{}]", name.trim_start_matches('.')), field)))
    }

    /// Sorts the fields of a value of the type `message`, and merges those with the same name.
    fn entries(
        &mut self,
        scope: &str,
        message: &str,
        entries: Vec<(String, Constant)>,
    ) -> Result<Vec<(String, Constant)>, String> {
        let mut fields = BTreeMap::new();
        for (name, value) in entries {
            let (name, field) = match self.find_field(scope, message, &name)? {
                Some((name, field)) => (name, Some(field)),
                None => (name, None),
            };
            let (_, values) = fields.entry(name).or_insert((field, Vec::new()));
            match value {
                Constant::List(items) => values.extend(items),
                single => values.push(single),
            }
        }
        let mut merged = Vec::new();
        for (name, (field, values)) in fields {
            let mut values = self.values(scope, field, values)?;
            match values.len() {
                0 | 1 => merged.extend(values.pop().map(|value| (name, value))),
                _ => merged.push((name, Constant::List(values))),
            }
        }
        Ok(merged)
    }

    fn values(
        &mut self,
        scope: &str,
        field: Option<&FieldType>,
        values: Vec<Constant>,
    ) -> Result<Vec<Constant>, String> {
        let is_single = field.is_some_and(|field| !field.is_repeated());
        let mut merged = Vec::new();
        for value in values {
            match (merged.last_mut(), value) {
                (Some(Constant::Message(earlier)), Constant::Message(later)) if is_single => {
                    earlier.extend(later);
                }
                (_, value) => merged.push(value),
            }
        }
        let mut values = Vec::new();
        for value in merged {
            values.extend(match (value, field) {
                (Constant::Message(entries), _) => {
                    let message = field.map_or("", |field| &field.type_name);
                    Some(Constant::Message(self.entries(scope, message, entries)?))
                }
                (scalar, Some(field)) => self.scalar(field, scalar)?,
                (scalar, None) => Some(scalar),
            });
        }
        // Compilers write the entries of a map in any order.
        if field.is_some_and(|field| self.types.map_fields(field).is_some()) {
            values.sort();
        }
        Ok(values)
    }

    /// `None` for a zero that compilers do not write.
    fn scalar(&mut self, field: &FieldType, constant: Constant) -> Result<Option<Constant>, String> {
        self.budget.take(field.type_name.len())?;
        let Some(encoded) = encode_scalar(self.types, field.kind, &field.type_name, &constant) else {
            return Ok(Some(constant));
        };
        let is_zero = matches!(
            encoded,
            WireValue::Varint(0)
                | WireValue::Bytes([])
                | WireValue::Fixed32([0, 0, 0, 0])
                | WireValue::Fixed64([0, 0, 0, 0, 0, 0, 0, 0])
        );
        if is_zero && !field.features.has_presence && !field.is_repeated() {
            return Ok(None);
        }
        ConstantDecoder {
            types: self.types,
            budget: self.budget,
        }
        .scalar(field, encoded)
    }
}

/// Extensions are sorted among the other options, by their name without brackets.
fn sort_key(option: &ProtoOption) -> (&str, &str, &[String]) {
    (
        extension_name(&option.name).unwrap_or(&option.name),
        &option.name,
        &option.path,
    )
}

fn sort_reserved(statements: &mut Vec<Vec<Reservation>>) {
    *statements = statements.drain(..).flatten().map(|item| vec![item]).collect();
    statements.sort();
}
