//! The production sources that the rules apply to.

use std::fs;
use std::path::{Path, PathBuf};

pub(crate) struct SourceFile {
    pub(crate) krate: String,
    pub(crate) path: PathBuf,
    pub(crate) text: String,
}

/// Production sources: `crates/*/src`, without test modules in files of their own.
pub(crate) fn sources() -> Vec<SourceFile> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates");
    let mut found = Vec::new();
    let folders = |path: &Path| fs::read_dir(path).expect("a folder").flatten();
    let layers = folders(&root).filter(|layer| layer.file_name() != "strom");
    let binary = folders(&root).filter(|layer| layer.file_name() == "strom");
    for krate in layers.flat_map(|layer| folders(&layer.path())).chain(binary) {
        let name = krate.file_name().to_string_lossy().into_owned();
        let mut folders = vec![krate.path().join("src"), krate.path().join("build")];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
                let path = entry.path();
                let file = entry.file_name().to_string_lossy().into_owned();
                if path.is_dir() {
                    if file != "tests" && !file.ends_with("_tests") {
                        folders.push(path);
                    }
                } else if file.ends_with(".rs") && file != "tests.rs" && !file.ends_with("_tests.rs") {
                    let text = fs::read_to_string(&path).expect("a readable source file");
                    found.push(SourceFile {
                        krate: name.clone(),
                        path,
                        text,
                    });
                }
            }
        }
    }
    assert!(found.len() > 50, "the sources were not found");
    found
}

/// The file up to its inline test module.
pub(crate) fn production(text: &str) -> &str {
    let modules = text.match_indices("#[cfg(test)]\nmod ");
    let mut inline = modules.filter(|(at, _)| {
        let declaration = text[*at..].lines().nth(1);
        declaration.is_some_and(|line| line.ends_with('{'))
    });
    inline.next().map_or(text, |(at, _)| &text[..at])
}
