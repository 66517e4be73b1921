//! `strom remove-finalizers`: lets users delete their resources after the operator was uninstalled.

use clap::Args;
use strom_operator::remove_finalizers;

use crate::args::kubernetes::KubernetesArgs;
use crate::exit::Error;

/// Remove the operator's finalizers from KafkaTopic and KafkaUser resources
///
/// The Helm chart runs this command after an uninstall. It deletes no topic or user.
#[derive(Args, Clone, Debug)]
#[command(hide = true)]
pub struct RemoveFinalizersArgs {
    /// Value of the label strimzi.io/cluster that the operator has used
    #[arg(long, value_name = "NAME")]
    cluster: String,
    /// Namespace of the resources
    #[arg(long, value_name = "NAME")]
    namespace: String,
    #[command(flatten)]
    kubernetes: KubernetesArgs,
}

pub(crate) async fn run(args: RemoveFinalizersArgs) -> Result<(), Error> {
    let removed = remove_finalizers(&args.kubernetes.api_server(), args.namespace, &args.cluster).await;
    removed.map_err(|error| {
        Error::failed(
            format!("cannot remove the finalizers: {error}"),
            "check that the service account may list and patch kafkatopics and kafkausers",
        )
    })
}
