//! Runs the command line on this machine, and waits for conditions.

use std::process::Stdio;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

const WAIT_MAX: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(200);

/// Returns the command's output, or its error message. `words` are separated by spaces.
pub(crate) async fn strom(words: &str, input: &str) -> Result<String, String> {
    let binary = std::env::var_os("STROM_BIN").expect("STROM_BIN names the binary");
    let mut process = Command::new(binary)
        .args(words.split(' '))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("the binary runs");
    let mut stdin = process.stdin.take().expect("a pipe");
    // If the command fails before it reads, its exit code reports that.
    let _ = stdin.write_all(input.as_bytes()).await;
    drop(stdin);
    let output = process.wait_with_output().await.expect("the command ends");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match output.status.success() {
        true => Ok(text(&output.stdout)),
        false => Err(text(&output.stderr)),
    }
}

pub(crate) async fn until(what: &str, condition: impl AsyncFn() -> bool) {
    let waiting = async {
        while !condition().await {
            sleep(POLL).await;
        }
    };
    assert!(timeout(WAIT_MAX, waiting).await.is_ok(), "timed out: {what}");
}
