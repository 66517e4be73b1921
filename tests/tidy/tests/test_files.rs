//! Every file of integration tests is compiled. Cargo does not notice a file that `tests/main.rs` lacks.

use std::fs;

use crate::sources::{folder_of, packages};

#[test]
fn every_test_file_is_part_of_a_binary() {
    let mut wrong = Vec::new();
    for package in packages() {
        let folder = folder_of(&package).join("tests");
        let main = fs::read_to_string(folder.join("main.rs")).unwrap_or_default();
        for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let Some(module) = name.strip_suffix(".rs") else {
                continue;
            };
            let is_binary = package
                .targets
                .iter()
                .any(|target| target.src_path == entry.path());
            if !is_binary && !main.lines().any(|line| line == format!("mod {module};")) {
                wrong.push(format!("{}: add it to main.rs", entry.path().display()));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}
