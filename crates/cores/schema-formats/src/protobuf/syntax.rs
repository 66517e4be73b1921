//! The syntax tree of a `.proto` file.

use std::fmt::Display;
use std::ops::RangeInclusive;

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

use super::NESTING_MAX;

pub(super) const FIELD_NUMBERS: RangeInclusive<i64> = 1..=(1 << 29) - 1;
pub(super) const ENUM_NUMBERS: RangeInclusive<i64> = -(1 << 31)..=(1 << 31) - 1;
/// Also limits full names, which are compared for each nested message of a record.
const NAME_LEN_MAX: usize = 512;
/// `EDITION_UNKNOWN` in descriptors.
pub(super) const UNKNOWN_EDITION: i64 = 0;
/// Keywords and their numbers in descriptors.
pub(super) const EDITIONS: [(&str, i64); 2] = [("2023", 1000), ("2024", 1001)];
pub(super) const VISIBILITIES: [(&str, i64); 2] = [("local", 1), ("export", 2)];
pub(super) const LABELS: [(&str, Label); 3] = [
    ("optional", Label::Optional),
    ("required", Label::Required),
    ("repeated", Label::Repeated),
];
pub(super) const SCALARS: [(&str, Type); 15] = [
    ("double", Type::Double),
    ("float", Type::Float),
    ("int32", Type::Int32),
    ("int64", Type::Int64),
    ("uint32", Type::Uint32),
    ("uint64", Type::Uint64),
    ("sint32", Type::Sint32),
    ("sint64", Type::Sint64),
    ("fixed32", Type::Fixed32),
    ("fixed64", Type::Fixed64),
    ("sfixed32", Type::Sfixed32),
    ("sfixed64", Type::Sfixed64),
    ("bool", Type::Bool),
    ("string", Type::String),
    ("bytes", Type::Bytes),
];

pub(super) fn meaning<T: Copy>(table: &[(&str, T)], keyword: &str) -> Option<T> {
    table.iter().find(|row| row.0 == keyword).map(|row| row.1)
}

