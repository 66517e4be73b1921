//! Datadriven scenarios: each file of `tests/scenarios` is a list of commands, each followed by what the coordinator
//! did. `UPDATE=1 cargo test -p strom-transactions scenarios::` rewrites the outputs; read the diff.

use std::path::Path;

use strom_datadriven::check_scenarios;

#[test]
fn scenarios() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios");
    check_scenarios(&folder, || {
        let mut runner = crate::harness::script::Runner::new();
        move |command| runner.run(command)
    });
}
