//! `strom cluster recover`: has a controller form a new quorum from the newest metadata that has survived.

mod plan;

use std::error::Error as _;
use std::time::Duration;

use clap::Args;
use strom_proto::v1;
use strom_types::root_cause;
use tokio::time::timeout;
use tonic::{Code, Status};

use self::plan::RecoveryReport;
use crate::args::{CommandLineOptions, ConnectionArgs};
use crate::exit::Error;
use crate::local_node::{ControllerConnection, ControllerLocationArgs, LocalNodeExaminer};
use crate::output::Output;

const EXAMPLES: &str = "\
Examples:
  sudo strom cluster recover               on the machine of a running controller
  sudo strom cluster recover --lost 1,2    if the disks of brokers 1 and 2 are lost, too
  kubectl exec -it strom-controller-0 -- strom cluster recover

Start all surviving brokers and at least one controller first. Its disk may be empty.
The command calls that controller directly, so it needs no gateway and no login.
It shows what may be lost, and asks once. It has no time limit unless you set --timeout.";

const ON_A_CONTROLLER: &str = "run `sudo strom cluster recover` on the machine of a running controller, or `kubectl exec -it \
    strom-controller-0 -- strom cluster recover`. Elsewhere, pass --controller HOST:9190";
const WITH_CERTIFICATE: &str = "pass a controller's configuration with --properties, or its certificate with --set \
    strom.grpc.tls.certificate.file=FILE, strom.grpc.tls.key.file and strom.grpc.tls.ca.file";
const RUN_AGAIN: &str = "run the command again. Brokers may serve nothing until the recovery has finished";

/// Recover the cluster after most controllers have lost their disks, or have returned with old ones
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct ClusterRecoverArgs {
    /// Brokers whose disks are lost, comma-separated; all other brokers must answer
    #[arg(long, value_name = "ID", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    lost: Vec<i32>,
    /// Also elect leaders where no surviving replica was in sync; records that they lack are lost
    #[arg(long)]
    accept_loss: bool,
    /// Only show the plan
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    location: ControllerLocationArgs,
}

pub(super) async fn run(
    args: &ClusterRecoverArgs,
    connect: &CommandLineOptions<ConnectionArgs>,
    examiner: Option<&dyn LocalNodeExaminer>,
    output: &mut Output,
) -> Result<(), Error> {
    // To ignore these options could recover another cluster than the one that they name.
    let of_gateways = ["bootstrap_server", "profile", "command_config"];
    if let Some(option) = of_gateways.into_iter().find(|option| connect.has(option)) {
        return Err(Error::Usage(format!(
            "--{} does not apply, because a recovery uses no gateway. Without it, {ON_A_CONTROLLER}",
            option.replace('_', "-")
        )));
    }
    output.profile = None;
    let examiner = examiner.ok_or_else(|| Error::Usage("this program cannot call controllers".to_owned()))?;
    let controller = examiner.controller(&args.location);
    let controller = controller.map_err(|reason| Error::failed(reason, ON_A_CONTROLLER))?;
    let limit = connect.has("timeout").then(|| connect.options.timeout());
    let mut request = v1::RecoverRequest {
        lost_brokers: args.lost.clone(),
        accept_loss: args.accept_loss,
        confirmed: None,
    };
    output.note(&format!(
        "The controller at {} is asking all nodes. Brokers that have crashed may need minutes to open their logs.",
        controller.address
    ));
    request.confirmed = call(&controller, request.clone(), limit).await?;
    let proposal = RecoveryReport::proposed(request.confirmed.as_ref());
    if args.dry_run || request.confirmed.is_none() {
        return output.show(&proposal);
    }
    match output.format.is_data() {
        true => output.show_as_note(&proposal),
        false => output.show(&proposal)?,
    }
    output.confirm("Clients pause until the new quorum leads.", args.yes)?;
    let plan = call(&controller, request, limit).await?;
    output.show(&RecoveryReport::completed(plan.as_ref()))
}

async fn call(
    controller: &ControllerConnection,
    request: v1::RecoverRequest,
    limit: Option<Duration>,
) -> Result<Option<v1::RecoveryPlan>, Error> {
    let (address, is_confirmed) = (&controller.address, request.confirmed.is_some());
    match timeout(limit.unwrap_or(Duration::MAX), (controller.recover)(request)).await {
        Ok(Ok(reply)) => Ok(reply.into_inner().plan),
        Ok(Err(status)) if is_confirmed => Err(Error::failed(
            format!("the recovery may be incomplete: {}", reason(&status)),
            RUN_AGAIN,
        )),
        Ok(Err(status)) => Err(planning_error(address, &status)),
        Err(_) => Err(Error::Stalled {
            message: format!("the controller at {address} has not answered in time"),
            hint: "run the command again without --timeout".to_owned(),
        }),
    }
}

fn reason(status: &Status) -> String {
    match status.source() {
        Some(source) => root_cause(source).to_string(),
        None => status.message().to_owned(),
    }
}

fn planning_error(address: &str, status: &Status) -> Error {
    let reason = reason(status);
    // Nodes answer UNAVAILABLE for services that they do not know.
    let is_unknown = status.code() == Code::Unimplemented || reason.contains("does not run here");
    match status.code() {
        _ if is_unknown => Error::failed(
            format!(
                "the node at {address} offers no recovery: it is still starting, or runs Strom 0.4 or older"
            ),
            "run the command again. For older versions, see `strom controller recover --help`",
        ),
        Code::PermissionDenied | Code::Unauthenticated => Error::failed(
            format!("the node at {address} accepts only a controller's certificate: {reason}"),
            WITH_CERTIFICATE,
        ),
        Code::FailedPrecondition => Error::Failed {
            message: format!("cannot plan a recovery: {reason}"),
            hint: reason
                .contains("not a controller")
                .then(|| ON_A_CONTROLLER.to_owned()),
        },
        // A refused handshake may look like any other closed connection.
        _ => Error::failed(
            format!("cannot call a controller at {address}: {reason}"),
            format!(
                "start the controller, even if its disk is empty. If it runs and uses TLS, {WITH_CERTIFICATE}"
            ),
        ),
    }
}
