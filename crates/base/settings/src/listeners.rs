//! The listeners for Kafka clients, from `listeners`, `advertised.listeners` and `listener.security.protocol.map`.

#[cfg(test)]
mod tests;

use thiserror::Error;

use crate::host_port::{HostPort, is_wildcard, parse_host_port};
use crate::settings::Settings;

pub const DIRECT_LISTENERS: &str = "strom.kafka.direct.listeners";
pub const SCHEMA_REGISTRY_LISTENER: &str = "strom.schema.registry.listener";

/// The security protocol of a listener.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SecurityProtocol {
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

impl SecurityProtocol {
    const ALL: [SecurityProtocol; 4] = [
        SecurityProtocol::Plaintext,
        SecurityProtocol::Ssl,
        SecurityProtocol::SaslPlaintext,
        SecurityProtocol::SaslSsl,
    ];

    /// The name in Kafka's configuration.
    pub const fn name(self) -> &'static str {
        match self {
            SecurityProtocol::Plaintext => "PLAINTEXT",
            SecurityProtocol::Ssl => "SSL",
            SecurityProtocol::SaslPlaintext => "SASL_PLAINTEXT",
            SecurityProtocol::SaslSsl => "SASL_SSL",
        }
    }

    pub const fn has_tls(self) -> bool {
        matches!(self, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl)
    }

    pub const fn has_sasl(self) -> bool {
        matches!(self, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl)
    }
}

/// One Kafka listener.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listener {
    /// In upper case, like in Kafka.
    pub name: String,
    pub protocol: SecurityProtocol,
    /// The address to bind. Without a host, the listener binds all addresses.
    pub bind: HostPort,
    /// The address that clients are given. `None` if neither `advertised.listeners` nor a usable host is configured.
    /// Then clients get the address that they connected to.
    pub advertised: Option<HostPort>,
    /// An address that leads to this process only, from [`DIRECT_LISTENERS`].
    pub direct: Option<HostPort>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Listeners {
    pub clients: Vec<Listener>,
    /// The listeners in `controller.listener.names`. Strom's controllers do not use the Kafka protocol on them.
    pub controllers: Vec<Listener>,
}

