//! `strom support-bundle`: collects information for bug reports in an archive, without secrets.

mod archive;
mod bundle;
mod contents;
mod logs;
mod machine;
mod names;
mod parts;
mod secrets;

use std::fmt::Write;
use std::fs;
use std::path::PathBuf;

use clap::Args;
use rustix::system::uname;
use serde::Serialize;
use strom_types::quantity;

use self::archive::Archive;
use self::bundle::Bundle;
use self::names::{Kind, Names};
use self::secrets::Scrubber;
use super::cluster::doctor::DoctorArgs;
use crate::admin_port::servers::AdminServers;
use crate::args::ConnectionArgs;
use crate::datetime::{Timestamp, rfc3339};
use crate::exit::Error;
use crate::local_node::{KeyVerdict, LocalNode, LocalNodeExaminer};
use crate::output::{Block, Output, View, human_bytes};

/// The folder in the archive.
const FOLDER: &str = "strom-support";
const README: &str = "README.txt";

const EXAMPLES: &str = "\
Examples:
  strom support-bundle
  strom support-bundle --admin broker-0:9644,gateway-0:9644 --config /etc/strom/server.properties
  strom support-bundle --redact-names -O for-the-forum.tar.gz";

/// Write an archive for a bug report: the cluster, its settings, and the findings of `strom cluster doctor`
///
/// With --admin it also has the metrics, slow requests and clients of the nodes, and with --log their logs.
/// The archive has no contents of messages and no passwords, keys or tokens. --redact-names also replaces the names
/// of topics, groups, users, clients and hosts. Check its contents before you share it.
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct SupportBundleArgs {
    /// Path of the archive [default: strom-support-DATE-TIME.tar.gz]
    #[arg(long = "out-file", short = 'O', value_name = "FILE.tar.gz")]
    out: Option<PathBuf>,
    /// Replace the names of topics, groups, users, clients and hosts
    #[arg(long)]
    redact_names: bool,
    /// Log file of a node, of which the newest lines are included; may be repeated [default: the journal of the
    /// service strom on this machine, if there is one]
    #[arg(long = "log", value_name = "FILE")]
    logs: Vec<PathBuf>,
    #[command(flatten)]
    doctor: DoctorArgs,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Debug, Serialize)]
struct BundleFile {
    name: String,
    what: String,
    bytes: usize,
    /// Why the data is missing, which the file also contains.
    error: Option<String>,
}

#[derive(Debug, Serialize)]
struct BundleSummary {
    file: String,
    parts: Vec<BundleFile>,
}

impl View for BundleSummary {
    fn blocks(&self) -> Vec<Block> {
        let row = |part: &BundleFile| {
            let state = part
                .error
                .as_ref()
                .map_or_else(|| human_bytes(part.bytes as u64), |_| "missing".to_owned());
            vec![part.name.clone(), state, part.what.clone()]
        };
        vec![
            Block::table(&["PART", "SIZE", "WHAT"], self.parts.iter().map(row).collect()),
            Block::Line(format!(
                "{} was written; check its contents before you share it",
                self.file
            )),
        ]
    }
}

#[expect(clippy::disallowed_methods, reason = "removes an incomplete bundle")]
pub(crate) async fn run(
    args: SupportBundleArgs,
    examiner: Option<&dyn LocalNodeExaminer>,
    output: &mut Output,
) -> Result<(), Error> {
    args.connect.apply(output);
    let node = args.doctor.node.examine(examiner);
    let admin = args.doctor.admin.servers(args.connect.profile())?;
    let now = Timestamp::now();
    let path = args.out.clone().unwrap_or_else(|| default_path(now));
    let seconds = u64::try_from(now.0 / 1000).unwrap_or_default();
    let archive = Archive::create(&path, FOLDER, seconds).map_err(|source| Error::Input {
        what: format!("cannot create {}", path.display()),
        source,
    })?;
    output.note(&format!(
        "collecting data from the cluster at {} and from {}",
        args.connect.servers(),
        quantity(admin.addresses.len(), "admin server")
    ));
    let written = write(&args, node.as_ref(), &admin, archive, output).await;
    let parts = written.inspect_err(|_| {
        // Do not leave an incomplete archive.
        let _ = fs::remove_file(&path);
    })?;
    output.show(&BundleSummary {
        file: path.display().to_string(),
        parts,
    })
}

