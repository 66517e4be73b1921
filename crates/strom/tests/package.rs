//! The scripts of the Debian package.

use std::path::Path;
use std::process::Command;

#[test]
fn an_upgrade_keeps_the_files_in_the_private_folders_of_the_service() {
    let test = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/deploy/release/preinst.py");
    assert!(Command::new("python3").arg(test).status().unwrap().success());
}
