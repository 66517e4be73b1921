//! Removes options from schemas. Most options do not affect the encoding, and registries may not have the files that
//! define them.

use prost_reflect::FieldDescriptor;
use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FieldOptions, FileDescriptorProto,
    UninterpretedOption,
};

/// Replaces the option `map_entry`, as a reserved name that no schema can have. Without the option, `prost_reflect`
/// reads a map as a list of entries and keeps their order.
const MAP_ENTRY: &str = "map entry";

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

/// The fields for the key and the value, if `field` is a map.
pub(super) fn map_fields(field: &FieldDescriptor) -> Option<(FieldDescriptor, FieldDescriptor)> {
    let kind = field.kind();
    let entry = kind.as_message()?;
    let is_map = field.is_list() && entry.reserved_names().eq([MAP_ENTRY]);
    is_map.then(|| entry.get_field(1).zip(entry.get_field(2)))?
}

/// Whether a field that is set to its default value differs from one that is not set.
pub(super) fn has_presence(field: &FieldDescriptor) -> bool {
    let is_removed = field.field_descriptor_proto().proto3_optional == Some(false);
    (field.supports_presence() && !is_removed) || (!field.is_list() && field.kind().as_message().is_some())
}

/// Marks a field for [`has_presence`], because proto2 has no fields without presence. Compilers never write this value.
pub(super) fn remove_presence(field: &mut FieldDescriptorProto) {
    if field.oneof_index.is_none() {
        field.proto3_optional = Some(false);
    }
}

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
    for field in &mut of.field {
        field.options = field.options.as_ref().and_then(packed_option);
    }
    of.oneof_decl.iter_mut().for_each(|oneof| oneof.options = None);
    DescriptorProto {
        nested_type: of.nested_type.into_iter().map(message).collect(),
        enum_type: of.enum_type.into_iter().map(enumeration).collect(),
        extension: Vec::new(),
        extension_range: Vec::new(),
        options: None,
        reserved_name: is_entry.then(|| MAP_ENTRY.to_owned()).into_iter().collect(),
        ..of
    }
}

/// Keeps only `packed`, which changes the encoding.
fn packed_option(options: &FieldOptions) -> Option<FieldOptions> {
    let written = options
        .uninterpreted_option
        .iter()
        .find_map(|option| flag(option, "packed"));
    Some(FieldOptions {
        packed: Some(written.or(options.packed)?),
        ..FieldOptions::default()
    })
}

/// Also detects an explicit `map_entry` option, which some registries add when they convert compiled schemas to text.
pub(super) fn is_map_entry(message: &DescriptorProto) -> bool {
    let Some(options) = &message.options else {
        return false;
    };
    let is_written = options
        .uninterpreted_option
        .iter()
        .any(|option| flag(option, "map_entry") == Some(true));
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
            .retain(|option| flag(option, "allow_alias") == Some(true));
    }
    of.value.iter_mut().for_each(|value| value.options = None);
    of
}

/// The value of `option` if it has this name.
fn flag(option: &UninterpretedOption, name: &str) -> Option<bool> {
    let [part] = option.name.as_slice() else {
        return None;
    };
    (!part.is_extension && part.name_part == name).then(|| option.identifier_value() == "true")
}
