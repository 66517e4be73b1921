//! The message that a node prints when it is ready.

use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;

/// The address of a listener for clients, and its advertised host if it has one.
pub(crate) type Address = (SocketAddr, Option<String>);

/// The addresses of the node, its data directory, and commands to try.
pub(crate) struct StartupMessage<'a> {
    pub(crate) kafka: &'a [Address],
    pub(crate) schema_registry: Option<&'a str>,
    pub(crate) admin: SocketAddr,
    pub(crate) console: Option<SocketAddr>,
    /// If the console was requested but does not run, the message gives the reason.
    pub(crate) is_console_wanted: bool,
    /// Clients need TLS or a login.
    pub(crate) needs_credentials: bool,
    pub(crate) data: &'a Path,
}

impl StartupMessage<'_> {
    pub(crate) fn print(&self, mut out: impl Write) -> std::io::Result<()> {
        let data = std::path::absolute(self.data).unwrap_or_else(|_| self.data.to_owned());
        let listed: Vec<String> = self
            .kafka
            .iter()
            .map(|(address, _)| address.to_string())
            .collect();
        // The path that started this process, since the binary may not be on the PATH.
        let strom = std::env::args().next().unwrap_or_else(|| "strom".to_owned());
        let mut client = local_address(self.kafka)
            .map_or_else(String::new, |address| format!(" --bootstrap-server {address}"));
        writeln!(out, "strom is ready")?;
        writeln!(out, "  kafka   {}", listed.join(", "))?;
        if let Some(url) = self.schema_registry {
            writeln!(out, "  schemas {url}")?;
        }
        writeln!(
            out,
            "  admin   http://{}/metrics  (also /readyz, /status)",
            self.admin
        )?;
        match self.console {
            Some(console) => writeln!(out, "  console http://{console}")?,
            None if self.is_console_wanted && self.needs_credentials => writeln!(
                out,
                "  console none: clients need TLS or a login; start it with {strom} console{client} --command-config FILE"
            )?,
            None => {}
        }
        writeln!(out, "  data    {}", data.display())?;
        if self.needs_credentials {
            client.push_str(" --command-config FILE");
            writeln!(
                out,
                "try these commands, with a FILE of client properties that contains the login (docs/deploying/security.md)"
            )?;
        } else {
            writeln!(out, "try these commands")?;
        }
        writeln!(out, "  {strom} topic create hello --partitions 3{client}")?;
        writeln!(out, "  echo 'hi' | {strom} produce hello{client}")?;
        writeln!(out, "  {strom} consume hello --from-beginning{client}")?;
        out.flush()
    }
}

/// Programs that start Kafka, such as Testcontainers, wait until its log contains one of these texts.
pub(crate) fn log_ready(node_id: Option<i32>) {
    let id = node_id.unwrap_or_default();
    let as_in_kafka = format!(
        "Transitioning from RECOVERY to RUNNING, [KafkaServer id={id}] started, Kafka Server started"
    );
    tracing::info!(as_in_kafka, "node is ready");
}

/// The address for a client on this machine. Prefers a listener that advertises the local host or no host.
pub(crate) fn local_address(kafka: &[Address]) -> Option<SocketAddr> {
    let is_local = |(_, host): &&Address| {
        host.as_ref()
            .is_none_or(|host| host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()))
    };
    let mut address = kafka.iter().find(is_local).or(kafka.first())?.0;
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    Some(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_local_client_gets_an_address_that_works_locally() {
        let address =
            |port, host: Option<&str>| (SocketAddr::from(([0, 0, 0, 0], port)), host.map(str::to_owned));
        let local = |kafka: &[Address]| local_address(kafka).map(|address| address.to_string());
        let compose = [address(29092, Some("kafka")), address(9092, Some("localhost"))];
        assert_eq!(local(&compose).as_deref(), Some("127.0.0.1:9092"));
        assert_eq!(local(&compose[..1]).as_deref(), Some("127.0.0.1:29092"));
        assert_eq!(local(&[address(9092, None)]).as_deref(), Some("127.0.0.1:9092"));
    }
}
