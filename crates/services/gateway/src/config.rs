//! The configuration of a gateway.

use std::net::IpAddr;
use std::time::Duration;

use strom_config::{BrokerLayers, Effective};
use strom_metadata::{ConfigResource, Image};
use strom_security::InvalidPrincipal;
use strom_security::authorizer::{Authorizer, parse_super_users};
use strom_settings::Settings;

const MIB: usize = 1024 * 1024;
/// Clients' requests and replies may use the process's memory divided by this number.
const MEMORY_SHARE: u64 = 4;
const MEMORY_MIN: usize = 32 * MIB;
const MEMORY_MAX: usize = 2048 * MIB;
/// Besides, fetch sessions may use that memory divided by this number.
const FETCH_SESSION_SHARE: usize = 4;
/// Without `max.connections`, each connection needs this much of the process's memory. An idle one uses a tenth of it.
const MEMORY_PER_CONNECTION: u64 = 64 * 1024;
const DEFAULT_CONNECTIONS_MIN: usize = 10_000;
/// A reply may briefly be in memory twice, as received and as sent.
const FETCH_BYTES_MAX: usize = 24 * MIB;
const PARTIAL_FRAME_GRACE: Duration = Duration::from_secs(10);
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
const LOAD_BALANCER_DELAY: Duration = Duration::from_secs(30);

/// Sizes are bytes. See docs/reference/configuration.md for the keys.
#[derive(Clone, Debug)]
pub struct GatewayConfig {
    /// The static layer of the configuration, for DescribeConfigs.
    pub settings: Settings,
    pub rack: Option<String>,
    /// `socket.request.max.bytes`.
    pub frame_bytes_max: usize,
    /// `fetch.max.bytes`, limited by the gateway's own maximum. A fetch reply is only larger if its first batch is.
    pub fetch_bytes_max: u32,
    pub fetch_wait_ms_max: u32,
    /// `max.incremental.fetch.session.cache.slots`.
    pub fetch_sessions_per_broker: usize,
    /// The memory for all fetch sessions.
    pub fetch_session_bytes: usize,
    /// `connections.max.idle.ms`.
    pub idle_max: Duration,
    /// After this time, an incomplete request must arrive at 1 KiB per second, or its connection is closed.
    pub partial_frame_grace: Duration,
    /// The client must read a reply within this time.
    pub send_timeout: Duration,
    /// The memory for requests and replies of all clients together.
    pub memory_bytes: usize,
    /// The limit of connections if `max.connections` is not set.
    pub default_connections_max: usize,
    /// `auto.create.topics.enable`.
    pub auto_create_topics: bool,
    /// `strom.legacy.requests.enable`.
    pub legacy_requests: bool,
    /// `telemetry.max.bytes`.
    pub telemetry_bytes_max: usize,
    /// Whether `replica.selector.class` is Kafka's `RackAwareReplicaSelector`.
    pub rack_aware_reads: bool,
    /// `strom.fetch.from.own.rack`. Topics can override it.
    pub reads_from_own_rack: bool,
    /// The longest time between a gateway's start or stop in the metadata and the same change in the load balancer.
    pub load_balancer_delay: Duration,
    /// `strom.fetch.zero.copy`.
    pub zero_copy: bool,
}

/// The limits of one connection.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionLimits {
    /// `socket.request.max.bytes`.
    pub frame_bytes_max: usize,
    pub in_flight_max: usize,
    pub in_flight_bytes_max: usize,
    /// `connections.max.idle.ms`.
    pub idle_max: Duration,
    /// After this time, an incomplete frame must have grown by 1 KiB per second on average.
    pub partial_frame_grace: Duration,
    /// The client must read a reply within this time.
    pub send_timeout: Duration,
}

/// The limits for open and new connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ConnectionsMax {
    pub(crate) total: usize,
    /// `max.connections` is not set, so `total` follows from the memory.
    pub(crate) is_default: bool,
    /// On the same listener.
    pub(crate) of_listener: usize,
    /// From the same address.
    pub(crate) per_ip: usize,
    /// New connections to the listener per second.
    pub(crate) per_second: u32,
}

