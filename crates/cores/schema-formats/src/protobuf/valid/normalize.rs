//! Sorts a file for `normalize=true`, and replaces explicit entry types with `map<…>` fields.
//!
//! Message indexes count the messages that a text spells out, so the entry type of a `map<…>` field has no index. In a
//! descriptor it has one. A descriptor is therefore printed with explicit entry types, which keeps all indexes.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::prost_types::field_descriptor_proto::Label;

use crate::protobuf::syntax::{Definitions, Field, Message, ProtoFile};

/// Replaces only the entry types that no other message follows. `file` must be linked.
pub(super) fn with_same_indexes(mut file: ProtoFile) -> ProtoFile {
    for_each_message(&file.scope(), &mut file.definitions, &|name, message| {
        let nested = &message.nested.messages;
        let last_other = nested.iter().rposition(|nested| nested.map_fields().is_none());
        fold_maps(name, message, last_other.map_or(0, |last| last + 1));
    });
    file
}

/// Replaces all entry types. This can change message indexes, and Java's serializer expects that if it normalizes.
pub(super) fn normalized(mut file: ProtoFile) -> ProtoFile {
    file.imports.sort_by(|a, b| a.path.cmp(&b.path));
    // The first value of an open enum must be zero.
    let is_open = !file.syntax.is_proto2();
    let sort_enums = |definitions: &mut Definitions| {
        for of in &mut definitions.enums {
            of.values
                .sort_by_cached_key(|value| (is_open && value.number != 0, value.number, value.name.clone()));
        }
    };
    sort_enums(&mut file.definitions);
    for_each_message(&file.scope(), &mut file.definitions, &|name, message| {
        fold_maps(name, message, 0);
        sort_enums(&mut message.nested);
        message.fields.sort_by_key(|field| field.number);
        for oneof in &mut message.oneofs {
            // Groups keep their order, because they have message indexes.
            oneof
                .fields
                .sort_by_key(|field| if field.is_group { i64::MAX } else { field.number });
        }
        message
            .oneofs
            .sort_by_key(|oneof| oneof.fields.first().map(|field| field.number));
    });
    file
}

fn for_each_message(scope: &str, definitions: &mut Definitions, visit: &impl Fn(&str, &mut Message)) {
    for message in &mut definitions.messages {
        let name = format!("{scope}.{}", message.name);
        visit(&name, message);
        for_each_message(&name, &mut message.nested, visit);
    }
}

/// Replaces the entry types from the index `first` on.
fn fold_maps(scope: &str, message: &mut Message, first: usize) {
    let entries = message.nested.messages.iter().skip(first);
    let mut entries: BTreeMap<String, (&Field, &Field)> = entries
        .filter_map(|entry| Some((format!("{scope}.{}", entry.name), entry.map_fields()?)))
        .collect();
    let mut folded = BTreeSet::new();
    for field in &mut message.fields {
        // Confluent's Java library does not always capitalize the name.
        let is_map = field.label == Some(Label::Repeated)
            && field
                .short_type_name()
                .eq_ignore_ascii_case(&field.map_entry_name());
        if is_map && let Some((key, value)) = entries.remove(&field.type_name) {
            folded.insert(field.short_type_name().to_owned());
            field.label = None;
            field.map_key = Some(key.type_name.clone());
            field.type_name = value.type_name.clone();
        }
    }
    message
        .nested
        .messages
        .retain(|nested| !folded.contains(&nested.name));
}