async fn write(
    args: &SupportBundleArgs,
    node: Option<&LocalNode>,
    admin: &AdminServers,
    archive: Archive,
    output: &mut Output,
) -> Result<Vec<BundleFile>, Error> {
    let mut bundle = Bundle {
        archive,
        scrubber: scrubber(args, node, admin.token.as_deref()),
        names: args.redact_names.then(|| known_names(args, admin, node)),
        parts: Vec::new(),
        output,
    };
    bundle.cluster(&args.connect.client()).await?;
    bundle.nodes(admin).await?;
    bundle.machine(node)?;
    bundle.logs(&args.logs, node)?;
    bundle.findings(args, admin, node).await?;
    let readme = readme(&bundle.parts, args.redact_names);
    bundle.archive.add(README, &readme).map_err(Error::Output)?;
    bundle.archive.finish().map_err(Error::Output)?;
    Ok(bundle.parts)
}

/// Removes all secrets that are known on this machine.
fn scrubber(args: &SupportBundleArgs, node: Option<&LocalNode>, token: Option<&str>) -> Scrubber {
    let security = args.connect.security();
    let password = security.credentials().map(|(_, password)| password);
    // The value of an unknown key is also treated as secret. It may be as common as `true`, so it is not removed
    // elsewhere.
    let of_node = node.into_iter().flat_map(|node| {
        let is_unknown = |name: &String| {
            let mut keys = node.config.keys.iter();
            keys.any(|key| key.key == *name && key.verdict == KeyVerdict::Unknown)
        };
        let secrets = node.secrets.0.iter();
        secrets.filter(move |(key, _)| secrets::is_secret(key) || !is_unknown(key))
    });
    Scrubber::new(
        of_node
            .map(|(_, value)| value.as_str())
            .chain(password)
            .chain(token),
    )
}

fn known_names(args: &SupportBundleArgs, admin: &AdminServers, node: Option<&LocalNode>) -> Names {
    let mut names = Names::default();
    if let Some((username, _)) = args.connect.security().credentials() {
        names.learn(Kind::User, username);
    }
    for address in args.connect.bootstrap().0.iter().chain(&admin.addresses) {
        names.learn(Kind::Host, &address.host);
    }
    names.learn(Kind::Host, &uname().nodename().to_string_lossy());
    for dir in node.into_iter().flat_map(|node| &node.data_dirs) {
        names.words(Kind::Folder, &dir.to_string_lossy());
    }
    names
}

fn default_path(now: Timestamp) -> PathBuf {
    let time: String = rfc3339(now.0)
        .chars()
        .take(19)
        .filter(char::is_ascii_digit)
        .collect();
    let (day, time) = time.split_at(time.len().min(8));
    PathBuf::from(format!("strom-support-{day}-{time}.tar.gz"))
}

fn readme(parts: &[BundleFile], redacted: bool) -> String {
    let mut text = format!(
        "Written by strom {} support-bundle at {}.\n\nIt has no contents of messages. Passwords, keys and tokens are left out or replaced with (hidden).\n",
        env!("CARGO_PKG_VERSION"),
        rfc3339(Timestamp::now().0),
    );
    text.push_str(match redacted {
        true => {
            "The names of topics, groups, users, clients and hosts are replaced, in the same way in every file.\n\n"
        }
        false => {
            "The names of topics, groups, users, clients and hosts are included; --redact-names replaces them.\n\n"
        }
    });
    for part in parts {
        // Writing to a string does not fail.
        let _ = writeln!(text, "{:<28} {}", part.name, part.what);
    }
    text
}
