//! Verifies clients' certificates like a Java server.

use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::handshake::{Signature, verify_tls12, verify_tls13};
use crate::path::Purpose;
use crate::trust::{PeerCertificates, Trust};

/// Whether clients need a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientAuth {
    Requested,
    Required,
}

#[derive(Debug)]
pub struct ClientCheck {
    trust: Trust,
    auth: ClientAuth,
    /// The subjects of all trusted certificates. Clients use them to choose their certificate.
    hints: Vec<DistinguishedName>,
    /// `None` if no authority is trusted.
    webpki: Option<Arc<dyn ClientCertVerifier>>,
}

impl ClientCheck {
    pub fn new(trust: Trust, auth: ClientAuth) -> Result<Self, String> {
        let build = || {
            let (authorities, provider) = (trust.authorities.clone(), trust.provider.clone());
            WebPkiClientVerifier::builder_with_provider(authorities, provider).build()
        };
        let webpki = (!trust.authorities.is_empty()).then(build).transpose();
        Ok(ClientCheck {
            webpki: webpki.map_err(|error| error.to_string())?,
            hints: trust.subjects.subjects(),
            trust,
            auth,
        })
    }
}

impl ClientCertVerifier for ClientCheck {
    fn client_auth_mandatory(&self) -> bool {
        self.auth == ClientAuth::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let peer = PeerCertificates {
            certificate,
            intermediates,
            now,
        };
        let by_webpki = || match &self.webpki {
            Some(webpki) => webpki
                .verify_client_cert(certificate, intermediates, now)
                .map(drop),
            None => Err(CertificateError::UnknownIssuer.into()),
        };
        self.trust.check(peer, Purpose::Client, by_webpki)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Signature {
        verify_tls12(message, certificate, signature, &self.trust.algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Signature {
        verify_tls13(message, certificate, signature, &self.trust.algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms().supported_schemes()
    }
}
