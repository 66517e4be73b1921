//! The node on this machine, as its configuration describes it.

use std::fmt;
use std::fs::File;
use std::io::ErrorKind;
use std::path::PathBuf;

use clap::Args;
use futures::future::LocalBoxFuture;
use serde::Serialize;
use strom_proto::v1;
use tonic::{Response, Status};

use crate::args::KeyValue;

/// The configuration file that the Debian package installs.
const PACKAGED: &str = "/etc/strom/server.properties";
/// The file of the controllers in the Helm chart.
const OF_CHART: &str = "/etc/strom/controller.properties";

/// Loads configuration files like a node. The caller of this crate implements it, because this crate does not know
/// the settings of a node.
pub trait LocalNodeExaminer {
    fn examine(&self, files: &[PathBuf]) -> LocalNode;

    /// Finds the address and the certificate of a controller. Does not connect yet.
    fn controller(&self, location: &ControllerLocationArgs) -> Result<ControllerConnection, String>;
}

type RecoverCall = LocalBoxFuture<'static, Result<Response<v1::RecoverReply>, Status>>;

/// Calls a controller without a gateway.
pub struct ControllerConnection {
    pub address: String,
    pub recover: Box<dyn Fn(v1::RecoverRequest) -> RecoverCall>,
}

#[derive(Args, Clone, Debug)]
pub struct ControllerLocationArgs {
    /// Configuration file of a controller, for its address and certificate; may be repeated [default:
    /// /etc/strom/server.properties or /etc/strom/controller.properties]
    #[arg(long, alias = "config", value_name = "FILE")]
    properties: Vec<PathBuf>,
    /// Address of the controller for other nodes: host:port or unix:///path [default: its strom.grpc.listener]
    #[arg(long, value_name = "ADDRESS")]
    pub controller: Option<String>,
    /// Configuration key to set, such as strom.grpc.tls.key.file; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<KeyValue>,
}

impl ControllerLocationArgs {
    /// The named files, or else the one of this machine.
    pub fn files(&self) -> Vec<PathBuf> {
        if !self.properties.is_empty() {
            return self.properties.clone();
        }
        // Without an address, an unreadable file must be reported.
        let is_needed = |file: &PathBuf| match File::open(file) {
            Ok(_) => true,
            Err(error) => self.controller.is_none() && error.kind() != ErrorKind::NotFound,
        };
        Vec::from_iter(
            [PACKAGED, OF_CHART]
                .into_iter()
                .map(PathBuf::from)
                .find(is_needed),
        )
    }

    pub fn settings(&self) -> Vec<(String, String)> {
        self.set
            .iter()
            .map(|set| (set.key.clone(), set.value.clone()))
            .collect()
    }
}

#[derive(Args, Clone, Debug)]
pub(crate) struct LocalNodeArgs {
    /// Configuration file of the node on this machine, to check its directories, keys and limits: a
    /// server.properties, or TOML with the suffix .toml; may be repeated [default: /etc/strom/server.properties if it
    /// exists]
    #[arg(long = "config", value_name = "FILE")]
    files: Vec<PathBuf>,
}

impl LocalNodeArgs {
    /// `None` if this machine has no node, or the caller cannot load its configuration.
    pub(crate) fn examine(&self, examiner: Option<&dyn LocalNodeExaminer>) -> Option<LocalNode> {
        let examiner = examiner?;
        if !self.files.is_empty() {
            return Some(examiner.examine(&self.files));
        }
        // Only the node's group may read the packaged file.
        File::open(PACKAGED).ok()?;
        Some(examiner.examine(&[PathBuf::from(PACKAGED)]))
    }
}

/// The configuration of a node, as the node itself reads it.
#[derive(Clone, Debug, Default)]
pub struct LocalNode {
    pub files: Vec<PathBuf>,
    pub config: ConfigReport,
    /// Empty if the configuration is invalid.
    pub data_dirs: Vec<PathBuf>,
    pub disk_reserve_bytes: u64,
    /// It runs a broker, and is not a single node.
    pub is_cluster_broker: bool,
    pub named_files: Vec<NamedFile>,
    pub secrets: Secrets,
}

/// The result of checking configuration files.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ConfigReport {
    pub keys: Vec<CheckedKey>,
    /// Why a node does not start with these files, apart from invalid keys.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
pub struct CheckedKey {
    pub key: String,
    /// `None` if the value is secret.
    pub value: Option<String>,
    pub verdict: KeyVerdict,
    pub reason: Option<String>,
    pub file: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyVerdict {
    Honoured,
    Ignored,
    Unknown,
    Wrong,
}

/// A file whose path is set in the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedFile {
    pub key: String,
    pub path: PathBuf,
    /// Only the node may be able to read it.
    pub is_secret: bool,
}

/// Secret settings with their values, so that the values can be removed from all other output.
#[derive(Clone, Default)]
pub struct Secrets(pub Vec<(String, String)>);

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} secrets", self.0.len())
    }
}

impl LocalNode {
    /// Whether it is the service that the Debian package installs.
    pub(crate) fn is_packaged(&self) -> bool {
        self.files.iter().any(|file| file.as_os_str() == PACKAGED)
    }

    /// The names of the files, for messages.
    pub(crate) fn name(&self) -> String {
        let names: Vec<String> = self.files.iter().map(|file| file.display().to_string()).collect();
        names.join(", ")
    }
}
