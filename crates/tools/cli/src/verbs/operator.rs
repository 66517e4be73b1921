//! `strom operator`: applies the `KafkaTopic` and `KafkaUser` resources of a Kubernetes namespace continuously, and
//! looks after the volumes of brokers and controllers.

use std::cell::RefCell;

use clap::{ArgGroup, Args, ValueEnum};
use strom_operator::{Config, Policy, Quantity, ResourceConfig, ResourceKind, StorageTier, VolumePolicy};
use strom_types::WallMs;

use crate::args::kubernetes::KubernetesArgs;
use crate::args::{ConnectionArgs, TimeSpan};
use crate::datetime::Timestamp;
use crate::exit::Error;
use crate::interrupt::Interrupts;
use crate::output::Output;

const EXAMPLES: &str = "\
Examples:
  strom operator --cluster my-cluster                  resources with the label strimzi.io/cluster=my-cluster
  strom operator --cluster my-cluster --only users     leaves KafkaTopic resources to another operator
  strom operator --brokers log/strom-broker --max-volume-size 2Ti

The Helm chart runs this command. docs/deploying/kubernetes-resources.md describes the resources,
and docs/deploying/volumes.md the volumes.";

/// Apply KafkaTopic and KafkaUser resources, and look after the brokers' volumes in Kubernetes
///
/// The resources have the format of Strimzi. The command reports the result in the status of each resource, and runs
/// until a signal stops it.
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct OperatorArgs {
    /// Value of the label strimzi.io/cluster that selects the resources
    #[arg(long, value_name = "LABEL", value_parser = kubernetes_name, required_unless_present = "brokers")]
    cluster: Option<String>,
    /// Namespace of the resources [default: the one of the service account]
    #[arg(long, value_parser = kubernetes_name)]
    namespace: Option<String>,
    /// Kind of resources to apply [default: both]
    #[arg(long, value_enum, value_name = "KIND")]
    only: Option<KindChoice>,
    /// Delete a topic and its records when its KafkaTopic is deleted
    #[arg(long)]
    delete_topics: bool,
    /// User that no KafkaUser may change, in addition to the user of this command; may be repeated
    #[arg(long = "reserved-user", value_name = "PRINCIPAL_NAME")]
    reserved_users: Vec<String>,
    /// Time between two comparisons of all resources with the cluster
    #[arg(long, value_name = "TIME", default_value = "2m")]
    resync_interval: TimeSpan,
    #[command(flatten)]
    volumes: VolumeArgs,
    #[command(flatten)]
    kubernetes: KubernetesArgs,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Args, Clone, Debug)]
#[command(group = ArgGroup::new("volume_changes").multiple(true).requires("brokers"))]
struct VolumeArgs {
    /// StatefulSet of the brokers whose volumes to grow or replace
    #[arg(long, value_name = "NAMESPACE/NAME", value_parser = namespaced_name, requires = "volume_changes")]
    brokers: Option<(String, String)>,
    /// Id of the broker in the StatefulSet's first pod
    #[arg(long, value_name = "ID", default_value_t = 0)]
    first_broker_id: i32,
    /// StatefulSet of the controllers whose volumes to replace
    #[arg(long, value_name = "NAMESPACE/NAME", value_parser = namespaced_name, requires = "replace_lost_volumes_after")]
    controllers: Option<(String, String)>,
    /// Id of the controller in the StatefulSet's first pod
    #[arg(long, value_name = "ID", default_value_t = 9000)]
    first_controller_id: i32,
    /// Size up to which a volume grows when it is 70 % full, such as 2Ti
    #[arg(long, value_name = "SIZE", group = "volume_changes")]
    max_volume_size: Option<Quantity>,
    /// Time after which a volume is replaced if its node no longer exists and the cluster does not need it
    #[arg(long, value_name = "TIME", group = "volume_changes")]
    replace_lost_volumes_after: Option<TimeSpan>,
}

impl VolumeArgs {
    fn policies(self) -> Vec<VolumePolicy> {
        let replace_after = self.replace_lost_volumes_after.map(|time| time.0);
        let tiers = [
            (
                StorageTier::Brokers,
                self.brokers,
                self.first_broker_id,
                self.max_volume_size,
            ),
            (
                StorageTier::Controllers,
                self.controllers,
                self.first_controller_id,
                None,
            ),
        ];
        let policies = tiers.into_iter().filter_map(|(tier, name, first_id, size_max)| {
            let (namespace, stateful_set) = name?;
            Some(VolumePolicy {
                namespace,
                tier,
                stateful_set,
                first_id,
                size_max,
                replace_after,
            })
        });
        policies.collect()
    }
}

/// A value of `--only`.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum KindChoice {
    /// KafkaTopic resources
    Topics,
    /// KafkaUser resources
    Users,
}

impl KindChoice {
    fn kind(self) -> ResourceKind {
        match self {
            Self::Topics => ResourceKind::Topics,
            Self::Users => ResourceKind::Users,
        }
    }
}

/// Accepts the values of labels, which include all names of namespaces.
fn kubernetes_name(text: &str) -> Result<String, &'static str> {
    let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
    let is_valid = text.len() <= 63
        && text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text.chars().all(|c| is_alphanumeric(c) || "-_.".contains(c));
    is_valid
        .then(|| text.to_owned())
        .ok_or("expected up to 63 letters and digits, with -, _ or . between them")
}

fn namespaced_name(text: &str) -> Result<(String, String), &'static str> {
    let (namespace, name) = text.split_once('/').ok_or("expected NAMESPACE/NAME")?;
    Ok((kubernetes_name(namespace)?, kubernetes_name(name)?))
}

pub(crate) async fn run(args: OperatorArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let mut interrupts = Interrupts::listen()?;
    let mut reserved_users = args.reserved_users;
    reserved_users.extend(
        args.connect
            .security()
            .credentials()
            .map(|(user, _)| user.to_owned()),
    );
    let config = Config {
        api_server: args.kubernetes.api_server(),
        resources: args.cluster.map(|cluster| ResourceConfig {
            namespace: args.namespace,
            only: args.only.map(KindChoice::kind),
            policy: Policy {
                cluster,
                deletes_topics: args.delete_topics,
                reserved_users,
            },
            resync_interval: args.resync_interval.0,
        }),
        volumes: args.volumes.policies(),
    };
    let output = RefCell::new(output);
    let operator = strom_operator::run(
        config,
        || args.connect.client(),
        || WallMs(Timestamp::now().0),
        |line| output.borrow_mut().note(line),
    );
    tokio::select! {
        result = operator => result.map_err(|error| {
            Error::failed(error.to_string(), "run this command in a pod, or set --service-account")
        }),
        () = interrupts.recv() => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_that_kubernetes_accepts() {
        assert!(kubernetes_name("my-cluster.1").is_ok());
        for bad in ["", "-a", "a/b", "a b", &"a".repeat(64)] {
            assert!(kubernetes_name(bad).is_err(), "{bad}");
        }
    }
}
