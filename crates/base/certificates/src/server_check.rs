//! Verifies a server's certificate like a Java client.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};

use crate::common_name;
use crate::handshake::{verify_tls12, verify_tls13};
use crate::path::{Certificate, Purpose, may_be_accepted};
use crate::trust::{PeerCertificates, Trust};

#[derive(Debug)]
pub struct ServerCheck {
    trust: Trust,
    checks_host: bool,
}

impl ServerCheck {
    /// `checks_host` is whether the certificate must match the host name (`ssl.endpoint.identification.algorithm`).
    pub fn new(trust: Trust, checks_host: bool) -> Self {
        ServerCheck { trust, checks_host }
    }

    fn check_host(&self, peer: &PeerCertificates<'_>, name: &ServerName<'_>) -> Result<(), Error> {
        let checked = ParsedCertificate::try_from(peer.certificate)
            .and_then(|certificate| verify_server_name(&certificate, name));
        match (checked, name) {
            (Err(_), ServerName::DnsName(host))
                if common_name::is_for(peer.certificate, host) && !self.has_name_constraints(peer) =>
            {
                Ok(())
            }
            (Err(error), _) if may_be_accepted(&error) => Err(CertificateError::NotValidForName.into()),
            (checked, _) => checked,
        }
    }

    /// Name constraints apply to DNS names but not to common names, so they would not protect these.
    fn has_name_constraints(&self, peer: &PeerCertificates<'_>) -> bool {
        let mut anchors = self.trust.authorities.roots.iter();
        let mut intermediates = peer.intermediates.iter();
        let has_some = |der: &CertificateDer<'_>| {
            let parsed = Certificate::parse(der);
            !parsed.is_ok_and(|authority| matches!(authority.parsed.name_constraints(), Ok(None)))
        };
        anchors.any(|anchor| anchor.name_constraints.is_some()) || intermediates.any(has_some)
    }
}

impl ServerCertVerifier for ServerCheck {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let peer = PeerCertificates {
            certificate,
            intermediates,
            now,
        };
        let by_webpki = || {
            let parsed = ParsedCertificate::try_from(certificate)?;
            let (roots, algorithms) = (&self.trust.authorities, self.trust.algorithms().all);
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms)
        };
        self.trust.check(peer, Purpose::Server, by_webpki)?;
        if self.checks_host {
            self.check_host(&peer, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12(message, certificate, signature, &self.trust.algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13(message, certificate, signature, &self.trust.algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms().supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

    use super::*;

    /// Like the certificates of `openssl req -x509`, for `kafka.example` and the years 2020 to 2040.
    fn self_signed() -> CertificateDer<'static> {
        let mut params = CertificateParams::new(vec!["kafka.example".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_before = date_time_ymd(2020, 1, 1);
        params.not_after = date_time_ymd(2040, 1, 1);
        let key = KeyPair::generate().unwrap();
        params.self_signed(&key).unwrap().der().clone()
    }

    fn check(trusted: &CertificateDer<'static>, peer: &CertificateDer<'_>, name: &str, year: u64) -> bool {
        let provider = Arc::new(crate::crypto_provider());
        let check = ServerCheck::new(Trust::new(vec![trusted.clone()], provider).unwrap(), true);
        let name = ServerName::try_from(name).unwrap();
        let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 31_557_600));
        check.verify_server_cert(peer, &[], &name, &[], now).is_ok()
    }

    #[test]
    fn a_server_certificate_in_the_truststore_is_trusted() {
        let (own, other) = (self_signed(), self_signed());
        assert!(check(&own, &own, "kafka.example", 2030));
        assert!(!check(&own, &own, "elsewhere.example", 2030));
        assert!(!check(&own, &own, "kafka.example", 2050));
        assert!(!check(&other, &own, "kafka.example", 2030));
    }
}
