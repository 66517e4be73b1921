//! The web console: its own process (`strom console`), or part of a node that is a complete cluster.

use std::io::{self, ErrorKind, Write};
use std::net::SocketAddr;

use strom_console::{
    Config, ConnectCluster, Console, ConsoleTls, Gateways, OidcConfig, Properties, SchemaRegistry,
    UserSecurity,
};
use strom_settings::{HostPort, Listeners, SecurityProtocol, Settings, Sources, load};
use strom_tasks::{Clock, Shutdown};
use strom_telemetry::{GatewayReports, TelemetryConfig};
use strom_transport::bind;
use tokio::net::TcpListener;
use tracing::warn;

use crate::args::ConsoleArgs;
use crate::error::ProcessError;
use crate::{open_files, runtimes, settings};

/// The node on this machine.
const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";

/// Serves the console until a signal stops it.
pub(crate) fn run(args: ConsoleArgs) -> Result<(), ProcessError> {
    open_files::raise_limit();
    runtimes::runtime()?.block_on(serve(args))
}

async fn serve(args: ConsoleArgs) -> Result<(), ProcessError> {
    // The console is configured by its flags only. RUST_LOG sets the log level.
    let defaults = load(&Sources::default())?;
    let telemetry = TelemetryConfig::from_settings(&defaults, &settings::environment(), "strom-console");
    let _telemetry = strom_telemetry::init(&telemetry)?;
    let shutdown = Shutdown::new();
    strom_tasks::listen_for_signals(shutdown.clone())?;
    let listener = bind(&args.listen).await.map_err(|error| {
        let message = format!("{}: {error}; choose another address with --listen", args.listen);
        io::Error::new(error.kind(), message)
    })?;
    let files = args.tls_certificate.clone().zip(args.tls_key.clone());
    let tls = files.map(|(certificate, key)| ConsoleTls::read(certificate, key));
    let scheme = if tls.is_some() { "https" } else { "http" };
    let console = Console {
        tls: tls.transpose().map_err(io::Error::other)?,
        oidc: oidc(args.oidc_config.as_ref()).map_err(io::Error::other)?,
        clusters: clusters(args).map_err(io::Error::other)?,
        clock: Clock::system(),
    };
    // The console also works without a standard output.
    let _ = writeln!(io::stdout(), "console  {scheme}://{}", listener.local_addr()?);
    Ok(console.run(listener, shutdown).await?)
}

fn oidc(properties: Option<&Properties>) -> Result<Option<OidcConfig>, String> {
    let secret = std::env::var("STROM_OIDC_CLIENT_SECRET").ok();
    let secret = secret.filter(|secret| !secret.is_empty());
    let config = properties.map(|properties| OidcConfig::of(properties, secret));
    config
        .transpose()
        .map_err(|problem| format!("--oidc-config: {problem}"))
}

/// The cluster of `--bootstrap-server`, and those of `--cluster`. The options for a single cluster apply to the first
/// one.
fn clusters(args: ConsoleArgs) -> Result<Vec<Config>, String> {
    let admin_token = strom_cli::admin_token(args.admin_token_file.as_deref())?;
    let mut clusters: Vec<Config> = args.cluster.iter().map(Config::of).collect::<Result<_, _>>()?;
    let mut properties = args.cluster.first().map(|file| file.properties.clone());
    if args.bootstrap_server.is_some() || args.command_config.is_some() || clusters.is_empty() {
        let client = args.command_config.unwrap_or_default();
        let bootstrap = match args.bootstrap_server {
            Some(servers) => servers,
            None => DEFAULT_BOOTSTRAP.parse().map_err(|error| format!("{error}"))?,
        };
        clusters.insert(0, Config::new("default", bootstrap, client.security));
        properties = Some(client.properties);
    }
    if let Some(first) = clusters.first_mut() {
        let properties = properties.unwrap_or_default();
        first.schema_registry = SchemaRegistry::of(args.schema_registry.as_deref(), &properties)?;
        first.connect = ConnectCluster::all(&args.connect, &properties)?;
        if args.history_config.is_some() {
            first.history_login = args.history_config;
        }
        if !args.admin.is_empty() {
            first.gateways.servers = args.admin;
        }
        if admin_token.is_some() {
            first.gateways.token = admin_token;
        }
    }
    for cluster in &mut clusters {
        cluster.allow_changes = cluster.allow_changes.or(args.allow_changes);
        cluster.masks = args.mask.clone();
        cluster.host_names = args.host_name.clone();
    }
    Ok(clusters)
}

/// Address of the console in a single node, unless `--console` sets another one.
const DEFAULT_ADDRESS: &str = "127.0.0.1:8080";

/// Whether clients need TLS or a login on at least one listener of this node.
pub(crate) fn needs_credentials(settings: &Settings) -> bool {
    let Ok(listeners) = Listeners::from_settings(settings) else {
        return false;
    };
    let mut protocols = listeners.clients.iter().map(|listener| listener.protocol);
    !protocols.all(|protocol| protocol == SecurityProtocol::Plaintext)
}

/// Opens the listener of the console in a single node, at the `requested` address. Without one it is the default
/// address, or another port if that one is in use.
///
/// # Errors
/// If the requested address is not available. Without a request, the node starts without a console.
pub(crate) async fn listen_in_node(
    requested: Option<&str>,
    settings: &Settings,
) -> io::Result<Option<TcpListener>> {
    // The console has no login here, so it would bypass the login of the clients.
    if requested == Some("none") || needs_credentials(settings) {
        return Ok(None);
    }
    if let Some(address) = requested {
        let failed = |kind, reason: String| {
            let message = format!(
                "--console {address}: {reason}; choose another address, or none to run without a console"
            );
            io::Error::new(kind, message)
        };
        let address: HostPort = address
            .parse()
            .map_err(|error| failed(ErrorKind::InvalidInput, format!("{error}")))?;
        let bound = bind(&address).await;
        return bound
            .map(Some)
            .map_err(|error| failed(error.kind(), error.to_string()));
    }
    let address: HostPort = DEFAULT_ADDRESS.parse().map_err(io::Error::other)?;
    let bound = match bind(&address).await {
        // Many other programs use this port.
        Err(error) if error.kind() == ErrorKind::AddrInUse => bind(&HostPort { port: 0, ..address }).await,
        bound => bound,
    };
    Ok(bound
        .inspect_err(|error| warn!(%error, "the node runs without a console"))
        .ok())
}

/// Serves the console of the node whose clients connect to `kafka`. It allows changes only on a loopback address,
/// where every client of the node can make them, too. `reports` come from the node's gateway.
pub(crate) async fn run_in_node(
    listener: TcpListener,
    kafka: SocketAddr,
    reports: GatewayReports,
    shutdown: Shutdown,
) {
    let is_local = listener
        .local_addr()
        .is_ok_and(|address| address.ip().is_loopback());
    let Ok(bootstrap) = kafka.to_string().parse() else {
        return;
    };
    let console = Console {
        clusters: vec![Config {
            allow_changes: Some(is_local),
            gateways: Gateways {
                local: Some(reports),
                ..Default::default()
            },
            ..Config::new("default", bootstrap, UserSecurity::default())
        }],
        oidc: None,
        tls: None,
        clock: Clock::system(),
    };
    if let Err(error) = console.run(listener, shutdown).await {
        warn!(%error, "the console has stopped");
    }
}
