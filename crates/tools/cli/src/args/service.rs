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
    /// The properties of the file or the profile. An option wins over `--profile`, which wins over environment
    /// variables. The selected profile comes last.
    pub(crate) fn properties(&self, output: &mut Output) -> Result<Properties, Error> {
        let flags = &self.options;
        output.format = flags.output;
        output.quiet = flags.quiet;
        let file = flags.command_config.as_ref().filter(|path| !path.is_empty());
        let read = |path: &String| Properties::read(path).map_err(Error::Usage);
        if let Some(path) = file.filter(|_| self.has("command_config")) {
            return read(path);
        }
        let chosen = flags.profile.of_user()?;
        let chosen = chosen.filter(|chosen| chosen.is_typed || file.is_none());
        match (chosen, file) {
            (Some(chosen), _) => {
                output.profile = Some(chosen.profile.name.clone());
                Ok(chosen.profile.properties().clone())
            }
            (None, Some(path)) => read(path),
            (None, None) => Ok(Properties::default()),
        }
    }
}
