//! Finds the files that a schema imports, among its references and the built-in files.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use prost_reflect::DescriptorPool;

use super::syntax::{ImportKind, ProtoFile};
use super::types::{NameBudget, TypeTable};
use super::{common_types, descriptor_reader, linker, parser};
use crate::strictness::Strictness;

const DESCRIPTOR_PATH: &str = "google/protobuf/descriptor.proto";

/// The copy of `descriptor.proto` in `prost-reflect` is older than the first edition, and has a wrong number for `NONE`.
const FEATURE_SET: &str = "message FeatureSet {
    enum FieldPresence { FIELD_PRESENCE_UNKNOWN = 0; EXPLICIT = 1; IMPLICIT = 2; LEGACY_REQUIRED = 3; }
    enum EnumType { ENUM_TYPE_UNKNOWN = 0; OPEN = 1; CLOSED = 2; }
    enum RepeatedFieldEncoding { REPEATED_FIELD_ENCODING_UNKNOWN = 0; PACKED = 1; EXPANDED = 2; }
    enum Utf8Validation { UTF8_VALIDATION_UNKNOWN = 0; VERIFY = 2; NONE = 3; }
    enum MessageEncoding { MESSAGE_ENCODING_UNKNOWN = 0; LENGTH_PREFIXED = 1; DELIMITED = 2; }
    enum JsonFormat { JSON_FORMAT_UNKNOWN = 0; ALLOW = 1; LEGACY_BEST_EFFORT = 2; }
    enum EnforceNamingStyle { ENFORCE_NAMING_STYLE_UNKNOWN = 0; STYLE2024 = 1; STYLE_LEGACY = 2; }
    enum DefaultSymbolVisibility { EXPORT_ALL = 1; EXPORT_TOP_LEVEL = 2; LOCAL_ALL = 3; STRICT = 4; }
    FieldPresence field_presence = 1; EnumType enum_type = 2; RepeatedFieldEncoding repeated_field_encoding = 3;
    Utf8Validation utf8_validation = 4; MessageEncoding message_encoding = 5; JsonFormat json_format = 6;
    EnforceNamingStyle enforce_naming_style = 7; DefaultSymbolVisibility default_symbol_visibility = 8;
}";

/// Defines Protobuf's and Confluent's options.
pub(super) static STANDARD_OPTIONS: LazyLock<TypeTable> = LazyLock::new(|| {
    let paths = [DESCRIPTOR_PATH, "confluent/meta.proto"];
    let mut files: Vec<_> = paths
        .into_iter()
        .filter_map(|path| built_in(path, &TypeTable::default()))
        .collect();
    linker::link(&mut files, &mut ProtoFile::default(), &mut NameBudget::new()).unwrap_or_default()
});

/// Returns the built-in files that are needed, and then `references`. All files have their paths. `options` defines
/// the options that are read from built-in files.
pub(super) fn with_built_in(
    references: Vec<(String, ProtoFile)>,
    root: &ProtoFile,
    options: &TypeTable,
    strictness: Strictness,
) -> Result<Vec<(String, ProtoFile)>, String> {
    let imports = references
        .iter()
        .map(|(_, file)| file)
        .chain([root])
        .flat_map(|file| &file.imports);
    let imported: BTreeSet<&String> = imports.map(|import| &import.path).collect();
    // Other registries accept a reference whose name is not the path in the import.
    let has_misnamed_reference = references.iter().any(|(path, _)| !imported.contains(path));
    let mut known: BTreeSet<String> = references.iter().map(|(path, _)| path.clone()).collect();
    let (mut open, mut files) = (Vec::from_iter(imported.into_iter().cloned()), Vec::new());
    while let Some(path) = open.pop() {
        if !known.contains(&path)
            && let Some((path, file)) = built_in(&path, options)
        {
            open.extend(file.imports.iter().map(|import| import.path.clone()));
            known.insert(path.clone());
            files.push((path, file));
        }
    }
    // Serializers do not register the files of `import option`.
    let mut needed = root
        .imports
        .iter()
        .filter(|import| import.kind != ImportKind::Option);
    // Other registries have more files built in. Schemas often use only options from them.
    let needs_all = strictness == Strictness::Strict && !has_misnamed_reference;
    if needs_all && let Some(missing) = needed.find(|import| !known.contains(&import.path)) {
        let path = &missing.path;
        return Err(missing.line.error(format_args!(
            "the import \"{path:.200}\" is neither a reference nor built in"
        )));
    }
    files.extend(references);
    Ok(files)
}

/// `options` defines the options that are read from compiled files.
fn built_in(path: &str, options: &TypeTable) -> Option<(String, ProtoFile)> {
    let mut file = match DescriptorPool::global().get_file_by_name(path) {
        Some(file) => descriptor_reader::read(
            &file.encode_to_vec(),
            options,
            Strictness::Strict,
            &mut NameBudget::new(),
        )
        .ok()?,
        // These files only define options for code generators.
        None if path.starts_with("google/protobuf/") && path.ends_with("_features.proto") => {
            ProtoFile::default()
        }
        None => parser::parse(&common_types::text(path)?, Strictness::Strict).ok()?,
    };
    if path == DESCRIPTOR_PATH {
        let messages = &mut file.definitions.messages;
        messages.retain(|message| message.name != "FeatureSet");
        messages.extend(
            parser::parse(FEATURE_SET, Strictness::Strict)
                .ok()?
                .definitions
                .messages,
        );
    }
    Some((path.to_owned(), file))
}
