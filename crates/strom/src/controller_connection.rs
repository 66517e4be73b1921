//! Finds the address and the certificate with which `strom cluster recover` calls a controller.

use std::error::Error;

use strom_cli::{ControllerConnection, ControllerLocationArgs};
use strom_node::{Peers, recovery_client};
use strom_settings::{HostPort, Sources, load};
use strom_transport::{Endpoint, InternalTls};
use strom_types::Identity;

use crate::kafka_quorum;

const NO_CONTROLLER: &str = "found no configuration of a controller that listens to other nodes. Name its file with \
    --properties. For a single node, see `strom controller recover --help`";

/// `sources` are those of the controller, without the flags of its command line.
pub(crate) fn open(
    location: &ControllerLocationArgs,
    sources: Sources,
) -> Result<ControllerConnection, String> {
    let (endpoint, tls) =
        locate(location.controller.as_deref(), sources).map_err(|error| error.to_string())?;
    let peers = Peers::secured(tls);
    Ok(ControllerConnection {
        address: endpoint.to_string(),
        recover: Box::new(move |request| {
            let client = recovery_client(&peers, &endpoint.to_string());
            Box::pin(async move { client?.recover(request).await })
        }),
    })
}

/// This builds no `NodeConfig`, which would need the node's id.
fn locate(
    address: Option<&str>,
    sources: Sources,
) -> Result<(Endpoint, Option<InternalTls>), Box<dyn Error>> {
    let named = address.map(str::parse::<Endpoint>).transpose()?;
    let mut settings = load(&sources)?;
    if named.is_none() && settings.list("strom.controller.bootstrap").is_empty() {
        let presets = kafka_quorum::translate(&settings)?.ok_or(NO_CONTROLLER)?.presets;
        settings = load(&Sources { presets, ..sources })?;
    }
    let listener = settings.text("strom.grpc.listener").unwrap_or_default();
    let endpoint = match (named, listener.parse::<HostPort>()) {
        (Some(named), _) => named,
        // A listener on `::` also accepts IPv4.
        (None, Ok(bound)) if ["", "0.0.0.0", "::"].contains(&bound.host.as_str()) => {
            Endpoint::tcp("127.0.0.1", bound.port)
        }
        (None, _) => listener.parse()?,
    };
    let tls = match endpoint {
        Endpoint::Tcp(_) => InternalTls::from_settings(&settings, vec![Identity::Controller])?,
        Endpoint::Unix(_) => None,
    };
    Ok((endpoint, tls))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHART: &str = "STROM_CONTROLLER_BOOTSTRAP=0@controller-0:9190 STROM_GRPC_LISTENER=[::]:9190";

    /// The address, or the error.
    fn located(address: Option<&str>, variables: &str) -> String {
        let pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
        let sources = Sources {
            env: pairs
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            ..Sources::default()
        };
        locate(address, sources).map_or_else(|error| error.to_string(), |(endpoint, _)| endpoint.to_string())
    }

    #[test]
    fn the_controller_of_a_pod_is_found_without_its_id() {
        assert_eq!(located(None, CHART), "127.0.0.1:9190");
        let secured = located(None, &format!("{CHART} STROM_GRPC_SECURITY_PROTOCOL=SSL"));
        assert!(secured.contains("strom.grpc.tls.certificate.file"), "{secured}");
    }

    #[test]
    fn an_address_needs_no_configuration() {
        for address in ["unix:///run/controller.sock", "controller-1:9190"] {
            assert_eq!(located(Some(address), ""), address);
        }
        assert_eq!(located(None, ""), NO_CONTROLLER);
    }
}
