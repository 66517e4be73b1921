//! Checks that Strom accepts the same certificates as the `X509TrustManager` of Java 17.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use strom_certificates::{ClientAuth, ClientCheck, Refusal, ServerCheck, Trust};

/// Certificates that openssl created, with their names. `v1` is an X.509 version 1 certificate. `ca` signed the
/// authority `inter`, which signed `v1-inter`.
const CERTIFICATES: &str = include_str!("paths.pem");

fn certificates() -> BTreeMap<&'static str, CertificateDer<'static>> {
    let blocks = CERTIFICATES.split_inclusive("-----END CERTIFICATE-----\n");
    let named = blocks.map(|block| {
        let (name, pem) = block.split_once('\n').unwrap();
        (name, CertificateDer::from_pem_slice(pem.as_bytes()).unwrap())
    });
    named.collect()
}

struct Verifier {
    certificates: BTreeMap<&'static str, CertificateDer<'static>>,
    now: UnixTime,
}

impl Verifier {
    fn new(year: u64) -> Self {
        Verifier {
            certificates: certificates(),
            now: UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 31_557_600)),
        }
    }

    /// `path` contains the names of the certificate and its authorities.
    fn as_client(&self, path: &str, trusted: &str) -> Result<(), String> {
        let check = ClientCheck::new(self.trust(trusted), ClientAuth::Required).unwrap();
        let path = self.named(path);
        let (own, above) = path.split_first().unwrap();
        let result = check.verify_client_cert(own, above, self.now);
        result.map(drop).map_err(|error| text(&error))
    }

    fn as_server(&self, path: &str, trusted: &str, host: Option<&'static str>) -> Result<(), String> {
        let check = ServerCheck::new(self.trust(trusted), host.is_some());
        let path = self.named(path);
        let (own, above) = path.split_first().unwrap();
        let name = ServerName::try_from(host.unwrap_or("unchecked")).unwrap();
        let result = check.verify_server_cert(own, above, &name, &[], self.now);
        result.map(drop).map_err(|error| text(&error))
    }

    fn named(&self, names: &str) -> Vec<CertificateDer<'static>> {
        names
            .split(',')
            .map(|name| self.certificates[name].clone())
            .collect()
    }

    fn trust(&self, names: &str) -> Trust {
        Trust::new(self.named(names), Arc::new(strom_certificates::crypto_provider())).unwrap()
    }
}

fn text(error: &rustls::Error) -> String {
    Refusal::of(error).map_or_else(|| error.to_string(), ToString::to_string)
}

#[test]
fn the_same_certificates_are_accepted_as_by_java() {
    let verifier = Verifier::new(2030);
    for (path, trusted, as_client, as_server) in [
        ("leaf-ca", "ca", true, true),
        ("v1", "ca", true, true),
        ("v1", "v1", true, true),
        ("v1-inter,inter", "ca", true, true),
        ("v1-inter,inter", "inter", true, true),
        ("v1-inter0,inter0", "ca", true, true),
        ("leaf-v1ca", "v1ca", true, true),
        // The certificate of an authority, used by a client or server.
        ("ca", "ca", true, true),
        ("inter", "ca", true, true),
        // A certificate in the truststore is accepted, whatever its purpose.
        ("noca", "noca", true, true),
        ("kudig", "kudig", true, true),
        ("ku", "ku", true, true),
        ("leaf-ca", "leaf-ca", true, true),
        ("pol", "ca", true, true),
        ("eku", "ca", false, true),
        // Trusted certificates that are not an authority's cannot sign others.
        ("leaf-noca", "noca", false, false),
        ("leaf-nobc3", "nobc3", false, false),
        ("leaf-kudig", "kudig", false, false),
        ("v1", "noca", false, false),
        ("v1-inter", "ca", false, false),
        ("v1-interku,interku", "ca", false, false),
        ("v1-interv1,interv1", "ca", false, false),
        ("v1-internc,internc", "ca", false, false),
        ("v1-subinter,subinter,inter0", "ca", false, false),
        ("unk", "ca", false, false),
    ] {
        let client = verifier.as_client(path, trusted);
        assert_eq!(
            client.is_ok(),
            as_client,
            "{path} as a client, trusting {trusted}: {client:?}"
        );
        let server = verifier.as_server(path, trusted, None);
        assert_eq!(
            server.is_ok(),
            as_server,
            "{path} as a server, trusting {trusted}: {server:?}"
        );
    }
}

#[test]
fn certificates_are_refused_outside_their_validity() {
    for year in [2020, 2060] {
        let verifier = Verifier::new(year);
        for (path, trusted) in [
            ("leaf-ca", "ca"),
            ("v1", "ca"),
            ("v1", "v1"),
            ("inter", "ca"),
            ("ca", "ca"),
            ("pol", "ca"),
        ] {
            assert!(verifier.as_client(path, trusted).is_err(), "{path} in {year}");
            assert!(
                verifier.as_server(path, trusted, None).is_err(),
                "{path} in {year}"
            );
        }
    }
}

#[test]
fn a_changed_certificate_is_refused() {
    let mut verifier = Verifier::new(2030);
    for name in ["v1", "inter", "pol"] {
        let mut bytes = verifier.certificates[name].to_vec();
        // The first letter after CN= in the subject, so that the certificate has another valid name.
        let subject = bytes
            .windows(name.len())
            .rposition(|window| window == name.as_bytes())
            .unwrap();
        bytes[subject] = b'x';
        verifier.certificates.insert("changed", bytes.into());
        let refused = verifier.as_client("changed", "ca").unwrap_err();
        assert!(refused.contains("BadSignature"), "{name}: {refused}");
    }
}

#[test]
fn the_common_name_is_used_without_dns_names() {
    let verifier = Verifier::new(2030);
    assert_eq!(verifier.as_server("v1", "ca", Some("v1")), Ok(()));
    assert_eq!(verifier.as_server("leaf-ca", "ca", Some("leaf-ca")), Ok(()));
    for path in ["v1", "leaf-ca"] {
        let refused = verifier.as_server(path, "ca", Some("elsewhere")).unwrap_err();
        assert!(refused.contains("alid"), "{refused}");
    }
}

#[test]
fn errors_suggest_a_solution() {
    let verifier = Verifier::new(2030);
    for (path, trusted, hint) in [
        ("leaf-noca", "noca", "CA:TRUE"),
        ("v1-internc,internc", "ca", "-extfile"),
        ("unk", "ca", "1.2.3.4"),
    ] {
        let refused = verifier.as_client(path, trusted).unwrap_err();
        assert!(refused.contains(hint), "{path}: {refused}");
    }
}
