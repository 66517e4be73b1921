//! Configures TLS between the services, and rejects plain text unless it is configured explicitly.

use strom_transport::{Endpoint, InternalTls};
use strom_types::Identity;

use super::controllers::Voter;
use super::{ConfigError, NodeConfig};

impl NodeConfig {
    pub(super) fn secure(&mut self, voters: &[Voter]) -> Result<(), ConfigError> {
        self.tls = InternalTls::from_settings(&self.settings, self.identities())?;
        self.check_plaintext(voters)
    }

    /// The identities of this process for other services.
    fn identities(&self) -> Vec<Identity> {
        let controller = self.controller.as_ref().map(|_| Identity::Controller);
        let broker = self
            .broker
            .as_ref()
            .map(|broker| Identity::Broker(broker.broker_id));
        let gateway = self.gateway.as_ref().map(|_| Identity::Gateway);
        [controller, broker, gateway].into_iter().flatten().collect()
    }

    /// Rejects plain text to other machines unless it is configured explicitly.
    fn check_plaintext(&self, voters: &[Voter]) -> Result<(), ConfigError> {
        let is_explicit = self.settings.text("strom.grpc.security.protocol").is_some();
        if is_explicit || self.tls.is_some() {
            return Ok(());
        }
        let controllers = voters.iter().filter_map(|voter| voter.endpoint.parse().ok());
        let mut all = self.grpc.iter().cloned().chain(controllers);
        match all.find(|endpoint: &Endpoint| !endpoint.is_local()) {
            Some(endpoint) => Err(ConfigError::Plaintext(endpoint.to_string())),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_transport::TlsError;

    use super::super::tests::config;
    use super::*;

    const GATEWAY: &str = "process.roles=gateway strom.controller.bootstrap";

    #[test]
    fn plain_text_to_other_machines_must_be_configured() {
        let controller = "node.id=1 process.roles=controller strom.controller.bootstrap=1@127.0.0.1:9190";
        let broker = "node.id=1 process.roles=broker strom.controller.bootstrap";
        for here in [
            format!("{controller} strom.grpc.listener=127.0.0.1:9190"),
            format!("{broker}=unix:///run/strom.sock strom.grpc.listener=localhost:9190"),
            format!("{GATEWAY}=1@[::1]:9190"),
        ] {
            config(&here).unwrap();
        }
        for away in [
            format!("{controller} strom.grpc.listener=0.0.0.0:9190"),
            format!("{broker}=127.0.0.1:9190 strom.grpc.listener=10.0.0.1:9190"),
            format!("{GATEWAY}=1@127.0.0.1:9190,2@controller-2:9190"),
        ] {
            let refused = config(&away).unwrap_err();
            assert!(matches!(refused, ConfigError::Plaintext(_)), "{away}: {refused}");
            config(&format!("{away} strom.grpc.security.protocol=PLAINTEXT")).unwrap();
        }
    }

    #[test]
    fn incomplete_tls_settings_are_rejected() {
        let with = |set: &str| {
            let set: Vec<String> = set.split(' ').map(|key| format!("strom.grpc.{key}")).collect();
            match config(&format!("{GATEWAY}=1@127.0.0.1:9190 {}", set.join(" "))) {
                Err(ConfigError::Tls(error)) => error,
                other => panic!("{other:?}"),
            }
        };
        let missing = with("security.protocol=SSL");
        assert!(
            matches!(missing, TlsError::Missing("strom.grpc.tls.certificate.file")),
            "{missing}"
        );
        let missing = with("tls.certificate.file=/x");
        assert!(
            matches!(missing, TlsError::Missing("strom.grpc.tls.key.file")),
            "{missing}"
        );
        let both = with("security.protocol=PLAINTEXT tls.ca.file=/x");
        assert!(
            matches!(both, TlsError::Contradiction("strom.grpc.tls.ca.file")),
            "{both}"
        );
        let unreadable = with("tls.certificate.file=/no/x tls.key.file=/no/x tls.ca.file=/no/x");
        assert!(matches!(unreadable, TlsError::File { .. }), "{unreadable}");
    }
}