#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum ListenerError {
    #[error("{key}: {entry:?} is not of the form NAME://host:port")]
    Form { key: &'static str, entry: String },
    #[error("{key}: each listener must have a different name, but {name} appears twice")]
    SameName { key: &'static str, name: String },
    #[error("listeners: each listener must have a different port, but {port} appears twice")]
    SamePort { port: u16 },
    #[error("listener.security.protocol.map: {entry:?} is not of the form NAME:PROTOCOL")]
    Map { entry: String },
    #[error("listener.security.protocol.map has no protocol for the listener {name}")]
    NoProtocol { name: String },
    #[error(
        "listener.security.protocol.map: the listener {name} has the protocol {protocol}, but only PLAINTEXT, SSL, \
         SASL_PLAINTEXT and SASL_SSL are supported"
    )]
    Unsupported { name: String, protocol: String },
    #[error("{key}: this process has no listener {name}")]
    NotListening { key: &'static str, name: String },
    #[error("{key}: clients cannot connect to {address}; set the address that clients use")]
    NotRoutable { key: &'static str, address: HostPort },
}

impl Listeners {
    /// Reads the listeners from the configuration, with Kafka's rules.
    pub fn from_settings(settings: &Settings) -> Result<Self, ListenerError> {
        let advertised = parse_all("advertised.listeners", &settings.list("advertised.listeners"))?;
        let listeners = bound(settings, &advertised)?;
        let controllers: Vec<String> = settings
            .list("controller.listener.names")
            .iter()
            .map(|name| name.to_ascii_uppercase())
            .collect();
        let protocols = protocols(settings, &controllers)?;
        check_reachable("advertised.listeners", &advertised, &listeners)?;
        let direct = parse_all(DIRECT_LISTENERS, &settings.list(DIRECT_LISTENERS))?;
        check_reachable(DIRECT_LISTENERS, &direct, &listeners)?;
        let mut all = Listeners::default();
        for (name, mut bind) in listeners {
            let protocol = protocol_of(&name, &protocols)?;
            let own = (!is_wildcard(&bind.host)).then_some(&bind);
            let advertised = address_of(&name, &advertised).or(own.cloned());
            if is_wildcard(&bind.host) {
                // In Java, 0.0.0.0 also includes the IPv6 addresses.
                bind.host.clear();
            }
            let listener = Listener {
                direct: address_of(&name, &direct),
                name,
                protocol,
                bind,
                advertised,
            };
            let of_its_kind = match controllers.contains(&listener.name) {
                true => &mut all.controllers,
                false => &mut all.clients,
            };
            of_its_kind.push(listener);
        }
        Ok(all)
    }
}

impl Listener {
    /// Reads [`SCHEMA_REGISTRY_LISTENER`]. Its name may also be that of a Kafka listener.
    pub fn of_schema_registry(settings: &Settings) -> Result<Option<Self>, ListenerError> {
        let entry = settings.text(SCHEMA_REGISTRY_LISTENER).unwrap_or_default();
        let Some((name, mut bind)) = parse_all(SCHEMA_REGISTRY_LISTENER, &[entry.trim().to_owned()])?.pop()
        else {
            return Ok(None);
        };
        if is_wildcard(&bind.host) {
            bind.host.clear();
        }
        Ok(Some(Listener {
            protocol: protocol_of(&name, &parse_map(settings)?)?,
            name,
            bind,
            advertised: None,
            direct: None,
        }))
    }
}

type NamedValue<T = HostPort> = (String, T);

fn parse_all(key: &'static str, entries: &[String]) -> Result<Vec<NamedValue>, ListenerError> {
    let mut all: Vec<NamedValue> = Vec::new();
    for entry in entries.iter().filter(|entry| !entry.is_empty()) {
        let form = || ListenerError::Form {
            key,
            entry: entry.clone(),
        };
        let (name, address) = entry.split_once("://").ok_or_else(form)?;
        let address = parse_host_port(address).ok_or_else(form)?;
        let name = name.to_ascii_uppercase();
        if name.is_empty() {
            return Err(form());
        }
        if all.iter().any(|(other, _)| *other == name) {
            return Err(ListenerError::SameName { key, name });
        }
        // For port 0, the system chooses a different port each time.
        if key == "listeners"
            && address.port != 0
            && all
                .iter()
                .any(|(_, other)| other.port == address.port && other.host == address.host)
        {
            return Err(ListenerError::SamePort { port: address.port });
        }
        all.push((name, address));
    }
    Ok(all)
}

/// Checks the addresses that clients are given.
fn check_reachable(
    key: &'static str,
    addresses: &[NamedValue],
    listeners: &[NamedValue],
) -> Result<(), ListenerError> {
    for (name, address) in addresses {
        if !listeners.iter().any(|(known, _)| known == name) {
            let name = name.clone();
            return Err(ListenerError::NotListening { key, name });
        }
        if !address.host.is_empty() && is_wildcard(&address.host) {
            let address = address.clone();
            return Err(ListenerError::NotRoutable { key, address });
        }
    }
    Ok(())
}

fn address_of(name: &str, addresses: &[NamedValue]) -> Option<HostPort> {
    let (_, address) = addresses.iter().find(|(of, _)| of == name)?;
    Some(address.or_machine())
}

/// Returns the listeners to bind. If only `advertised.listeners` is set, their ports are bound, like in Confluent's
/// images.
fn bound(settings: &Settings, advertised: &[NamedValue]) -> Result<Vec<NamedValue>, ListenerError> {
    let listeners = parse_all("listeners", &settings.list("listeners"))?;
    let is_bound = |name: &str| listeners.iter().any(|(bound, _)| bound == name);
    if settings.setting("listeners").is_some() || advertised.iter().all(|(name, _)| is_bound(name)) {
        return Ok(listeners);
    }
    let on_all_addresses = advertised
        .iter()
        .map(|(name, address)| format!("{name}://:{}", address.port));
    parse_all("listeners", &on_all_addresses.collect::<Vec<_>>())
}

/// Returns the protocol of each listener. If no map is set, controller listeners use plain text whatever their names
/// are, like in Kafka.
fn protocols(settings: &Settings, controllers: &[String]) -> Result<Vec<NamedValue<String>>, ListenerError> {
    let mut protocols = parse_map(settings)?;
    if settings.setting("listener.security.protocol.map").is_none() {
        let known = |name: &String| protocols.iter().any(|(of, _)| of == name);
        let unknown: Vec<_> = controllers.iter().filter(|name| !known(name)).cloned().collect();
        protocols.extend(unknown.into_iter().map(|name| (name, "PLAINTEXT".to_owned())));
    }
    Ok(protocols)
}

fn parse_map(settings: &Settings) -> Result<Vec<NamedValue<String>>, ListenerError> {
    let text = settings
        .text("listener.security.protocol.map")
        .unwrap_or_default();
    text.split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
        .map(|entry| match entry.split_once(':') {
            Some((name, protocol)) => {
                let upper = |text: &str| text.trim().to_ascii_uppercase();
                Ok((upper(name), upper(protocol)))
            }
            None => Err(ListenerError::Map {
                entry: entry.to_owned(),
            }),
        })
        .collect()
}

fn protocol_of(name: &str, protocols: &[NamedValue<String>]) -> Result<SecurityProtocol, ListenerError> {
    let Some((_, protocol)) = protocols.iter().find(|(of, _)| of == name) else {
        return Err(ListenerError::NoProtocol {
            name: name.to_owned(),
        });
    };
    let mut all = SecurityProtocol::ALL.into_iter();
    all.find(|known| known.name() == protocol)
        .ok_or_else(|| ListenerError::Unsupported {
            name: name.to_owned(),
            protocol: protocol.clone(),
        })
}
