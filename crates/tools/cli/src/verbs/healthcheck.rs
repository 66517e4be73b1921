//! `strom healthcheck`: sends one HTTP request to the admin port of a node.

mod probe;

use clap::Args;
use serde::Serialize;

use self::probe::{connect, get};
use crate::admin_port::servers::default_admin;
use crate::args::{Addresses, TimeSpan};
use crate::exit::Error;
use crate::kafka::{Address, Deadline};
use crate::output::{Block, Format, Output, View};

/// Check whether a node is ready: exit code 0 if it is, 3 if not
#[derive(Args, Clone, Debug)]
pub struct HealthcheckArgs {
    /// Admin HTTP address of the node [default: 127.0.0.1:9644]
    #[arg(long, value_name = "HOST:PORT", env = "STROM_ADMIN", hide_env_values = true)]
    admin: Option<Addresses>,
    /// Probe to request: /readyz, /livez or /startupz
    #[arg(long, value_name = "PATH", default_value = "/readyz")]
    path: String,
    /// Address to connect to, instead of sending a probe
    #[arg(long, value_name = "HOST:PORT")]
    connect: Option<Address>,
    /// Time limit for the reply
    #[arg(long, value_name = "TIME", default_value = "2s")]
    timeout: TimeSpan,
    /// Output format
    #[arg(long, short, value_enum, default_value_t)]
    output: Format,
    /// Print nothing and only set the exit code
    #[arg(long, short)]
    quiet: bool,
}

#[derive(Serialize)]
struct Health {
    admin: String,
    path: String,
    healthy: bool,
    status: u16,
    detail: String,
}

impl View for Health {
    fn blocks(&self) -> Vec<Block> {
        let state = if self.healthy { "ok" } else { "not ok" };
        vec![Block::Line(format!(
            "{} {}: {state}: {}",
            self.admin,
            self.path,
            self.detail.replace('\n', "; ")
        ))]
    }
}

#[derive(Serialize)]
struct ConnectionCheck {
    address: String,
    healthy: bool,
}

impl View for ConnectionCheck {
    fn blocks(&self) -> Vec<Block> {
        vec![Block::Line(format!("{} accepts connections", self.address))]
    }
}

impl HealthcheckArgs {
    fn admin(&self) -> Result<Address, Error> {
        let named = self.admin.as_ref().map_or(&[][..], |servers| &servers.0);
        match named {
            [] => Ok(default_admin()),
            [one] => Ok(one.clone()),
            _ => Err(Error::Usage(
                "STROM_ADMIN names several nodes: set --admin to the node to check".to_owned(),
            )),
        }
    }
}

pub(crate) fn run(args: &HealthcheckArgs, output: &mut Output) -> Result<(), Error> {
    output.format = args.output;
    output.quiet = args.quiet;
    if let Some(address) = &args.connect {
        return dial(address, args, output);
    }
    if !args.path.starts_with('/') || args.path.contains(|c: char| c.is_whitespace() || c.is_control()) {
        return Err(Error::Usage(format!(
            "--path {:?}: expected a path like /readyz",
            args.path
        )));
    }
    let admin = args.admin()?;
    let reply = get(&admin, &args.path, args.timeout.0).map_err(|error| {
        Error::Unhealthy(format!(
            "no reply from the admin port {admin}: {error}; check that the node is up and that strom.admin.listener has this address"
        ))
    })?;
    let (healthy, status) = (reply.is_success(), reply.status);
    let detail = match reply.body.trim() {
        "" => reply.reason,
        body => body.to_owned(),
    };
    if !args.quiet {
        output.show(&Health {
            admin: admin.to_string(),
            path: args.path.clone(),
            healthy,
            status,
            detail: detail.clone(),
        })?;
    }
    if healthy {
        Ok(())
    } else {
        Err(Error::Unhealthy(format!(
            "{admin} replied with status {status}: {detail}"
        )))
    }
}

/// Checks only whether the address accepts connections.
fn dial(address: &Address, args: &HealthcheckArgs, output: &mut Output) -> Result<(), Error> {
    connect(address, Deadline::after(args.timeout.0)).map_err(|error| {
        Error::Unhealthy(format!(
            "cannot connect to {address}: {error}; check that the server is up and has this address"
        ))
    })?;
    if args.quiet {
        return Ok(());
    }
    output.show_summary(&ConnectionCheck {
        address: address.to_string(),
        healthy: true,
    })
}
