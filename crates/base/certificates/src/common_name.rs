//! Matches a host with the common name of a certificate. Like Java's `HostnameChecker`, only for certificates without
//! DNS names.

use rustls::pki_types::{CertificateDer, DnsName};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

/// Whether the certificate has no DNS names and its last common name matches the host.
pub(crate) fn is_for(certificate: &CertificateDer<'_>, host: &DnsName<'_>) -> bool {
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else {
        return false;
    };
    let has_dns_name = match certificate.subject_alternative_name() {
        Ok(None) => false,
        Ok(Some(names)) => {
            let mut names = names.value.general_names.iter();
            names.any(|name| matches!(name, GeneralName::DNSName(_)))
        }
        Err(_) => true,
    };
    let name = certificate.subject().iter_common_name().last();
    let name = name.and_then(|name| name.as_str().ok());
    !has_dns_name && name.is_some_and(|name| is_match(name, host.as_ref()))
}

/// A `*` matches exactly the first label.
fn is_match(name: &str, host: &str) -> bool {
    let host = host.trim_end_matches('.');
    match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(parent), Some((_, of_host))) => parent.contains('.') && parent.eq_ignore_ascii_case(of_host),
        (Some(_), None) => false,
        (None, _) => name.eq_ignore_ascii_case(host),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_matches_one_label() {
        for (name, host, expected) in [
            ("kafka.example", "Kafka.example", true),
            ("kafka.example", "kafka.example.", true),
            ("*.kafka.example", "b1.kafka.example", true),
            ("*.kafka.example", "kafka.example", false),
            ("*.kafka.example", "a.b1.kafka.example", false),
            ("*.example", "kafka.example", false),
            ("*", "kafka", false),
            ("k*.example.org", "kafka.example.org", false),
        ] {
            assert_eq!(is_match(name, host), expected, "{name} and {host}");
        }
    }
}
