//! Converts Protobuf messages to JSON and back, with the source text of their `.proto` files.

mod common_types;
mod constants;
mod cursor;
mod descriptor_reader;
mod descriptor_writer;
mod encoder;
mod imports;
mod json;
mod linker;
mod literals;
mod parser;
mod payload;
mod pool;
mod sources;
mod syntax;
#[cfg(test)]
mod tests;
mod types;
mod valid;
mod wire;

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};
use serde_json::Value;
use strom_records::{put_varlong, take_varlong};

use self::json::Writer;
use self::syntax::ProtoFile;
use self::types::{NameBudget, TypeTable};
pub use self::valid::ValidProtobuf;
use super::definition::Source;
use super::encode_error::EncodeError;
use super::message::DecodeError;
use super::schema_id::REGISTRY_HEADER_LEN;
use crate::exact_json::ExactJson;
use crate::strictness::Strictness::Lenient;

const FILES_MAX: usize = 200;
/// Maximum nesting of message types, and of the values of options.
const NESTING_MAX: usize = 64;

#[derive(Debug)]
pub struct ProtobufSchema {
    pool: DescriptorPool,
    types: Box<TypeTable>,
    /// Full names of the schema's messages by their index path: the index of the outer message, then of the one inside
    /// it, and so on.
    messages: BTreeMap<Vec<i64>, String>,
    /// Full names of the messages in all sources.
    message_types: Vec<String>,
}

impl ProtobufSchema {
    /// The last source is the schema itself. The others are its imports.
    pub(super) fn parse(sources: &[Source]) -> Result<Self, String> {
        let (root, references) = sources.split_last().ok_or("the schema is missing")?;
        let budget = &mut NameBudget::new();
        let references = sources::read_references(references, Lenient, budget)?;
        let mut root = sources::read(root, Lenient, budget)?;
        let mut message_types = Vec::new();
        for file in references.iter().map(|(_, file)| file).chain([&root]) {
            message_types.extend(indexed_messages(file, budget)?.into_values());
        }
        // The option `map_entry` of `google.protobuf.Struct` is needed to show it as an object.
        let mut imports = imports::with_built_in(references, &root, &imports::STANDARD_OPTIONS, Lenient)?;
        check_file_count(&imports, &root)?;
        let messages = indexed_messages(sources::reexported(&root, &imports).unwrap_or(&root), budget)?;
        let types = sources::link_messages(&mut imports, &mut root, budget)?;
        let files: Vec<_> = imports.into_iter().map(|(_, file)| file).chain([root]).collect();
        Ok(ProtobufSchema {
            pool: pool::build(&files, &types)?,
            types: Box::new(types),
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

    /// Encodes JSON in Protobuf's standard mapping, and checks the result as the gateway does.
    pub(super) fn encode(&self, json: &ExactJson, name: Option<&str>) -> Result<Vec<u8>, EncodeError> {
        let descriptor = self.message_type(name).ok_or_else(|| unknown_type(name))?;
        let encoded = encoder::encode_message(&descriptor, json, 0)?;
        let message = self.types.message(&format!(".{}", descriptor.full_name()));
        payload::validate(&self.types, message.ok_or_else(|| unknown_type(name))?, &encoded)?;
        Ok(encoded)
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

/// The full names of a file's messages by their index path.
fn indexed_messages(file: &ProtoFile, budget: &mut NameBudget) -> Result<BTreeMap<Vec<i64>, String>, String> {
    let mut found = BTreeMap::new();
    let mut open = vec![(Vec::new(), file.scope(), &file.definitions)];
    while let Some((outer, scope, definitions)) = open.pop() {
        for (index, message) in (0..).zip(&definitions.messages) {
            let (path, name) = (
                [outer.as_slice(), &[index]].concat(),
                budget.join(&scope, &message.name)?,
            );
            found.insert(path.clone(), name.trim_start_matches('.').to_owned());
            open.push((path, name, &message.nested));
        }
    }
    Ok(found)
}

/// Missing files count too.
fn check_file_count(imports: &[(String, ProtoFile)], root: &ProtoFile) -> Result<(), String> {
    let mut paths: BTreeSet<&String> = imports.iter().map(|(path, _)| path).collect();
    for file in imports.iter().map(|(_, file)| file).chain([root]) {
        paths.extend(file.imports.iter().map(|import| &import.path));
    }
    match paths.len().max(imports.len()) <= FILES_MAX {
        true => Ok(()),
        false => Err(format!("the schema imports more than {FILES_MAX} files")),
    }
}
