//! Runs the scenario files of a folder and compares their outputs.

use std::fs;
use std::path::{Path, PathBuf};

/// Runs every `.txt` file in `folder`, each with a runner of its own, which takes a command and returns its output.
/// Panics if an output differs. With `UPDATE=1` in the environment it rewrites the outputs instead.
pub fn check_scenarios<R: FnMut(&str) -> Vec<String>>(folder: &Path, new_runner: impl Fn() -> R) {
    let entries = fs::read_dir(folder).expect("a readable folder of scenarios");
    let mut files: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "txt"));
    files.sort();
    assert!(files.len() >= 15, "scenario files are missing");
    let failures: Vec<String> = files
        .iter()
        .filter_map(|path| check_file(path, new_runner()).err())
        .collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn check_file(path: &Path, mut run: impl FnMut(&str) -> Vec<String>) -> Result<(), String> {
    let expected = fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let mut actual = String::new();
    let mut print = |line: &str| {
        actual.push_str(line);
        actual.push('\n');
    };
    for line in expected.lines() {
        if line.starts_with('#') || line.is_empty() {
            print(line);
        } else if let Some(command) = line.strip_prefix("> ") {
            print(line);
            run(command).iter().for_each(|output| print(output));
        }
    }
    if actual == expected {
        return Ok(());
    }
    if std::env::var_os("UPDATE").is_some() {
        return fs::write(path, actual).map_err(|error| error.to_string());
    }
    let mut lines = actual.lines().zip(expected.lines());
    let difference = lines.find(|(actual, expected)| actual != expected);
    Err(format!(
        "{}: first difference (actual, expected): {difference:#?}",
        path.display()
    ))
}
