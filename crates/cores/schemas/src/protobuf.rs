//! Converts Protobuf messages to JSON and back, with the source text of their `.proto` files.

mod common_types;
mod constants;
mod cursor;
mod descriptor_reader;
mod descriptor_writer;
mod editions;
mod encoder;
mod imports;
mod json;
mod linker;
mod literals;
mod options;
mod parser;
mod payload;
mod syntax;
#[cfg(test)]
mod tests;
mod tokens;
mod types;
mod valid;
mod wire;

use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::prost::Message;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};
use serde_json::Value;
use strom_records::{put_varlong, take_varlong};

use self::editions::{as_proto2, as_proto3_text, decode_with_features};
use self::json::Writer;
use self::options::without_options;
pub use self::valid::ValidProtobuf;
use super::definition::Source;
use super::encode_error::EncodeError;
use super::message::DecodeError;
use super::schema_id::REGISTRY_HEADER_LEN;
use crate::exact_json::ExactJson;

const FILES_MAX: usize = 200;
/// Maximum nesting of message types, and of the values of options.
const NESTING_MAX: usize = 64;

#[derive(Debug)]
pub struct ProtobufSchema {
    pool: DescriptorPool,
    /// Full names of the schema's messages by their index path: the index of the outer message, then of the one inside
    /// it, and so on.
    messages: BTreeMap<Vec<i64>, String>,
    /// Full names of the messages in all sources.
    message_types: Vec<String>,
}

impl ProtobufSchema {
    /// The last source is the schema itself. The others are its imports.
    pub(super) fn parse(sources: &[Source]) -> Result<Self, String> {
        let mut files = Vec::new();
        let mut messages = BTreeMap::new();
        let mut message_types = Vec::new();
        for source in sources {
            let (file, is_compiled) = file(source)?;
            messages.clear();
            add_messages(
                &mut messages,
                &file.message_type,
                &[],
                file.package(),
                is_compiled,
            );
            message_types.extend(messages.values().cloned());
            files.push(file);
        }
        add_missing(&mut files)?;
        let mut pool = DescriptorPool::new();
        pool.add_file_descriptor_protos(files.into_iter().map(without_options))
            .map_err(|error| error.to_string())?;
        Ok(ProtobufSchema {
            pool,
            messages,
            message_types,
        })
    }

    pub(super) fn message_types(&self) -> &[String] {
        &self.message_types
    }

    /// Returns the name of the message type and the decoded message.
    pub(super) fn decode(&self, payload: &[u8], masked: &[String]) -> Result<(String, Value), DecodeError> {
        let mut rest = payload;
        let descriptor =
            take_index_path(&mut rest).and_then(|places| self.descriptor(&places.collect::<Vec<_>>()));
        decode(descriptor.ok_or(DecodeError::Mismatch)?, rest, masked)
    }

    /// Decodes a message of the type `name` that has no index path, or still has the complete header of a registry.
    pub(super) fn decode_as(
        &self,
        name: Option<&str>,
        payload: &[u8],
    ) -> Result<(String, Value), DecodeError> {
        let descriptor = self.message_type(name).ok_or(DecodeError::Mismatch)?;
        let mut rest = payload;
        // No message starts with a zero byte, because that would be the field number 0.
        if payload.first() == Some(&0) {
            rest = payload.get(REGISTRY_HEADER_LEN..).unwrap_or_default();
            let _ = take_index_path(&mut rest).ok_or(DecodeError::Mismatch)?;
        }
        decode(descriptor, rest, &[])
    }

    /// Encodes JSON in Protobuf's standard mapping.
    pub(super) fn encode(&self, json: &ExactJson, name: Option<&str>) -> Result<Vec<u8>, EncodeError> {
        let descriptor = self.message_type(name).ok_or_else(|| unknown_type(name))?;
        encoder::encode_message(&descriptor, json, 0)
    }

    /// The index path that serializers for registries write before a message of this type.
    pub(super) fn index_path(&self, name: Option<&str>) -> Result<Vec<u8>, EncodeError> {
        let is_wanted = |known: &String| name.is_none_or(|name| name == known);
        let found = self.messages.iter().find(|(_, known)| is_wanted(known));
        let (places, _) = found.ok_or_else(|| unknown_type(name))?;
        // A single zero stands for the first message.
        if *places == [0] {
            return Ok(vec![0]);
        }
        let mut encoded = Vec::new();
        put_varlong(&mut encoded, i64::try_from(places.len()).unwrap_or(i64::MAX));
        places.iter().for_each(|place| put_varlong(&mut encoded, *place));
        Ok(encoded)
    }