impl GatewayConfig {
    pub fn from_settings(settings: &Settings) -> Self {
        let frame_bytes_max = settings.size("socket.request.max.bytes");
        GatewayConfig {
            settings: settings.clone(),
            rack: settings.text("broker.rack"),
            frame_bytes_max,
            fetch_bytes_max: u32::try_from(settings.size("fetch.max.bytes").min(FETCH_BYTES_MAX))
                .unwrap_or(u32::MAX),
            fetch_wait_ms_max: 5 * 60 * 1000,
            fetch_sessions_per_broker: settings.size("max.incremental.fetch.session.cache.slots"),
            fetch_session_bytes: share_of(strom_settings::memory_limit()) / FETCH_SESSION_SHARE,
            idle_max: settings
                .millis("connections.max.idle.ms")
                .unwrap_or(Duration::MAX / 4),
            partial_frame_grace: PARTIAL_FRAME_GRACE,
            send_timeout: SEND_TIMEOUT,
            memory_bytes: share_of(strom_settings::memory_limit()),
            default_connections_max: connections_for(strom_settings::memory_limit()),
            auto_create_topics: settings.bool("auto.create.topics.enable"),
            legacy_requests: settings.bool("strom.legacy.requests.enable"),
            telemetry_bytes_max: settings.size("telemetry.max.bytes"),
            reads_from_own_rack: settings.bool("strom.fetch.from.own.rack"),
            load_balancer_delay: LOAD_BALANCER_DELAY,
            zero_copy: settings.bool("strom.fetch.zero.copy"),
            rack_aware_reads: settings
                .text("replica.selector.class")
                .is_some_and(|class| class.ends_with("RackAwareReplicaSelector")),
        }
    }

    /// Returns `max.connections` and related limits for a new connection. They may change at run time.
    pub(crate) fn connections_max(&self, image: &Image, listener: &str, ip: IpAddr) -> ConnectionsMax {
        let dynamic = image.config_map(&ConfigResource::BrokerDefault);
        let own = |key: &str| format!("listener.name.{}.{key}", listener.to_ascii_lowercase());
        let [of_listener, per_second] = ["max.connections", "max.connection.creation.rate"].map(own);
        let effective = Effective::broker(BrokerLayers {
            dynamic_default: &dynamic,
            ..BrokerLayers::of_static(self.settings.static_layer())
        });
        let limit = |name: &str| usize::try_from(effective.int(name)).unwrap_or(0);
        let configured = Some(limit("max.connections")).filter(|max| i32::try_from(*max) != Ok(i32::MAX));
        let overrides = effective.text("max.connections.per.ip.overrides");
        let of_ip = overrides.as_deref().and_then(|overrides| limit_of(overrides, ip));
        ConnectionsMax {
            total: configured.unwrap_or(self.default_connections_max),
            is_default: configured.is_none(),
            of_listener: limit(&of_listener),
            per_ip: of_ip.unwrap_or_else(|| limit("max.connections.per.ip")),
            per_second: u32::try_from(effective.int(&per_second)).unwrap_or(u32::MAX),
        }
    }

    /// Returns the authorizer if one is configured. All of Kafka's authorizer classes behave the same, and others are
    /// refused at the start.
    pub(crate) fn authorizer(&self) -> Result<Option<Authorizer>, InvalidPrincipal> {
        let class = self.settings.text("authorizer.class.name").unwrap_or_default();
        if class.is_empty() {
            return Ok(None);
        }
        let super_users = self.settings.text("super.users").unwrap_or_default();
        Ok(Some(Authorizer {
            super_users: parse_super_users(&super_users)?,
            allow_if_no_acl: self.settings.bool("allow.everyone.if.no.acl.found"),
        }))
    }

