//! `strom controller recover`: begins a recovery on the disk of a stopped controller.

use std::io::{self, BufRead, Write};
use std::path::Path;
use std::process::ExitCode;

use strom_node::{MetadataFile, SurvivingController};

use crate::args::RecoverArgs;

const WITH_COPIES: &str = "\
At its next start, this controller replaces the quorum. It takes the newest metadata of any controller, broker or backup.
Changes that no survivor has seen are lost. Confirm this on only one controller.
It waits 30 seconds for missing brokers, and longer if a partition has no other replica that was in sync.
Records that only those brokers have are then missing from their topics, even if they return.
To see first what may be lost, do not confirm. Start the controller, and run: strom cluster recover";
const AFTER_WITH_COPIES: &str = "\
Start all surviving brokers, too. The controller logs what it waits for.
Running controllers regain their votes by themselves. Add later ones: strom quorum add ID
The cluster will be in safe mode. Check it with strom cluster health, and then run: strom cluster safe-mode off";

const WITHOUT_COPIES: &str = "\
This controller becomes the only one. Its metadata is below feature level 10, so all changes that this disk lacks are lost.
- Stop all controllers. Choose the one with the highest term and, if several have that term, the highest entry.
- Never start the others with their old data. They could form a second quorum.
- Keep the brokers running until this controller leads. One that restarts may lead with an outdated replica.
- Stop brokers of Strom 0.1 and 0.2. They would delete the logs of lost topics.
- Earlier configs, passwords and ACLs apply at once. A shorter retention or an unclean election can then delete records.
- Copy the manifests folders of tiered topics. An outdated leader removes the records that it lacks from them.";
const AFTER_WITHOUT_COPIES: &str = "\
Then start the others with empty directories, and add each to the quorum: strom quorum add ID
Repeat the lost changes, and check the records of all topics before you reassign partitions.
Brokers keep the logs that the metadata lacks. At feature level 10, they move them to the folder kept-logs.";

pub(crate) fn run(args: &RecoverArgs) -> ExitCode {
    let dir = args.data_dir.join("controller");
    let of_broker = cluster_id_of_broker(&args.data_dir);
    if let Some(cluster_id) = of_broker.as_ref().filter(|_| !dir.exists()) {
        return recover_empty(args, &dir, cluster_id);
    }
    let survivor = match SurvivingController::open(&dir) {
        Ok(survivor) => survivor,
        Err(error) => return failed(&format!("{}: {error}", dir.display())),
    };
    if let Some(cluster_id) = of_broker.filter(|id| id != survivor.cluster_id()) {
        return failed(&format!(
            "{} belongs to cluster {}, but the broker to {cluster_id}. Move that folder away, and run the command again",
            dir.display(),
            survivor.cluster_id()
        ));
    }
    let (node, image) = (survivor.node(), survivor.image());
    let (term, index) = survivor.last_entry();
    println!(
        "controller {node} of cluster {}: metadata up to entry {index} of term {term}, {} topics, {} brokers",
        survivor.cluster_id(),
        image.topic_count(),
        image.brokers().count()
    );
    let (consequences, next_steps) = match survivor.brokers_have_copies() {
        true => (WITH_COPIES, AFTER_WITH_COPIES),
        false => (WITHOUT_COPIES, AFTER_WITHOUT_COPIES),
    };
    println!("{consequences}");
    if !args.yes && !confirmed(node.get()) {
        eprintln!("strom: not confirmed, nothing was changed");
        return ExitCode::from(2);
    }
    match survivor.recover(&dir) {
        Ok(()) => {
            println!("Done. Start controller {node} as before.\n{next_steps}");
            ExitCode::SUCCESS
        }
        Err(error) => failed(&error.to_string()),
    }
}

/// `None` unless a broker in the same directory has a copy of the metadata.
fn cluster_id_of_broker(data_dir: &Path) -> Option<String> {
    MetadataFile::peek_cluster_id(&data_dir.join("broker"))
}

fn recover_empty(args: &RecoverArgs, dir: &Path, cluster_id: &str) -> ExitCode {
    println!(
        "The controller has no data, but the broker has the metadata of cluster {cluster_id}.\n{WITH_COPIES}"
    );
    if !args.yes {
        eprintln!("strom: add --yes to confirm");
        return ExitCode::from(2);
    }
    match SurvivingController::recover_empty(dir, cluster_id) {
        Ok(()) => {
            println!("Done. Start the node as before.\n{AFTER_WITH_COPIES}");
            ExitCode::SUCCESS
        }
        Err(error) => failed(&error.to_string()),
    }
}

fn confirmed(node: i32) -> bool {
    print!("Type the id of the controller to continue: ");
    let mut answer = String::new();
    // If the input is closed, the answer is no.
    let asked = io::stdout()
        .flush()
        .and_then(|()| io::stdin().lock().read_line(&mut answer));
    asked.is_ok() && answer.trim() == node.to_string()
}

fn failed(error: &str) -> ExitCode {
    eprintln!("strom: {error}");
    ExitCode::FAILURE
}