    /// The first message of the schema if `name` is `None`.
    fn message_type(&self, name: Option<&str>) -> Option<MessageDescriptor> {
        match name {
            Some(name) => self.pool.get_message_by_name(name),
            None => self.descriptor(&[0]),
        }
    }

    fn descriptor(&self, places: &[i64]) -> Option<MessageDescriptor> {
        self.pool.get_message_by_name(self.messages.get(places)?)
    }
}

fn unknown_type(name: Option<&str>) -> EncodeError {
    match name {
        Some(name) => EncodeError::unknown_type(name),
        None => EncodeError::new("the schema has no message type"),
    }
}

/// Returns the name of the message type and the decoded message.
fn decode(
    descriptor: MessageDescriptor,
    payload: &[u8],
    masked: &[String],
) -> Result<(String, Value), DecodeError> {
    let name = descriptor.full_name().to_owned();
    let message = DynamicMessage::decode(descriptor, payload).map_err(|_| DecodeError::Mismatch)?;
    let mut writer = Writer::new(masked);
    match writer.message(&message, 0) {
        Some(json) => Ok((name, json)),
        None => Err(writer.budget.reason()),
    }
}

/// A message starts with the index path of its type: the length of the path, then the indexes. An empty path means the
/// first message of the schema.
fn take_index_path<'a>(rest: &mut &'a [u8]) -> Option<impl Iterator<Item = i64> + use<'a>> {
    let depth = usize::try_from(take_varlong(rest).ok()?).ok();
    let depth = depth.filter(|depth| *depth <= NESTING_MAX)?;
    let mut places = if depth == 0 { &[0] } else { *rest };
    (0..depth).try_for_each(|_| take_varlong(rest).ok().map(drop))?;
    Some((0..depth.max(1)).map_while(move |_| take_varlong(&mut places).ok()))
}

/// Parses a schema. Some serializers register compiled schemas in base64 instead of text, and registries return them
/// unchanged.
fn file(source: &Source) -> Result<(FileDescriptorProto, bool), String> {
    let edition = as_proto3_text(source.content());
    let error = match protox_parse::parse(&source.name, edition.as_deref().unwrap_or(source.content())) {
        Ok(file) if edition.is_some() => return Ok((as_proto2(file), false)),
        Ok(file) => return Ok((file, false)),
        Err(error) => error.to_string(),
    };
    let compiled = BASE64_STANDARD.decode(source.content()).ok();
    let file = compiled.and_then(|bytes| {
        let file = FileDescriptorProto::decode(bytes.as_slice()).ok()?;
        match file.syntax() {
            "editions" => decode_with_features(&bytes).map(as_proto2),
            _ => Some(file),
        }
    });
    let named = |file| FileDescriptorProto {
        name: Some(source.name.clone()),
        ..file
    };
    file.map(|file| (named(file), true)).ok_or(error)
}

fn add_messages(
    found: &mut BTreeMap<Vec<i64>, String>,
    messages: &[DescriptorProto],
    outer: &[i64],
    scope: &str,
    is_compiled: bool,
) {
    // The parser adds a message for each `map<…>` field. These do not count, except in compiled schemas.
    let is_written = |message: &&DescriptorProto| {
        let is_entry = message
            .options
            .as_ref()
            .is_some_and(|options| options.map_entry());
        is_compiled || !is_entry
    };
    for (place, message) in (0..).zip(messages.iter().filter(is_written)) {
        let places = [outer, &[place]].concat();
        let name = match scope.is_empty() {
            true => message.name().to_owned(),
            false => format!("{scope}.{}", message.name()),
        };
        add_messages(found, &message.nested_type, &places, &name, is_compiled);
        found.insert(places, name);
    }
}

/// Adds missing imports. Registries have some files built in. Other missing files are replaced by empty ones, because
/// schemas often only use options from them.
fn add_missing(files: &mut Vec<FileDescriptorProto>) -> Result<(), String> {
    let well_known = DescriptorPool::global();
    let mut names: BTreeSet<String> = files.iter().map(|file| file.name().to_owned()).collect();
    let mut at = 0;
    while let Some(file) = files.get(at) {
        let imported = file.dependency.iter();
        let missing: Vec<String> = imported
            .filter(|name| names.insert((*name).clone()))
            .cloned()
            .collect();
        for name in missing {
            let file = well_known.get_file_by_name(&name);
            let file = file.map(|file| file.file_descriptor_proto().clone());
            files.push(
                file.or_else(|| common_types::file(&name))
                    .unwrap_or_else(|| FileDescriptorProto {
                        name: Some(name),
                        ..FileDescriptorProto::default()
                    }),
            );
        }
        at += 1;
        if files.len() > FILES_MAX {
            return Err(format!("the schema imports more than {FILES_MAX} files"));
        }
    }
    Ok(())
}
