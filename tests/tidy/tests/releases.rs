//! The chart and the release notes have the version of Cargo.toml, and the manual names releases by their numbers.

use std::fs;

use crate::sources::{files, root};

const VERSION: &str = env!("CARGO_PKG_VERSION");

fn has_line(path: &str, line: &str) -> bool {
    let text = fs::read_to_string(root().join(path)).expect("a text file");
    text.lines().any(|own| own == line)
}

#[test]
fn the_chart_and_the_release_notes_have_the_version() {
    assert!(has_line("helm/strom/Chart.yaml", &format!("version: {VERSION}")));
    assert!(has_line(
        "helm/strom/Chart.yaml",
        &format!("appVersion: \"{VERSION}\"")
    ));
    assert!(has_line(
        "docs/reference/release-notes.md",
        &format!("## {VERSION}")
    ));
}

#[test]
fn the_manual_names_releases_by_their_numbers() {
    let mut wrong = Vec::new();
    for page in files("docs") {
        // Pictures are not text.
        let text = fs::read_to_string(&page).unwrap_or_default().to_lowercase();
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let phrases = [
            "this version",
            "earlier versions",
            "earlier releases",
            "the release with feature level",
        ];
        let used = phrases.into_iter().filter(|phrase| text.contains(phrase));
        wrong.extend(used.map(|phrase| format!("{}: \"{phrase}\"", page.display())));
    }
    assert!(
        wrong.is_empty(),
        "name the release instead:\n{}",
        wrong.join("\n")
    );
}
