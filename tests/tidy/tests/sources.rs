//! The files and packages that the rules apply to.

use std::fs;
use std::path::{Path, PathBuf};

use cargo_metadata::{MetadataCommand, Package};

pub(crate) struct SourceFile {
    /// The crate's folder below `crates`, such as `io/log`.
    pub(crate) krate: String,
    /// The module in its crate, such as `["dir", "writer"]`.
    pub(crate) module: Vec<String>,
    pub(crate) path: PathBuf,
    pub(crate) text: String,
}

pub(crate) fn root() -> &'static Path {
    let mut above = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    above.nth(2).expect("tests/tidy is in the repository")
}

/// `path` is relative to the root of the repository.
pub(crate) fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).expect("a text file")
}

/// Every file below a folder of the repository, without hidden folders and those that programs generate.
pub(crate) fn files(folder: impl AsRef<Path>) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(root().join(folder)).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if !entry.path().is_dir() {
            found.push(entry.path());
        } else if !name.starts_with('.') && !["target", "node_modules", "vendor"].contains(&name.as_str()) {
            found.extend(files(entry.path()));
        }
    }
    found.sort();
    found
}

/// The files of the project: those of its top folders, and the documents in its root.
pub(crate) fn project_files() -> Vec<PathBuf> {
    let folders = [
        ".github", "crates", "deploy", "docs", "helm", "proto", "scripts", "tests",
    ];
    let documents = ["README.md", "CONTRIBUTING.md", "ARCHITECTURE.md", "SECURITY.md"];
    let mut found: Vec<_> = folders.into_iter().flat_map(files).collect();
    found.extend(documents.map(|name| root().join(name)));
    assert!(found.len() > 500, "the files were not found");
    found
}

pub(crate) fn packages() -> Vec<Package> {
    let mut command = MetadataCommand::new();
    let metadata = command.manifest_path(root().join("Cargo.toml")).no_deps().exec();
    metadata.expect("cargo metadata").packages
}

pub(crate) fn folder_of(package: &Package) -> &Path {
    package.manifest_path.parent().expect("a folder").as_std_path()
}

/// The package's folder below `crates`. `None` for the packages in `tests`.
pub(crate) fn crate_of(package: &Package) -> Option<String> {
    let below = folder_of(package).strip_prefix(root().join("crates")).ok()?;
    Some(below.to_string_lossy().into_owned())
}

/// Whether a crate is one of `places`, which are crates or layers.
pub(crate) fn is_in(krate: &str, places: &[&str]) -> bool {
    places.iter().any(|place| Path::new(krate).starts_with(place))
}

/// The production sources of all crates, without test modules in files of their own.
pub(crate) fn sources() -> Vec<SourceFile> {
    let is_test = |name: &String| name == "tests" || name.ends_with("_tests");
    let mut found = Vec::new();
    for package in packages() {
        let Some(krate) = crate_of(&package) else { continue };
        for top in ["src", "build"].map(|top| folder_of(&package).join(top)) {
            for path in files(&top) {
                let below = path.strip_prefix(&top).expect("a file below").with_extension("");
                let module: Vec<_> = below
                    .iter()
                    .map(|name| name.to_string_lossy().into_owned())
                    .collect();
                if path.extension().is_some_and(|ending| ending == "rs") && !module.iter().any(is_test) {
                    found.push(SourceFile {
                        krate: krate.clone(),
                        module,
                        text: fs::read_to_string(&path).expect("a readable source file"),
                        path,
                    });
                }
            }
        }
    }
    assert!(found.len() > 500, "the sources were not found");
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
