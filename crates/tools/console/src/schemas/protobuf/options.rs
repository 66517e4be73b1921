//! Removes options from schemas. Most options do not affect the encoding, and registries may not have the files that
//! define them.

use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, MessageOptions,
    UninterpretedOption,
};

const KEY_TYPES: [Type; 12] = [
    Type::Int32,
    Type::Int64,
    Type::Uint32,
    Type::Uint64,
    Type::Sint32,
    Type::Sint64,
    Type::Fixed32,
    Type::Fixed64,
    Type::Sfixed32,
    Type::Sfixed64,
    Type::Bool,
    Type::String,
];

pub(super) fn without_options(file: FileDescriptorProto) -> FileDescriptorProto {
    FileDescriptorProto {
        message_type: file.message_type.into_iter().map(message).collect(),
        enum_type: file.enum_type.into_iter().map(enumeration).collect(),
        extension: Vec::new(),
        service: Vec::new(),
        options: None,
        source_code_info: None,
        ..file
    }
}

fn message(mut of: DescriptorProto) -> DescriptorProto {
    let is_entry = is_map_entry(&of);
    of.field.iter_mut().for_each(|field| field.options = None);
    of.oneof_decl.iter_mut().for_each(|oneof| oneof.options = None);
    DescriptorProto {
        nested_type: of.nested_type.into_iter().map(message).collect(),
        enum_type: of.enum_type.into_iter().map(enumeration).collect(),
        extension: Vec::new(),
        extension_range: Vec::new(),
        options: is_entry.then(|| MessageOptions {
            map_entry: Some(true),
            ..MessageOptions::default()
        }),
        ..of
    }
}

/// Also detects an explicit `map_entry` option, which some registries add when they convert compiled schemas to text.
fn is_map_entry(message: &DescriptorProto) -> bool {
    let Some(options) = &message.options else {
        return false;
    };
    let is_written = options
        .uninterpreted_option
        .iter()
        .any(|option| is_set(option, "map_entry"));
    let [key, value] = message.field.as_slice() else {
        return false;
    };
    let has_number = |field: &FieldDescriptorProto, number| field.number() == number;
    let is_key = KEY_TYPES.iter().any(|kind| key.r#type == Some(i32::from(*kind)));
    (is_written || options.map_entry()) && has_number(key, 1) && has_number(value, 2) && is_key
}

fn enumeration(mut of: EnumDescriptorProto) -> EnumDescriptorProto {
    if let Some(options) = &mut of.options {
        // Keep `allow_alias`, because some enums are invalid without it.
        options
            .uninterpreted_option
            .retain(|option| is_set(option, "allow_alias"));
    }
    of.value.iter_mut().for_each(|value| value.options = None);
    of
}

fn is_set(option: &UninterpretedOption, name: &str) -> bool {
    let [part] = option.name.as_slice() else {
        return false;
    };
    !part.is_extension && part.name_part == name && option.identifier_value() == "true"
}
