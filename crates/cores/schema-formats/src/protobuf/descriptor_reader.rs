//! Reads a `FileDescriptorProto`. The field numbers are those of `google/protobuf/descriptor.proto`.
//!
//! The structs of `prost_types` cannot be used, because they drop custom options and editions.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

use super::constants::{ConstantDecoder, MALFORMED, options_type};
use super::cursor::is_identifier;
use super::literals::{parse_real, unescape};
use super::syntax::{
    Constant, Definitions, EDITIONS, ENUM_NUMBERS, Enum, EnumValue, ExtensionRanges, FIELD_NUMBERS, Field,
    Import, ImportKind, Line, Message, Method, MethodMessage, Oneof, ProtoFile, ProtoOption, Reservation,
    SCALARS, Service, Syntax, keyword,
};
use super::types::{NameBudget, TypeTable};
use super::wire::{WireValue, take_field};
use crate::strictness::Strictness;

/// `types` defines the options.
pub(super) fn read(
    bytes: &[u8],
    types: &TypeTable,
    strictness: Strictness,
    budget: &mut NameBudget,
) -> Result<ProtoFile, String> {
    let is_supported = |edition| strictness == Strictness::Lenient || keyword(&EDITIONS, &edition).is_some();
    let file = DescriptorFields::parse(bytes)?;
    let syntax = match (file.text(12)?.unwrap_or_default(), file.integer(14)) {
        ("" | "proto2", _) => Syntax::Unspecified,
        ("proto3", _) => Syntax::Proto3,
        ("editions", Some(edition)) if is_supported(edition) => Syntax::Edition(edition),
        _ => return Err("the syntax or edition of the descriptor is not supported".to_owned()),
    };
    let mut reader = DescriptorReader {
        decoder: ConstantDecoder { types, budget },
        syntax,
    };
    Ok(ProtoFile {
        syntax,
        package: file.dotted_name(2)?.unwrap_or_default(),
        imports: imports(&file)?,
        options: reader.options(&file, 8, "File")?,
        definitions: reader.definitions(&file, [4, 5, 7], 0)?,
        services: file.each(6, |service| reader.service(service))?,
    })
}

fn imports(file: &DescriptorFields<'_>) -> Result<Vec<Import>, String> {
    let [public, weak]: [BTreeSet<i64>; 2] = [10, 11].map(|number| file.integers(number).collect());
    let kinds = (0..).map(|index| match index {
        _ if public.contains(&index) => ImportKind::Public,
        _ if weak.contains(&index) => ImportKind::Weak,
        _ => ImportKind::Plain,
    });
    let for_options = file.bytes(15).map(|path| (path, ImportKind::Option));
    let imports = file.bytes(3).zip(kinds).chain(for_options).map(|(path, kind)| {
        Ok(Import {
            kind,
            path: utf8(path)?.to_owned(),
            line: Line::default(),
        })
    });
    imports.collect()
}

struct DescriptorReader<'a> {
    decoder: ConstantDecoder<'a>,
    syntax: Syntax,
}

