//! Client properties in the files that Kafka's tools use.

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::sync::Arc;

use strom_certificates::client_config;
use strom_config::{SyntaxError, parse_properties};
use tokio_rustls::TlsConnector;

/// A Java properties file.
#[derive(Clone, Default)]
pub struct Properties(BTreeMap<String, String>);

impl fmt::Debug for Properties {
    /// Without the values, some of which are passwords.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Properties {
    /// Reads a file in any common encoding, with Java's escapes.
    pub fn read(path: &str) -> Result<Self, String> {
        let bytes = fs::read(path).map_err(|error| format!("{path}: {error}"))?;
        Self::decode(&bytes).map_err(|error| format!("{path}: {error}"))
    }

    /// Parses the contents of a file.
    pub fn decode(bytes: &[u8]) -> Result<Self, SyntaxError> {
        Ok(Properties(parse_properties(bytes)?.into_iter().collect()))
    }

    /// Parses a text. A malformed text has no properties.
    pub fn parse(text: &str) -> Self {
        Self::decode(text.as_bytes()).unwrap_or_default()
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// The properties whose keys begin with `prefix`, with the prefix removed.
    pub fn under(&self, prefix: &str) -> Self {
        let pairs = self.0.iter();
        let pairs =
            pairs.filter_map(|(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value.clone())));
        Properties(pairs.collect())
    }

    /// TLS with the trust store and key store that the `ssl.` keys name.
    pub fn tls(&self) -> Result<TlsConnector, String> {
        let config = client_config(|key| self.get(key))?;
        Ok(TlsConnector::from(Arc::new(config)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_read_in_any_encoding() {
        let text = "# Z\u{fc}rich\nsasl.jaas.config=x.PlainLoginModule required username\\=\"J\u{fc}rgen\" \\\n  password=\"a\";\n\
                    # a comment goes on for one line \\\nschema.registry.url=https\\://r:8081\n";
        let utf_16 = text.encode_utf16().flat_map(u16::to_le_bytes);
        for bytes in [
            text.as_bytes().to_vec(),
            text.chars().map(|letter| letter as u8).collect(),
            [0xff, 0xfe].into_iter().chain(utf_16).collect(),
        ] {
            let file = tempfile::NamedTempFile::new().unwrap();
            fs::write(file.path(), bytes).unwrap();
            let read = Properties::read(file.path().to_str().unwrap()).unwrap();
            assert_eq!(read.get("schema.registry.url"), Some("https://r:8081"));
            let line = "x.PlainLoginModule required username=\"J\u{fc}rgen\" password=\"a\";";
            assert_eq!(read.get("sasl.jaas.config"), Some(line));
        }
    }
}
