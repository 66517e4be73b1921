//! The options of commands that call a schema registry or Kafka Connect.

use clap::Args;

use super::{CommandLineOptions, ProfileArgs};
use crate::exit::Error;
use crate::kafka::Properties;
use crate::output::{Format, Output};

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Connection and output")]
pub(crate) struct ServiceFlags {
    /// File with client properties, which can contain the addresses and logins of these services
    #[arg(
        long,
        value_name = "FILE",
        env = "STROM_COMMAND_CONFIG",
        hide_env_values = true,
        global = true
    )]
    command_config: Option<String>,
    #[command(flatten)]
    profile: ProfileArgs,
    /// Output format
    #[arg(long, short, value_enum, default_value_t, global = true)]
    output: Format,
    /// Print only results and errors
    #[arg(long, short, global = true)]
    quiet: bool,
}

pub(crate) type ServiceArgs = CommandLineOptions<ServiceFlags>;

impl ServiceArgs {
    /// The properties of the file or the profile.
    pub(crate) fn properties(&self, output: &mut Output) -> Result<Properties, Error> {
        let flags = &self.options;
        output.format = flags.output;
        output.quiet = flags.quiet;
        flags
            .profile
            .service_properties(flags.command_config.as_ref(), output)
    }
}
