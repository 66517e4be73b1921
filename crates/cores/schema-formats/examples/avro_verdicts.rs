//! Judges pairs of Avro schemas for `tests/schemas/avro`, which compares the verdicts with those of Avro's Java library.
//!
//! Each line of the input is a JSON array with the texts of a reader's and a writer's schema.

use std::error::Error;

use serde_json::json;
use strom_schema_formats::{Source, Strictness, ValidAvro};

fn parse(text: String) -> Option<ValidAvro> {
    let name = String::new();
    let schema = ValidAvro::parse(&[Source { name, text }], Strictness::Strict).ok();
    schema.filter(|schema| schema.invalid_name().is_none())
}

fn main() -> Result<(), Box<dyn Error>> {
    for line in std::io::stdin().lines() {
        let (reader, writer) = serde_json::from_str(&line?)?;
        let Some((reader, writer)) = parse(reader).zip(parse(writer)) else {
            println!("{}", json!({"verdict": "invalid"}));
            continue;
        };
        let reasons = reader.incompatibilities(&writer)?;
        let answer = json!({
            "verdict": if reasons.is_empty() { "compatible" } else { "incompatible" },
            "same": reader.fingerprint() == writer.fingerprint(),
            "reader": reader.text(false),
            "writer": writer.text(false),
            "normalized": reader.text(true),
        });
        println!("{answer}");
    }
    Ok(())
}
