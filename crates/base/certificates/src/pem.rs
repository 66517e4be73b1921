//! Parses PEM like Kafka. Line breaks may be missing, as in properties files.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";

/// A block with its label, such as `CERTIFICATE` or `PRIVATE KEY`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Block {
    pub label: String,
    pub der: Vec<u8>,
}

pub(crate) fn is_pem(text: &str) -> bool {
    text.contains(BEGIN)
}

/// All blocks between BEGIN and END lines. Other text is ignored.
pub(crate) fn blocks(text: &str) -> Result<Vec<Block>, String> {
    let mut found = Vec::new();
    let mut rest = text;
    while let Some((_, behind)) = rest.split_once(BEGIN) {
        let (label, behind) = behind.split_once(DASHES).ok_or("a BEGIN line without its end")?;
        let end = format!("-----END {label}-----");
        let (body, behind) = behind
            .split_once(&end)
            .ok_or_else(|| format!("a {label} without its END line"))?;
        if body.contains(':') {
            return Err(format!(
                "the {label} is encrypted in OpenSSL's old format; convert it with openssl pkcs8 -topk8"
            ));
        }
        let packed: String = body.split_whitespace().collect();
        let der = STANDARD
            .decode(packed)
            .map_err(|_| format!("the {label} is not valid base64"))?;
        found.push(Block {
            label: label.to_owned(),
            der,
        });
        rest = behind;
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_breaks_may_be_missing() {
        let lines = "Bag Attributes\n-----BEGIN CERTIFICATE-----\nAQID\nBA==\n-----END CERTIFICATE-----\n";
        let one_line = lines.replace('\n', " ");
        for text in [lines, &one_line] {
            let blocks = blocks(text).unwrap();
            assert_eq!(blocks.len(), 1);
            assert_eq!(
                (blocks[0].label.as_str(), blocks[0].der.as_slice()),
                ("CERTIFICATE", &[1, 2, 3, 4][..])
            );
        }
    }

    #[test]
    fn truncated_and_old_encrypted_blocks_are_refused() {
        for (bad, hint) in [
            ("-----BEGIN X", "without its end"),
            ("-----BEGIN X-----\nAQID", "without its END"),
            ("-----BEGIN X-----\n!!!\n-----END X-----", "not valid base64"),
            (
                "-----BEGIN X-----\nProc-Type: 4,ENCRYPTED\n\nAQID\n-----END X-----",
                "openssl pkcs8",
            ),
        ] {
            let problem = blocks(bad).unwrap_err();
            assert!(problem.contains(hint), "{problem}");
        }
    }
}