impl DescriptorReader<'_> {
    fn definitions(
        &mut self,
        of: &DescriptorFields<'_>,
        numbers: [i64; 3],
        depth: usize,
    ) -> Result<Definitions, String> {
        let [messages, enums, extensions] = numbers;
        Ok(Definitions {
            messages: of.each(messages, |message| self.message(message, depth + 1))?,
            enums: of.each(enums, |enumeration| self.enumeration(enumeration))?,
            extensions: of.each(extensions, |field| self.field(field))?,
        })
    }

    fn message(&mut self, of: &DescriptorFields<'_>, depth: usize) -> Result<Message, String> {
        Line::default().check_nesting(depth)?;
        let mut message = Message {
            name: of.name()?,
            visibility: of.integer(11),
            options: self.options(of, 7, "Message")?,
            reserved: reserved(of, [9, 10], |range| range.field_range())?,
            nested: self.definitions(of, [3, 4, 6], depth)?,
            ..Message::default()
        };
        message.extension_ranges = of.each(5, |range| {
            Ok(ExtensionRanges {
                ranges: vec![range.field_range()?],
                options: self.options(range, 3, "ExtensionRange")?,
            })
        })?;
        message.oneofs = of.each(8, |oneof| {
            Ok(Oneof {
                name: oneof.name()?,
                options: self.options(oneof, 2, "Oneof")?,
                ..Oneof::default()
            })
        })?;
        of.each(2, |descriptor| {
            let mut field = self.field(descriptor)?;
            // Compilers put each optional field of proto3 into a oneof of its own.
            let Some(index) = descriptor.integer(9).filter(|_| !descriptor.flag(17)) else {
                message.fields.push(field);
                return Ok(());
            };
            let oneof = usize::try_from(index)
                .ok()
                .and_then(|index| message.oneofs.get_mut(index));
            field.label = None;
            oneof.ok_or(MALFORMED)?.fields.push(field);
            Ok(())
        })?;
        message.oneofs.retain(|oneof| !oneof.fields.is_empty());
        Ok(message)
    }

    fn field(&mut self, of: &DescriptorFields<'_>) -> Result<Field, String> {
        let kind: Option<Type> = of.variant(5);
        let scalar = kind.and_then(|kind| keyword(&SCALARS, &kind));
        let label = match of.variant(4).unwrap_or(Label::Optional) {
            Label::Optional if !self.syntax.is_proto2() && !of.flag(17) => None,
            label => Some(label),
        };
        let mut options = self.options(of, 8, "Field")?;
        if let Some(default) = of.bytes(7).last().filter(|_| self.syntax != Syntax::Proto3) {
            options.push(ProtoOption::new(
                "default",
                default_value(kind, default).ok_or(MALFORMED)?,
            ));
        }
        let extendee = of.dotted_name(2)?;
        if let Some(name) = of.bytes(10).last().filter(|_| extendee.is_none()) {
            options.push(ProtoOption::new("json_name", Constant::Text(name.to_vec())));
        }
        Ok(Field {
            name: of.name()?,
            number: of.number(3, &FIELD_NUMBERS)?,
            label,
            type_name: scalar
                .map(str::to_owned)
                .or(of.dotted_name(6)?)
                .ok_or(MALFORMED)?,
            is_group: kind == Some(Type::Group) && self.syntax.is_proto2(),
            extendee,
            options,
            ..Field::default()
        })
    }

    fn enumeration(&mut self, of: &DescriptorFields<'_>) -> Result<Enum, String> {
        let values = of.each(2, |value| {
            Ok(EnumValue {
                name: value.name()?,
                line: Line::default(),
                number: value.number(2, &ENUM_NUMBERS)?,
                options: self.options(value, 3, "EnumValue")?,
            })
        })?;
        Ok(Enum {
            name: of.name()?,
            line: Line::default(),
            visibility: of.integer(6),
            options: self.options(of, 3, "Enum")?,
            reserved: reserved(of, [4, 5], |range| {
                Ok((range.number(1, &ENUM_NUMBERS)?, range.number(2, &ENUM_NUMBERS)?))
            })?,
            values,
        })
    }

    fn service(&mut self, of: &DescriptorFields<'_>) -> Result<Service, String> {
        let methods = of.each(2, |method| {
            let message = |type_name, is_stream| -> Result<_, String> {
                Ok(MethodMessage {
                    type_name: method.dotted_name(type_name)?.ok_or(MALFORMED)?,
                    is_stream: method.flag(is_stream),
                })
            };
            Ok(Method {
                name: method.name()?,
                line: Line::default(),
                request: message(2, 5)?,
                response: message(3, 6)?,
                options: self.options(method, 4, "Method")?,
            })
        })?;
        Ok(Service {
            name: of.name()?,
            line: Line::default(),
            options: self.options(of, 3, "Service")?,
            methods,
        })
    }

    fn options(
        &mut self,
        of: &DescriptorFields<'_>,
        number: i64,
        element: &str,
    ) -> Result<Vec<ProtoOption>, String> {
        let mut options = Vec::new();
        for mut bytes in of.bytes(number) {
            for (name, value) in self.decoder.message(&options_type(element), &mut bytes, 0)? {
                self.decoder.budget.take(name.len() * value.items().len())?;
                options.extend(
                    value
                        .items()
                        .iter()
                        .map(|item| ProtoOption::new(&name, item.clone())),
                );
            }
        }
        Ok(options)
    }
}

