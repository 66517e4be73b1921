//! Notices clients whose own certificate can sign others. Before a client logs in, its certificate looks like that of an
//! authority.

use std::collections::BTreeSet;

use rustls::pki_types::CertificateDer;
use strom_certificates::Trust;
use strom_locks::Mutex;
use strom_proto::v1::node_problem::Kind;

use super::sources::TRUSTSTORE;
use crate::unsafe_settings::{EXAMPLES_MAX, UnsafeSetting, examples};

/// Belongs to one content of the truststore.
pub(super) struct SigningClients {
    trust: Trust,
    subjects: Mutex<BTreeSet<String>>,
}

impl SigningClients {
    pub(super) fn new(trust: Trust) -> Self {
        SigningClients {
            trust,
            subjects: Mutex::default(),
        }
    }

    /// Call it after the handshake, which proves that the client has the key.
    pub(super) fn record_login(&self, certificate: &CertificateDer<'_>, subject: &str) {
        if self.trust.can_sign(certificate) {
            let mut subjects = self.subjects.lock();
            if subjects.len() < EXAMPLES_MAX {
                subjects.insert(subject.to_owned());
            }
        }
    }

    pub(super) fn unsafe_setting(&self, listener: &str) -> Option<UnsafeSetting> {
        let subjects = examples(self.subjects.lock().iter().map(String::as_str))?;
        Some(UnsafeSetting {
            kind: Kind::SigningClient,
            key: TRUSTSTORE.to_owned(),
            problem: format!(
                "clients of the listener {listener} have logged in with certificates that can sign any name, such as {subjects}"
            ),
            remedy: "replace them with X.509 version 3 certificates that have CA:FALSE".to_owned(),
        })
    }
}
