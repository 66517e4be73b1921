//! Java's own keystore format, as `sun.security.provider.JavaKeyStore` and `KeyProtector` define it.

use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};

use crate::der::element;

const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const KEY_ENTRY: u32 = 1;
const CERTIFICATE_ENTRY: u32 = 2;
/// Since this version, each certificate has a type.
const TYPES_SINCE_VERSION: u32 = 2;
const DIGEST_BYTES: usize = 20;
/// Part of the digest of the whole file.
const WHITENER: &[u8] = b"Mighty Aphrodite";

const CUT_OFF: &str = "the keystore is truncated";

/// The entries of a keystore in the order of the file.
#[derive(Default)]
pub(crate) struct Entries<'a> {
    /// Encrypted keys with their certificate chains. A chain starts with the key's own certificate.
    pub keys: Vec<(&'a [u8], Vec<&'a [u8]>)>,
    pub trusted: Vec<&'a [u8]>,
}

pub(crate) fn is_jks(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

/// Reads the entries. As in Java, the integrity of the file is only checked if there is a password.
pub(crate) fn read<'a>(bytes: &'a [u8], password: Option<&str>) -> Result<Entries<'a>, String> {
    if let Some(password) = password {
        check(bytes, password)?;
    }
    let mut reader = Reader(bytes.get(MAGIC.len()..).unwrap_or_default());
    let version = reader.u32()?;
    let count = reader.u32()?;
    let mut entries = Entries::default();
    for _ in 0..count {
        let kind = reader.u32()?;
        reader.text()?;
        reader.take(8)?;
        match kind {
            KEY_ENTRY => {
                let key = reader.sized()?;
                let length = reader.u32()?;
                let mut chain = Vec::new();
                for _ in 0..length {
                    chain.push(reader.certificate(version)?);
                }
                entries.keys.push((key, chain));
            }
            CERTIFICATE_ENTRY => entries.trusted.push(reader.certificate(version)?),
            other => return Err(format!("the keystore has an entry of the unknown type {other}")),
        }
    }
    Ok(entries)
}

/// Decrypts a key, which is then in PKCS#8 format.
pub(crate) fn decrypt(protected: &[u8], password: &str) -> Result<Vec<u8>, String> {
    let broken = || "the keystore's key has an unknown format".to_owned();
    // EncryptedPrivateKeyInfo: the algorithm, then the data.
    let (info, _) = element(protected).ok_or_else(broken)?;
    let (_algorithm, rest) = element(info).ok_or_else(broken)?;
    let (data, _) = element(rest).ok_or_else(broken)?;
    let (salt, data) = data.split_at_checked(DIGEST_BYTES).ok_or_else(broken)?;
    let length = data.len().checked_sub(DIGEST_BYTES).ok_or_else(broken)?;
    let (encrypted, checksum) = data.split_at(length);
    let password = utf16(password);
    let mut key = Vec::with_capacity(length);
    let mut pad = salt.to_vec();
    for block in encrypted.chunks(DIGEST_BYTES) {
        pad = sha1(&[&password, &pad]);
        key.extend(block.iter().zip(&pad).map(|(byte, pad)| byte ^ pad));
    }
    if sha1(&[&password, &key]) != checksum {
        return Err("wrong password for the keystore's key".to_owned());
    }
    Ok(key)
}

fn check(bytes: &[u8], password: &str) -> Result<(), String> {
    let length = bytes.len().checked_sub(DIGEST_BYTES).ok_or(CUT_OFF)?;
    let (content, digest) = bytes.split_at(length);
    if sha1(&[&utf16(password), WHITENER, content]) == digest {
        Ok(())
    } else {
        Err("wrong password, or the keystore is damaged".to_owned())
    }
}

fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().to_vec()
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// The bytes that are still to be read.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], String> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(CUT_OFF)?;
        self.0 = rest;
        Ok(taken)
    }

    fn u32(&mut self) -> Result<u32, String> {
        let bytes = self.take(4)?;
        Ok(bytes.iter().fold(0, |n, byte| n << 8 | u32::from(*byte)))
    }

    fn sized(&mut self) -> Result<&'a [u8], String> {
        let length = self.u32()?;
        self.take(usize::try_from(length).unwrap_or(usize::MAX))
    }

    /// A string in Java's modified UTF-8.
    fn text(&mut self) -> Result<&'a [u8], String> {
        let length = self
            .take(2)?
            .iter()
            .fold(0, |n, byte| n << 8 | usize::from(*byte));
        self.take(length)
    }

    fn certificate(&mut self, version: u32) -> Result<&'a [u8], String> {
        if version >= TYPES_SINCE_VERSION {
            self.text()?;
        }
        self.sized()
    }
}