fn reserved(
    of: &DescriptorFields<'_>,
    [ranges, names]: [i64; 2],
    range: impl Fn(&DescriptorFields<'_>) -> Result<(i64, i64), String>,
) -> Result<Vec<Vec<Reservation>>, String> {
    let mut reserved = of.each(ranges, |of| {
        range(of).map(|(first, last)| vec![Reservation::Range(first, last)])
    })?;
    for name in of.bytes(names) {
        reserved.push(vec![Reservation::Name(utf8(name)?.to_owned())]);
    }
    Ok(reserved)
}

fn default_value(kind: Option<Type>, bytes: &[u8]) -> Option<Constant> {
    let text = str::from_utf8(bytes).ok();
    match kind {
        Some(Type::String) => Some(Constant::Text(bytes.to_vec())),
        Some(Type::Bytes) => unescape(text?).map(Constant::Text),
        _ => text
            .filter(|word| is_identifier(word) || parse_real::<f64>(word).is_some())
            .map(Constant::word),
    }
}

fn utf8(bytes: &[u8]) -> Result<&str, String> {
    str::from_utf8(bytes).map_err(|_| MALFORMED.to_owned())
}

fn invalid_name(name: &str) -> String {
    format!("\"{name:.200}\" is not a valid name")
}

/// The fields of one message of a descriptor, with their numbers.
struct DescriptorFields<'a>(Vec<(i64, WireValue<'a>)>);

impl<'a> DescriptorFields<'a> {
    fn parse(mut bytes: &'a [u8]) -> Result<Self, String> {
        let mut fields = Vec::new();
        while !bytes.is_empty() {
            let field = take_field(&mut bytes)
                .filter(|(_, value)| matches!(value, WireValue::Varint(_) | WireValue::Bytes(_)));
            fields.push(field.ok_or(MALFORMED)?);
        }
        Ok(DescriptorFields(fields))
    }

    fn bytes(&self, number: i64) -> impl Iterator<Item = &'a [u8]> {
        self.0.iter().filter_map(move |field| match field {
            (found, WireValue::Bytes(bytes)) if *found == number => Some(*bytes),
            _ => None,
        })
    }

    fn integers(&self, number: i64) -> impl Iterator<Item = i64> {
        self.0.iter().filter_map(move |field| match field {
            (found, WireValue::Varint(bits)) if *found == number => Some(bits.cast_signed()),
            _ => None,
        })
    }

    fn each<T>(
        &self,
        number: i64,
        mut read: impl FnMut(&Self) -> Result<T, String>,
    ) -> Result<Vec<T>, String> {
        self.bytes(number)
            .map(|bytes| read(&Self::parse(bytes)?))
            .collect()
    }

    fn integer(&self, number: i64) -> Option<i64> {
        self.integers(number).last()
    }

    fn flag(&self, number: i64) -> bool {
        self.integer(number).is_some_and(|value| value != 0)
    }

    fn variant<T: TryFrom<i32>>(&self, number: i64) -> Option<T> {
        i32::try_from(self.integer(number)?).ok()?.try_into().ok()
    }

    fn number(&self, number: i64, allowed: &RangeInclusive<i64>) -> Result<i64, String> {
        match self.integer(number).unwrap_or(0) {
            value if allowed.contains(&value) => Ok(value),
            value => Err(format!(
                "the number {value} is not between {} and {}",
                allowed.start(),
                allowed.end()
            )),
        }
    }

    /// The first and the last number. The descriptor has the number after the last one.
    fn field_range(&self) -> Result<(i64, i64), String> {
        let last = self.number(2, &ENUM_NUMBERS)? - 1;
        Ok((self.number(1, &FIELD_NUMBERS)?, last.min(*FIELD_NUMBERS.end())))
    }

    fn text(&self, number: i64) -> Result<Option<&'a str>, String> {
        self.bytes(number)
            .last()
            .filter(|text| !text.is_empty())
            .map(utf8)
            .transpose()
    }

    fn name(&self) -> Result<String, String> {
        match self.text(1)?.unwrap_or_default() {
            name if is_identifier(name) => Ok(name.to_owned()),
            name => Err(invalid_name(name)),
        }
    }

    fn dotted_name(&self, number: i64) -> Result<Option<String>, String> {
        match self.text(number)? {
            Some(name)
                if !name
                    .strip_prefix('.')
                    .unwrap_or(name)
                    .split('.')
                    .all(is_identifier) =>
            {
                Err(invalid_name(name))
            }
            name => Ok(name.map(str::to_owned)),
        }
    }
}