    pub(crate) fn connection_limits(&self) -> ConnectionLimits {
        ConnectionLimits {
            frame_bytes_max: self.frame_bytes_max,
            in_flight_max: 64,
            in_flight_bytes_max: 128 * MIB,
            idle_max: self.idle_max.min(Duration::from_secs(365 * 24 * 3600)),
            partial_frame_grace: self.partial_frame_grace,
            send_timeout: self.send_timeout,
        }
    }
}

/// Returns the limit of an address in a list such as `10.0.0.1:100,::1:5`.
fn limit_of(overrides: &str, ip: IpAddr) -> Option<usize> {
    let limits = overrides.split(',').filter_map(|one| one.trim().rsplit_once(':'));
    let mut own = limits.filter(|(address, _)| {
        let address = address.trim().trim_matches(['[', ']']);
        address
            .parse()
            .is_ok_and(|address: IpAddr| address.to_canonical() == ip)
    });
    own.next()?.1.trim().parse().ok()
}

/// Returns the gateway's share of the memory limit of the container or machine.
fn share_of(limit_bytes: u64) -> usize {
    let share = usize::try_from(limit_bytes / MEMORY_SHARE).unwrap_or(usize::MAX);
    share.clamp(MEMORY_MIN, MEMORY_MAX)
}

fn connections_for(limit_bytes: u64) -> usize {
    let connections = usize::try_from(limit_bytes / MEMORY_PER_CONNECTION).unwrap_or(usize::MAX);
    connections.max(DEFAULT_CONNECTIONS_MIN)
}

#[cfg(test)]
mod tests {
    use strom_settings::{Sources, load};

    use super::*;

    #[test]
    fn listeners_and_addresses_have_limits_of_their_own() {
        let flags = [
            ("max.connections", "100"),
            ("max.connections.per.ip", "10"),
            ("max.connections.per.ip.overrides", "10.0.0.1:20, ::1:0,host:7"),
            ("listener.name.inside.max.connections", "50"),
            ("listener.name.inside.max.connection.creation.rate", "5"),
        ];
        let flags = flags.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let settings = load(&Sources {
            flags: flags.into(),
            ..Sources::default()
        });
        let config = GatewayConfig::from_settings(&settings.unwrap());
        let max = |listener, ip: &str| config.connections_max(&Image::empty(), listener, ip.parse().unwrap());
        let inside = max("INSIDE", "10.0.0.1");
        assert_eq!(
            (inside.total, inside.of_listener, inside.per_ip, inside.per_second),
            (100, 50, 20, 5)
        );
        let outside = max("OUTSIDE", "10.0.0.2");
        assert_eq!(
            (outside.of_listener, outside.per_ip, outside.per_second),
            (100, 10, 2_147_483_647)
        );
        assert_eq!(max("OUTSIDE", "::1").per_ip, 0);
    }

    #[test]
    fn the_memory_limits_connections_only_if_nothing_is_set() {
        let max = |flags: &[(&str, &str)]| {
            let settings = load(&Sources {
                flags: flags
                    .iter()
                    .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                    .collect(),
                ..Sources::default()
            });
            let mut config = GatewayConfig::from_settings(&settings.unwrap());
            config.default_connections_max = 11_000;
            let max = config.connections_max(&Image::empty(), "INSIDE", [10, 0, 0, 1].into());
            assert!(max.of_listener.min(max.per_ip) >= max.total);
            (max.total, max.is_default)
        };
        assert_eq!(max(&[]), (11_000, true));
        assert_eq!(max(&[("max.connections", "50000")]), (50_000, false));
        assert_eq!([128 << 20, 4 << 30].map(connections_for), [10_000, 65_536]);
    }

    #[test]
    fn a_quarter_of_the_memory_is_for_clients() {
        let mib = |limit: u64| share_of(limit << 20) / MIB;
        assert_eq!([64, 512, 4096, 1 << 20].map(mib), [32, 128, 1024, 2048]);
    }
}
