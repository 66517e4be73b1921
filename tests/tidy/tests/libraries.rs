//! `make run` and `make test` select the same features of the libraries, so that each is compiled only once.

use std::collections::BTreeSet;
use std::process::Command;

use crate::sources::root;

/// The libraries that a build of the workspace compiles, each with its features.
fn libraries(options: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args([
            "tree",
            "--frozen",
            "--workspace",
            "--prefix=none",
            "--format={p} {f}",
        ])
        .args(options)
        .current_dir(root())
        .output()
        .expect("cargo tree");
    assert!(output.status.success(), "{output:?}");
    let tree = String::from_utf8_lossy(&output.stdout);
    let lines = tree.lines().filter(|line| !line.starts_with("strom"));
    lines.map(|line| line.replace(" (*)", "")).collect()
}

#[test]
fn the_tests_reuse_the_libraries_of_make_run() {
    let of_run = libraries(&["--edges=normal,build", "--features=strom-testkit/test-libraries"]);
    let of_tests = libraries(&["--edges=normal,build,dev"]);
    assert!(of_run.len() > 100, "the libraries were not found");
    let different: Vec<_> = of_run.difference(&of_tests).collect();
    assert!(
        different.is_empty(),
        "the tests select other features of {different:#?}; add them to `test-libraries` in crates/testing/testkit/Cargo.toml"
    );
}
