//! Finds the metrics in the source code. Each is a string literal with its name, followed by one with its help text.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

const PREFIXES: [&str; 3] = ["kafka_", "process_", "strom_"];

/// The help text of each metric that the production code below a folder defines.
pub(super) fn below(folder: &Path) -> BTreeMap<String, String> {
    let mut help_texts = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.file_stem().unwrap().to_string_lossy().ends_with("tests") {
            continue;
        }
        if path.is_dir() {
            help_texts.extend(below(&path));
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            help_texts.extend(in_code(&fs::read_to_string(&path).unwrap()));
        }
    }
    help_texts
}

fn in_code(code: &str) -> Vec<(String, String)> {
    let production = code.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let is_name = |text: &str| {
        let is_word = text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        is_word && PREFIXES.iter().any(|prefix| text.starts_with(prefix))
    };
    let between_quotes = Vec::from_iter(production.split('"'));
    let definitions = between_quotes.windows(3).filter_map(|texts| match *texts {
        [name, comma, help] if is_name(name) && comma.trim() == "," && help.contains(' ') => {
            let lines = help.split("\\\n").map(str::trim_start);
            Some((name.to_owned(), lines.collect()))
        }
        _ => None,
    });
    definitions.collect()
}
