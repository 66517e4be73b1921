//! `strom protect-claims`: keeps Argo CD from deleting the volume claims of the Helm chart.

use clap::Args;
use strom_operator::protect_claims;

use crate::args::kubernetes::KubernetesArgs;
use crate::exit::Error;

/// Annotate volume claims so that Argo CD never deletes them
///
/// The Helm chart runs this command.
#[derive(Args, Clone, Debug)]
#[command(hide = true)]
pub struct ProtectClaimsArgs {
    /// Claims in the namespace of the service account
    #[arg(required = true)]
    names: Vec<String>,
    #[command(flatten)]
    kubernetes: KubernetesArgs,
}

pub(crate) async fn run(args: ProtectClaimsArgs) -> Result<(), Error> {
    let protected = protect_claims(&args.kubernetes.api_server(), &args.names).await;
    protected.map_err(|error| {
        Error::failed(
            format!("cannot annotate the claims: {error}"),
            "check that they exist, and that the service account may get and patch them",
        )
    })
}
