//! Collects the references of a schema, and parses it with them.

use std::collections::BTreeSet;

use strom_schema_formats::{
    Definition, Fingerprint, REFERENCES_MAX, SchemaKind, Source, ValidSchema, resolve_avro,
};

use crate::error::RegistryError;
use crate::schema::{SCHEMA_TYPES, SchemaVersion, StoredSchema, VersionKey};
use crate::subject::Subject;
use crate::versions::Versions;

/// Includes indirect references.
const SOURCES_BYTES_MAX: usize = 1 << 20;

/// The sources of a schema, each after those that it refers to.
struct Sources<'a> {
    versions: &'a Versions,
    kind: SchemaKind,
    names: BTreeSet<&'a str>,
    keys: BTreeSet<VersionKey>,
    sources: Vec<Source>,
    bytes: usize,
}

impl<'a> Sources<'a> {
    fn add(&mut self, name: &str, subject: &Subject, schema: &'a StoredSchema) -> Result<(), RegistryError> {
        self.bytes += name.len() + schema.text.len();
        if self.bytes > SOURCES_BYTES_MAX {
            let limit = format!("with its references, it may have {SOURCES_BYTES_MAX} bytes");
            return Err(RegistryError::SchemaTooLarge(limit));
        }
        for reference in &schema.references {
            let key = reference.target(subject);
            let target = self.versions.get(&key).ok_or_else(|| missing_reference(&key))?;
            // Avro finds types by the names in their definitions, so a second name would define them again.
            let is_repeated = !self.keys.insert(key) && self.kind == SchemaKind::Avro;
            if !self.names.insert(&reference.name) || is_repeated {
                continue;
            }
            if self.names.len() > REFERENCES_MAX {
                return Err(too_many_references());
            }
            self.add(&reference.name, &target.subject, &target.schema)?;
        }
        self.sources.push(Source {
            name: name.to_owned(),
            text: schema.text.clone(),
        });
        Ok(())
    }
}

pub(crate) fn missing_reference((subject, version): &VersionKey) -> RegistryError {
    RegistryError::InvalidSchema(format!(
        "it refers to version {version} of the subject {subject}, which does not exist"
    ))
}

pub(crate) fn too_many_references() -> RegistryError {
    RegistryError::SchemaTooLarge(format!(
        "it may have {REFERENCES_MAX} references, including indirect ones"
    ))
}

impl Versions {
    pub(crate) fn definition(
        &self,
        subject: &Subject,
        schema: &StoredSchema,
    ) -> Result<Definition, RegistryError> {
        let kind = schema.kind().ok_or_else(|| {
            let known = SCHEMA_TYPES.map(|(name, _)| name).join(", ");
            RegistryError::InvalidSchema(format!("the schemaType must be one of {known}"))
        })?;
        let mut sources = Sources {
            versions: self,
            kind,
            names: BTreeSet::new(),
            keys: BTreeSet::new(),
            sources: Vec::new(),
            bytes: 0,
        };
        sources.add("", subject, schema)?;
        let sources = sources.sources;
        Ok(Definition { kind, sources })
    }

    pub(crate) fn parse(
        &self,
        subject: &Subject,
        schema: &StoredSchema,
    ) -> Result<ValidSchema, RegistryError> {
        ValidSchema::parse(&self.definition(subject, schema)?).map_err(RegistryError::InvalidSchema)
    }

    /// The text of an Avro schema with the definitions of all types that it refers to.
    pub(crate) fn resolved_avro(&self, version: &SchemaVersion) -> Result<String, RegistryError> {
        let definition = self.definition(&version.subject, &version.schema)?;
        resolve_avro(&definition.sources).map_err(RegistryError::InvalidSchema)
    }

    /// `None` if the schema cannot be parsed.
    pub(crate) fn fingerprint<'a>(&self, version: &'a SchemaVersion) -> Option<&'a Fingerprint> {
        let compute = || self.compute_fingerprint(&version.subject, &version.schema);
        version.fingerprints.stored.get_or_init(compute).as_ref()
    }

    /// The fingerprint of [`Self::resolved_avro`].
    pub(crate) fn resolved_fingerprint<'a>(&self, version: &'a SchemaVersion) -> Option<&'a Fingerprint> {
        let compute = || {
            let resolved = StoredSchema {
                text: self.resolved_avro(version).ok()?,
                ..StoredSchema::default()
            };
            self.compute_fingerprint(&version.subject, &resolved)
        };
        version.fingerprints.resolved.get_or_init(compute).as_ref()
    }

    fn compute_fingerprint(&self, subject: &Subject, schema: &StoredSchema) -> Option<Fingerprint> {
        Some(self.parse(subject, schema).ok()?.fingerprint().clone())
    }
}