pub(super) fn keyword<T: PartialEq>(table: &[(&'static str, T)], meaning: &T) -> Option<&'static str> {
    table.iter().find(|row| row.1 == *meaning).map(|row| row.0)
}

/// Counts from 1. Descriptors have no lines, and use 0.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Line(pub(super) usize);

impl Line {
    pub(super) fn error(self, reason: impl Display) -> String {
        match self.0 {
            0 => reason.to_string(),
            line => format!("line {line}: {reason}"),
        }
    }

    pub(super) fn check_name(self, name: String) -> Result<String, String> {
        match name.len() <= NAME_LEN_MAX {
            true => Ok(name),
            false => Err(self.error(format_args!(
                "the name \"{name:.40}…\" is longer than {NAME_LEN_MAX} characters"
            ))),
        }
    }

    pub(super) fn check_nesting(self, depth: usize) -> Result<(), String> {
        match depth <= NESTING_MAX {
            true => Ok(()),
            false => Err(self.error(format_args!(
                "the schema has more than {NESTING_MAX} levels of nesting"
            ))),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct ProtoFile {
    pub(super) syntax: Syntax,
    pub(super) package: String,
    pub(super) imports: Vec<Import>,
    pub(super) options: Vec<ProtoOption>,
    pub(super) definitions: Definitions,
    pub(super) services: Vec<Service>,
}

impl ProtoFile {
    /// What the full names of the file's types start with, such as `.shop`.
    pub(super) fn scope(&self) -> String {
        match self.package.as_str() {
            "" => String::new(),
            package => format!(".{package}"),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Syntax {
    /// Means proto2.
    #[default]
    Unspecified,
    Proto2,
    Proto3,
    Edition(i64),
}

impl Syntax {
    pub(super) fn is_proto2(self) -> bool {
        matches!(self, Syntax::Unspecified | Syntax::Proto2)
    }
}

#[derive(Clone, Debug)]
pub(super) struct Import {
    pub(super) kind: ImportKind,
    pub(super) path: String,
    pub(super) line: Line,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ImportKind {
    Plain,
    Public,
    Weak,
    Option,
}

pub(super) const IMPORT_KINDS: [(&str, ImportKind); 3] = [
    ("public", ImportKind::Public),
    ("weak", ImportKind::Weak),
    ("option", ImportKind::Option),
];

/// What both files and messages can contain.
#[derive(Clone, Debug, Default)]
pub(super) struct Definitions {
    /// In the order of their message indexes. Includes the bodies of groups, but no entry types of `map<…>` fields.
    pub(super) messages: Vec<Message>,
    pub(super) enums: Vec<Enum>,
    pub(super) extensions: Vec<Field>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Message {
    pub(super) name: String,
    pub(super) line: Line,
    pub(super) visibility: Option<i64>,
    pub(super) options: Vec<ProtoOption>,
    /// One list for each statement.
    pub(super) reserved: Vec<Vec<Reservation>>,
    /// The fields outside of oneofs.
    pub(super) fields: Vec<Field>,
    pub(super) oneofs: Vec<Oneof>,
    pub(super) extension_ranges: Vec<ExtensionRanges>,
    pub(super) nested: Definitions,
}

impl Message {
    pub(super) fn all_fields(&self) -> impl Iterator<Item = &Field> {
        let in_oneofs = self.oneofs.iter().flat_map(|oneof| &oneof.fields);
        self.fields.iter().chain(in_oneofs)
    }

    pub(super) fn all_fields_mut(&mut self) -> impl Iterator<Item = &mut Field> {
        let in_oneofs = self.oneofs.iter_mut().flat_map(|oneof| &mut oneof.fields);
        self.fields.iter_mut().chain(in_oneofs)
    }

    /// The key and the value, if this is the entry type of a map.
    pub(super) fn map_fields(&self) -> Option<(&Field, &Field)> {
        let [key, value] = self.fields.as_slice() else {
            return None;
        };
        let is_entry = (key.number, value.number) == (1, 2) && is_map_key(&key.type_name);
        (is_entry && is_enabled(&self.options, "map_entry")).then_some((key, value))
    }
}

pub(super) fn is_map_key(type_name: &str) -> bool {
    meaning(&SCALARS, type_name).is_some_and(|kind| !matches!(kind, Type::Double | Type::Float | Type::Bytes))
}

#[derive(Clone, Debug, Default)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) line: Line,
    pub(super) number: i64,
    pub(super) label: Option<Label>,
    /// For a `map<…>` field, the type of its values.
    pub(super) type_name: String,
    pub(super) map_key: Option<String>,
    pub(super) is_group: bool,
    /// The message that an extension belongs to.
    pub(super) extendee: Option<String>,
    /// Includes `default` and `json_name`.
    pub(super) options: Vec<ProtoOption>,
}

impl Field {
    pub(super) fn short_type_name(&self) -> &str {
        self.type_name.rsplit('.').next().unwrap_or_default()
    }

    pub(super) fn default_json_name(&self) -> String {
        let mut words = self.name.split('_');
        let first = words.next().unwrap_or_default().to_owned();
        words.fold(first, |name, word| name + &capitalized(word))
    }

    pub(super) fn map_entry_name(&self) -> String {
        capitalized(&self.default_json_name()) + "Entry"
    }

    /// The message that a `map<…>` field stands for.
    pub(super) fn map_entry(&self) -> Option<Message> {
        let features = self.options.iter().filter(|option| option.name == "features");
        let field = |name: &str, number, type_name: &String| Field {
            name: name.to_owned(),
            line: self.line,
            number,
            type_name: type_name.clone(),
            options: features.clone().cloned().collect(),
            ..Field::default()
        };
        Some(Message {
            fields: vec![
                field("key", 1, self.map_key.as_ref()?),
                field("value", 2, &self.type_name),
            ],
            name: self.map_entry_name(),
            line: self.line,
            options: vec![ProtoOption::new("map_entry", Constant::word("true"))],
            ..Message::default()
        })
    }
}

fn capitalized(word: &str) -> String {
    let mut chars = word.chars();
    let first = chars.next().map(|first| first.to_ascii_uppercase());
    first.into_iter().chain(chars).collect()
}

#[derive(Clone, Debug, Default)]
pub(super) struct Oneof {
    pub(super) name: String,
    pub(super) line: Line,
    pub(super) options: Vec<ProtoOption>,
    pub(super) fields: Vec<Field>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reservation {
    /// The first and the last number.
    Range(i64, i64),
    Name(String),
}

#[derive(Clone, Debug)]
pub(super) struct ExtensionRanges {
    /// The first and the last number of each range.
    pub(super) ranges: Vec<(i64, i64)>,
    pub(super) options: Vec<ProtoOption>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Enum {
    pub(super) name: String,
    pub(super) line: Line,
    pub(super) visibility: Option<i64>,
    pub(super) options: Vec<ProtoOption>,
    pub(super) reserved: Vec<Vec<Reservation>>,
    pub(super) values: Vec<EnumValue>,
}

#[derive(Clone, Debug)]
pub(super) struct EnumValue {
    pub(super) name: String,
    pub(super) line: Line,
    pub(super) number: i64,
    pub(super) options: Vec<ProtoOption>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) line: Line,
    pub(super) options: Vec<ProtoOption>,
    pub(super) methods: Vec<Method>,
}

#[derive(Clone, Debug)]
pub(super) struct Method {
    pub(super) name: String,
    pub(super) line: Line,
    pub(super) request: MethodMessage,
    pub(super) response: MethodMessage,
    pub(super) options: Vec<ProtoOption>,
}

#[derive(Clone, Debug)]
pub(super) struct MethodMessage {
    pub(super) type_name: String,
    pub(super) is_stream: bool,
}

/// Extensions are named as in Protobuf's text format: `(rules).min = 1` has the name `[rules]` and the path `min`.
#[derive(Clone, Debug)]
pub(super) struct ProtoOption {
    pub(super) name: String,
    pub(super) path: Vec<String>,
    pub(super) value: Constant,
}

impl ProtoOption {
    pub(super) fn new(name: &str, value: Constant) -> Self {
        ProtoOption {
            name: name.to_owned(),
            path: Vec::new(),
            value,
        }
    }
}

/// The name in the brackets, if `name` belongs to an extension.
pub(super) fn extension_name(name: &str) -> Option<&str> {
    name.strip_prefix('[')?.strip_suffix(']')
}

pub(super) fn option_value<'a>(options: &'a [ProtoOption], name: &str) -> Option<&'a Constant> {
    let option = options.iter().rfind(|option| option.name == name)?;
    Some(&option.value)
}

pub(super) fn is_enabled(options: &[ProtoOption], name: &str) -> bool {
    matches!(option_value(options, name), Some(Constant::Word(word)) if word == "true")
}

/// The value of an option.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Constant {
    /// A number or an identifier, with its sign.
    Word(String),
    Text(Vec<u8>),
    /// Never contains another list directly.
    List(Vec<Constant>),
    Message(Vec<(String, Constant)>),
}

impl Constant {
    pub(super) fn word(word: impl Display) -> Self {
        Constant::Word(word.to_string())
    }

    /// The items of a list, or else the constant itself.
    pub(super) fn items(&self) -> &[Constant] {
        match self {
            Constant::List(items) => items,
            single => std::slice::from_ref(single),
        }
    }
}
