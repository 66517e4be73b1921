//! Recognizes variables that Kubernetes and Docker set for other services. For a service named `strom` or `kafka`, they
//! look like configuration keys.

/// The URL schemes in such variables.
const SCHEMES: [&str; 3] = ["tcp://", "udp://", "sctp://"];
const PROTOCOLS: [&str; 3] = ["TCP", "UDP", "SCTP"];

/// Whether a variable describes a service, such as `KAFKA_SERVICE_HOST`, `STROM_PORT_9092_TCP_ADDR` or
/// `KAFKA_PORT=tcp://…`.
pub(super) fn is_service_variable(name: &str, value: &str) -> bool {
    let of_service =
        name.ends_with("_SERVICE_HOST") || name.ends_with("_SERVICE_PORT") || name.contains("_SERVICE_PORT_");
    let is_url = SCHEMES.iter().any(|scheme| value.starts_with(scheme));
    // Docker's option `--link`, and compose files of version 1.
    let of_link = name.contains("_ENV_") || (name.ends_with("_NAME") && value.starts_with('/'));
    of_service || of_link || (name.ends_with("_PORT") && is_url) || names_a_port(name)
}

/// Whether the name contains `_PORT_9092_TCP`, with any port and protocol.
fn names_a_port(name: &str) -> bool {
    name.match_indices("_PORT_").any(|(at, found)| {
        let rest = name.get(at + found.len()..).unwrap_or_default();
        let Some((number, rest)) = rest.split_once('_') else {
            return false;
        };
        let protocol = rest.split('_').next().unwrap_or_default();
        number.parse::<u16>().is_ok() && PROTOCOLS.contains(&protocol)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_of_services_are_not_configuration_keys() {
        for (name, value) in [
            ("STROM_SERVICE_HOST", "10.96.0.12"),
            ("STROM_SERVICE_PORT", "9092"),
            ("STROM_SERVICE_PORT_CLIENTS", "9092"),
            ("KAFKA_PORT", "tcp://10.96.0.12:9092"),
            ("STROM_GATEWAY_PORT_9092_TCP", "tcp://10.96.0.12:9092"),
            ("STROM_PORT_9092_TCP_ADDR", "10.96.0.12"),
            ("STROM_PORT_9092_UDP_PROTO", "udp"),
            ("STROM_NAME", "/web/strom"),
            ("STROM_ENV_PATH", "/bin"),
        ] {
            assert!(is_service_variable(name, value), "{name}");
        }
        for (name, value) in [
            ("KAFKA_PORT", "9092"),
            ("KAFKA_LISTENERS", "PLAINTEXT://:9092"),
            ("STROM_KAFKA_BROKER_PORTS", "9100"),
            ("KAFKA_HOST_NAME", "kafka"),
        ] {
            assert!(!is_service_variable(name, value), "{name}");
        }
    }
}
