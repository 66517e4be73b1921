//! Converts schemas with Protobuf Editions to proto2, because the libraries for parsing and decoding do not know them.
//!
//! A few features affect the encoding (<https://protobuf.dev/editions/features/>). They have the same defaults in all
//! editions.

use prost_reflect::prost::Message;
use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto, FileOptions, UninterpretedOption};
use prost_reflect::{DescriptorPool, DynamicMessage, Value};

use super::options::{is_map_entry, remove_presence};
use super::tokens::{is_identifier, is_word_char, take_token};

#[derive(Clone, Copy, Debug)]
pub(super) struct Features {
    pub(super) has_presence: bool,
    pub(super) is_required: bool,
    pub(super) is_delimited: bool,
    pub(super) checks_utf8: bool,
    is_packed: bool,
}

impl Features {
    pub(super) const DEFAULT: Self = Features {
        has_presence: true,
        is_required: false,
        is_delimited: false,
        checks_utf8: true,
        is_packed: true,
    };

    /// Sets the feature that has this value. No two features have a value with the same name.
    pub(super) fn with_value(mut self, value: &str) -> Self {
        match value {
            "EXPLICIT" | "LEGACY_REQUIRED" | "IMPLICIT" => {
                self.has_presence = value != "IMPLICIT";
                self.is_required = value == "LEGACY_REQUIRED";
            }
            "PACKED" | "EXPANDED" => self.is_packed = value == "PACKED",
            "DELIMITED" | "LENGTH_PREFIXED" => self.is_delimited = value == "DELIMITED",
            "VERIFY" | "NONE" => self.checks_utf8 = value == "VERIFY",
            _ => {}
        }
        self
    }

    /// Applies options such as `features.field_presence = IMPLICIT` and `features = { field_presence: IMPLICIT }`.
    fn with(self, options: Option<&Vec<UninterpretedOption>>) -> Self {
        let is_feature = |option: &&UninterpretedOption| {
            let first = option.name.first();
            first.is_some_and(|part| !part.is_extension && part.name_part == "features")
        };
        let features = options.into_iter().flatten().filter(is_feature);
        let values = features.flat_map(|option| [option.identifier_value(), option.aggregate_value()]);
        let words = values.flat_map(|value| value.split(|c: char| !is_word_char(c)));
        words.fold(self, Self::with_value)
    }
}

/// Replaces the features of a file with what proto2 has for them.
pub(super) fn as_proto2(mut file: FileDescriptorProto) -> FileDescriptorProto {
    let features = Features::DEFAULT.with(file.options.as_ref().map(|options| &options.uninterpreted_option));
    for message in &mut file.message_type {
        apply_features(message, features);
    }
    file.syntax = None;
    file
}

fn apply_features(message: &mut DescriptorProto, outer: Features) {
    let features = outer.with(
        message
            .options
            .as_ref()
            .map(|options| &options.uninterpreted_option),
    );
    let mut map_entries = Vec::new();
    // Features do not apply to maps and their entries.
    for nested in &mut message.nested_type {
        match is_map_entry(nested) {
            true => map_entries.push(nested.name().to_owned()),
            false => apply_features(nested, features),
        }
    }
    for field in &mut message.field {
        let options = field.options.get_or_insert_default();
        let features = features.with(Some(&options.uninterpreted_option));
        options.packed.get_or_insert(features.is_packed);
        if !features.has_presence {
            remove_presence(field);
        }
        let type_name = field.type_name().rsplit('.').next().unwrap_or_default();
        let may_be_message = !type_name.is_empty() && !map_entries.iter().any(|entry| entry == type_name);
        if features.is_delimited && may_be_message {
            // This is ignored if the name belongs to an enum.
            field.set_type(Type::Group);
        }
    }
}

/// Decodes a compiled file. Its features become options, like those of a parsed text.
pub(super) fn decode_with_features(bytes: &[u8]) -> Option<FileDescriptorProto> {
    let descriptor = DescriptorPool::global().get_message_by_name("google.protobuf.FileDescriptorProto")?;
    let mut file = DynamicMessage::decode(descriptor, bytes).ok()?;
    features_to_options(&mut file)?;
    file.transcode_to().ok()
}

fn features_to_options(message: &mut DynamicMessage) -> Option<()> {
    for (_, value) in message.fields_mut() {
        let values = match value {
            Value::List(values) => values.as_mut_slice(),
            value => std::slice::from_mut(value),
        };
        values
            .iter_mut()
            .filter_map(Value::as_message_mut)
            .try_for_each(features_to_options)?;
    }
    let Some(Value::Message(features)) = message.take_field_by_name("features") else {
        return Some(());
    };
    let words = features.fields().filter_map(|(field, value)| {
        let symbol = field.kind().as_enum()?.get_value(value.as_enum_number()?)?;
        Some(symbol.name().to_owned())
    });
    let option = UninterpretedOption {
        name: vec![NamePart {
            name_part: "features".to_owned(),
            is_extension: false,
        }],
        aggregate_value: Some(words.collect::<Vec<_>>().join(" ")),
        ..UninterpretedOption::default()
    };
    // This field has the same number in all kinds of options.
    let options = FileOptions {
        uninterpreted_option: vec![option],
        ..FileOptions::default()
    };
    message.merge(options.encode_to_vec().as_slice()).ok()
}

/// Rewrites the text so that a parser for proto3 accepts it. Returns `None` if it does not declare an edition.
pub(super) fn as_proto3_text(mut text: &str) -> Option<String> {
    let tokens: Vec<_> = std::iter::from_fn(|| take_token(&mut text)).collect();
    let word = |at: usize| tokens.get(at).map_or("", |(_, token)| *token);
    if word(0) != "edition" {
        return None;
    }
    let (mut rewritten, mut is_reserving) = (String::new(), false);
    for (at, &(space, token)) in tokens.iter().enumerate() {
        let (previous, next) = (at.checked_sub(1).map_or(";", word), word(at + 1));
        let starts_statement = matches!(previous, ";" | "{" | "}");
        rewritten.push_str(space);
        if is_reserving && is_identifier(token) {
            rewritten.extend(["\"", token, "\""]);
            continue;
        }
        rewritten.push_str(match token {
            _ if at == 0 => "syntax",
            _ if at == 2 => "\"proto3\"",
            "export" | "local" if starts_statement && matches!(next, "message" | "enum") => "",
            "option" if previous == "import" => "",
            // Default values are neither written nor shown. As other options, they are removed later.
            "default" if matches!(previous, "[" | ",") && next == "=" => "unused_default",
            "-" if matches!(next, "inf" | "nan") => "",
            _ => token,
        });
        is_reserving = match token {
            "reserved" => starts_statement && is_identifier(next),
            _ => is_reserving && token == ",",
        };
    }
    Some(rewritten)
}
