//! Links lead somewhere: those of documents, and the pages and files that comments, alerts, help texts and error
//! messages name.

use std::fs;
use std::path::{Path, PathBuf};

use crate::sources::{files, project_files, read, root};

/// Words that begin like this are paths in the repository.
const FOLDERS: &[&str] = &["crates/", "docs/", "helm/strom", "proto/", "scripts/", "tests/"];

/// The anchors of a document's headings, as GitHub forms them.
fn anchors(document: &str) -> Vec<String> {
    let is_kept = |c: &char| c.is_alphanumeric() || " -_".contains(*c);
    let anchor = |heading: &str| {
        let title = heading.trim_start_matches('#').trim().to_lowercase();
        title
            .chars()
            .filter(is_kept)
            .collect::<String>()
            .replace(' ', "-")
    };
    let prose = document.split("\n```").step_by(2).flat_map(str::lines);
    prose.filter(|line| line.starts_with('#')).map(anchor).collect()
}

/// Whether `link`, a path with an optional anchor, leads somewhere from `folder`.
fn leads_somewhere(folder: &Path, link: &str) -> bool {
    match link.split_once('#') {
        None => folder.join(link).exists(),
        Some((path, anchor)) => fs::read_to_string(folder.join(path))
            .is_ok_and(|document| anchors(&document).iter().any(|known| known == anchor)),
    }
}

/// The targets of a line's Markdown links, without those on the web.
fn markdown_links(line: &str) -> impl Iterator<Item = &str> {
    let targets = line
        .split("](")
        .skip(1)
        .filter_map(|rest| Some(rest.split_once(')')?.0));
    targets.filter(|target| !target.contains(':'))
}

/// The words of a line that are the path of a document or in `FOLDERS`. Patterns end at their last folder.
fn mentions(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split(|c: char| !c.is_alphanumeric() && !"/._-#*<{:".contains(c));
    let paths = words.map(|word| match word.find(['*', '<', '{']) {
        Some(at) => word[..at].rsplit_once('/').map_or("", |(folder, _)| folder),
        None => word.trim_end_matches(['.', ':']),
    });
    paths.filter(|path| {
        let is_document = path.split('#').next().is_some_and(|file| file.ends_with(".md"));
        // Hidden folders are generated, and a name that ends with `-` is put together by a script.
        let is_complete = !path.contains("/.") && !path.ends_with('-');
        let is_ours = is_complete && FOLDERS.iter().any(|top| path.starts_with(top));
        (is_document && path.contains('/') && !path.contains(':')) || is_ours
    })
}

/// The links and paths in a line of `file` that lead nowhere. A path may begin in any folder above the file.
fn broken(file: &Path, line: &str) -> Vec<String> {
    let folder = file.parent().expect("a folder");
    let name = file.file_name().expect("a name").to_string_lossy();
    let links = markdown_links(line).filter(|_| name.ends_with(".md"));
    let mut broken: Vec<_> = links
        .map(|link| {
            if link.starts_with('#') {
                format!("{name}{link}")
            } else {
                link.to_owned()
            }
        })
        .filter(|link| !leads_somewhere(folder, link))
        .collect();
    let above = || folder.ancestors().take_while(|above| above.starts_with(root()));
    let is_found = |path: &&str| above().any(|above| leads_somewhere(above, path));
    broken.extend(mentions(line).filter(|path| !is_found(path)).map(str::to_owned));
    broken.dedup();
    broken
}

#[test]
fn links_lead_somewhere() {
    let mut wrong = Vec::new();
    for path in project_files().iter().filter(|path| !path.ends_with(file!())) {
        // Pictures and archives are not text.
        let text = fs::read_to_string(path).unwrap_or_default();
        let lines = (1..).zip(text.lines());
        for (number, line) in lines.filter(|(_, line)| line.contains('/') || line.contains("](")) {
            let links = broken(path, line).into_iter();
            wrong.extend(links.map(|link| format!("{}:{number}: {link}", path.display())));
        }
    }
    assert!(wrong.is_empty(), "these do not exist:\n{}", wrong.join("\n"));
}

#[test]
fn the_index_lists_every_page() {
    let index = root().join("docs/README.md");
    let text = fs::read_to_string(&index).expect("the index");
    let links = text.lines().flat_map(markdown_links);
    let listed: Vec<PathBuf> = links.map(|link| root().join("docs").join(link)).collect();
    let mut pages = files("docs");
    pages.retain(|page| page.extension().is_some_and(|ending| ending == "md"));
    pages.retain(|page| *page != index && !listed.contains(page));
    assert!(pages.is_empty(), "docs/README.md lacks {pages:#?}");
}

#[test]
fn broken_links_are_found_in_documents_and_messages() {
    let in_page = |line| broken(&root().join("docs/start.md"), line);
    assert!(in_page("[a](../CONTRIBUTING.md#layers), [b](https://example.com/docs/b.md)").is_empty());
    assert_eq!(
        in_page("[a](../CONTRIBUTING.md#gone)"),
        ["../CONTRIBUTING.md#gone"]
    );
    assert_eq!(in_page("[a](gone.md) [b](#gone)"), ["gone.md", "start.md#gone"]);
    let in_code = |line| broken(&root().join("crates/strom/src/main.rs"), line);
    assert!(in_code("// See docs/start.md. `crates/base/config/keys/*.tsv` has the keys.").is_empty());
    assert_eq!(in_code(r#""upgrade it first (docs/gone.md)""#), ["docs/gone.md"]);
    assert_eq!(
        in_code("// As in `crates/gone/src/<api>.rs`."),
        ["crates/gone/src"]
    );
}

#[test]
fn each_alert_and_each_finding_has_a_section_in_the_manual() {
    let rules = read("deploy/monitoring/rules.yaml");
    assert_eq!(
        rules.matches("- alert:").count(),
        rules.matches("manual: docs/").count()
    );
    let sections = anchors(&read("docs/operating/findings.md"));
    let sections: Vec<_> = sections.iter().map(|anchor| anchor.replace('-', "")).collect();
    for kind in finding_kinds() {
        assert!(sections.contains(&kind), "{kind}");
    }
}

/// In lower case, without hyphens.
pub(crate) fn finding_kinds() -> Vec<String> {
    let source = read("crates/cores/diagnosis/src/finding.rs");
    let kinds = source
        .lines()
        .skip_while(|line| !line.contains("enum FindingKind"))
        .skip(1);
    let kinds: Vec<_> = kinds.map_while(|line| line.trim().strip_suffix(',')).collect();
    assert!(kinds.len() > 30, "{kinds:?}");
    kinds.into_iter().map(str::to_lowercase).collect()
}
