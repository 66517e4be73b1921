//! TLS handshakes with and without client certificates, stores written by Java, and renewal.

use std::fs::write;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, date_time_ymd,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use strom_settings::{SecurityProtocol, Sources, load};
use tokio::net::TcpListener;
use tokio_rustls::TlsConnector;

use super::*;

const HOST: &str = "server.test";
/// Created by `keytool` and `openssl`: the self-signed certificate of `server.test`, and one of X.509 version 1.
const STORES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../base/certificates/tests/stores"
);

struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: CertificateDer<'static>,
    pem: String,
}

struct TestCertificate {
    /// The chain, starting with the own certificate.
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    certificate_pem: String,
    key_pem: String,
}

fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

impl Authority {
    fn new() -> Self {
        let mut params = named("authority.test");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap();
        Authority {
            certificate: certificate.der().clone(),
            pem: certificate.pem(),
            issuer: Issuer::new(params, key),
        }
    }

    /// A client that logs in with this authority's own certificate.
    fn as_client(&self) -> TestCertificate {
        TestCertificate {
            chain: vec![self.certificate.clone()],
            key: PrivatePkcs8KeyDer::from(self.issuer.key().serialize_der()).into(),
            certificate_pem: self.pem.clone(),
            key_pem: String::new(),
        }
    }

    /// Issues a certificate that this one has signed.
    fn subordinate(&self) -> Self {
        let mut params = named("subordinate.test");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        Authority {
            certificate: certificate.der().clone(),
            pem: certificate.pem(),
            issuer: Issuer::new(params, key),
        }
    }

    fn issue(&self, name: &str) -> TestCertificate {
        self.issue_by(&named(name))
    }

    fn issue_by(&self, params: &CertificateParams) -> TestCertificate {
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        TestCertificate {
            chain: vec![certificate.der().clone()],
            key: PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
            certificate_pem: certificate.pem(),
            key_pem: key.serialize_pem(),
        }
    }
}

fn listener(settings: &[(&str, &str)]) -> Result<ListenerTls, TlsError> {
    let flags = settings
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let settings = load(&Sources {
        flags: flags.collect(),
        ..Sources::default()
    });
    let settings = settings.unwrap();
    ListenerTls::from_settings(&ListenerSettings::new(
        &settings,
        "CLIENTS",
        SecurityProtocol::Ssl,
    ))
}

/// Runs a handshake. Returns what the listener learns about the client, and the listener's certificate.
async fn meet(
    tls: &ListenerTls,
    trusted: &CertificateDer<'static>,
    client: Option<&TestCertificate>,
) -> (io::Result<TlsPeer>, Option<CertificateDer<'static>>) {
    meet_by(rustls::DEFAULT_VERSIONS, tls, trusted, client).await
}

async fn meet_by(
    versions: &[&'static SupportedProtocolVersion],
    tls: &ListenerTls,
    trusted: &CertificateDer<'static>,
    client: Option<&TestCertificate>,
) -> (io::Result<TlsPeer>, Option<CertificateDer<'static>>) {
    let mut authorities = RootCertStore::empty();
    authorities.add(trusted.clone()).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(strom_certificates::crypto_provider()))
        .with_protocol_versions(versions)
        .unwrap()
        .with_root_certificates(authorities);
    let config = match client {
        None => config.with_no_client_auth(),
        Some(client) => {
            let own = strom_certificates::KeyChain {
                key: client.key.clone_key(),
                certificates: client.chain.clone(),
            };
            let provider = strom_certificates::crypto_provider();
            config.with_client_cert_resolver(strom_certificates::identity(own, &provider).unwrap())
        }
    };
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    let shown = async {
        let stream = TcpStream::connect(address).await.unwrap();
        let name = ServerName::try_from(HOST).unwrap();
        let stream = TlsConnector::from(Arc::new(config))
            .connect(name, stream)
            .await
            .ok()?;
        let (_, connection) = stream.get_ref();
        connection.peer_certificates()?.first().cloned()
    };
    let tls_peer = async {
        let (stream, _) = socket.accept().await.unwrap();
        tls.accept(stream, &HandshakePermits::default())
            .await
            .map(|(_, tls_peer)| tls_peer)
    };
    let (shown, tls_peer) = tokio::join!(shown, tls_peer);
    (tls_peer, shown)
}

#[tokio::test]
async fn client_certificates_are_requested_as_configured() {
    let authority = Authority::new();
    let own = authority.issue(HOST);
    let known = authority.issue("alice.test");
    let unknown = Authority::new().issue("alice.test");
    let subject = || Some("CN=alice.test".to_owned());
    for (client_auth, without, with_known, with_unknown) in [
        ("none", Some(None), Some(None), Some(None)),
        ("requested", Some(None), Some(subject()), None),
        ("required", None, Some(subject()), None),
    ] {
        let tls = listener(&[
            ("ssl.client.auth", client_auth),
            ("ssl.keystore.key", &own.key_pem.replace('\n', " ")),
            ("ssl.keystore.certificate.chain", &own.certificate_pem),
            ("ssl.truststore.certificates", &authority.pem),
        ]);
        let tls = tls.unwrap();
        for (client, expected) in [
            (None, without),
            (Some(&known), with_known),
            (Some(&unknown), with_unknown),
        ] {
            let (tls_peer, _) = meet(&tls, &authority.certificate, client).await;
            let tls_peer = tls_peer.ok();
            let host = tls_peer.as_ref().map(|tls_peer| tls_peer.server_name.as_deref());
            assert_eq!(host, expected.is_some().then_some(Some(HOST)), "{client_auth}");
            assert_eq!(
                tls_peer.map(|tls_peer| tls_peer.subject),
                expected,
                "{client_auth}"
            );
        }
    }
}

#[tokio::test]
async fn a_clients_certificate_must_be_valid_and_its_chain_short() {
    let authority = Authority::new();
    let own = authority.issue(HOST);
    let tls = listener(&[
        ("ssl.client.auth", "required"),
        ("ssl.keystore.key", &own.key_pem),
        ("ssl.keystore.certificate.chain", &own.certificate_pem),
        ("ssl.truststore.certificates", &authority.pem),
    ]);
    let tls = tls.unwrap();
    let mut only_a_subject = named("alice.test");
    only_a_subject.subject_alt_names.clear();
    let mut expired = named("alice.test");
    expired.not_after = date_time_ymd(2001, 1, 1);
    let under = |depth| {
        let (mut last, mut chain) = (authority.subordinate(), Vec::new());
        for _ in 1..depth {
            let next = last.subordinate();
            chain.insert(0, last.certificate);
            last = next;
        }
        let mut issued = last.issue("alice.test");
        issued.chain.push(last.certificate);
        issued.chain.append(&mut chain);
        issued
    };
    for (client, is_accepted) in [
        (authority.issue_by(&only_a_subject), true),
        (under(2), true),
        (authority.issue_by(&expired), false),
        (under(200), false),
    ] {
        let (tls_peer, _) = meet(&tls, &authority.certificate, Some(&client)).await;
        let subject = tls_peer.ok().and_then(|tls_peer| tls_peer.subject);
        assert_eq!(
            subject.is_some(),
            is_accepted,
            "{} certificates",
            client.chain.len()
        );
    }
}

#[tokio::test]
async fn stores_of_java_and_openssl_are_read() {
    let file = |name: &str| format!("{STORES}/{name}");
    let trusted =
        strom_certificates::authorities(&std::fs::read(file("trust.p12")).unwrap(), Some("changeit"));
    let trusted = trusted.unwrap();
    for (keystore, truststore, key_password) in [
        ("server.jks", "trust.jks", "keypass"),
        ("server.p12", "trust.p12", "changeit"),
        ("server.pem", "server.pem", "keypass"),
    ] {
        let settings = |password, key_password| {
            listener(&[
                ("ssl.client.auth", "requested"),
                ("ssl.keystore.location", &file(keystore)),
                ("ssl.keystore.password", password),
                ("ssl.key.password", key_password),
                ("ssl.truststore.location", &file(truststore)),
                ("ssl.truststore.password", "changeit"),
            ])
        };
        let tls = settings("changeit", key_password).unwrap_or_else(|error| panic!("{keystore}: {error}"));
        let (tls_peer, shown) = meet(&tls, &trusted[0], None).await;
        assert!(tls_peer.is_ok(), "{keystore}");
        assert_eq!(shown.as_ref(), trusted.first(), "{keystore}");
        let wrong = settings("mistyped", "mistyped").err().unwrap().to_string();
        assert!(
            wrong.contains("ssl.keystore.location")
                && wrong.contains("password")
                && !wrong.contains("mistyped"),
            "{wrong}"
        );
    }
}

/// `openssl x509 -req` without an -extfile creates such certificates, and so does `openssl req -x509` for clients.
#[tokio::test]
async fn certificates_from_common_openssl_commands_are_accepted() {
    let store = std::fs::read(format!("{STORES}/version1.pem")).unwrap();
    let own = strom_certificates::key_chain(&store, None, None).unwrap();
    let version_1 = TestCertificate {
        chain: own.certificates,
        key: own.key,
        certificate_pem: String::new(),
        key_pem: String::new(),
    };
    let authority = Authority::new();
    let itself = Authority::new().as_client();
    let own = authority.issue(HOST);
    let trusted = format!(
        "{}{}{}",
        String::from_utf8(store).unwrap(),
        authority.pem,
        itself.certificate_pem
    );
    let tls = listener(&[
        ("ssl.client.auth", "required"),
        ("ssl.keystore.key", &own.key_pem),
        ("ssl.keystore.certificate.chain", &own.certificate_pem),
        ("ssl.truststore.certificates", &trusted),
    ]);
    let tls = tls.unwrap();
    for (client, subject) in [(&version_1, "CN=v1"), (&itself, "CN=authority.test")] {
        for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
            let (tls_peer, _) = meet_by(&[version], &tls, &authority.certificate, Some(client)).await;
            assert_eq!(tls_peer.unwrap().subject.as_deref(), Some(subject), "{version:?}");
        }
    }
    let problem = tls.signing_clients().unwrap().problem;
    assert!(problem.ends_with(r#""CN=authority.test", "CN=v1""#), "{problem}");
    // The listener can use one, too.
    let own = listener(&[("ssl.keystore.location", &format!("{STORES}/version1.pem"))]);
    assert!(own.is_ok());
}

/// The client's key could sign a certificate with any name.
#[tokio::test]
async fn a_trusted_client_cannot_issue_certificates() {
    let authority = Authority::new();
    let (own, key) = (authority.issue(HOST), KeyPair::generate().unwrap());
    let params = named("alice.test");
    let alice = params.self_signed(&key).unwrap();
    let issuer = Issuer::new(params, key);
    let admin_key = KeyPair::generate().unwrap();
    let admin = named("admin.test").signed_by(&admin_key, &issuer).unwrap();
    let client = |certificate: &rcgen::Certificate, key: &KeyPair| TestCertificate {
        chain: vec![certificate.der().clone()],
        key: PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
        certificate_pem: certificate.pem(),
        key_pem: String::new(),
    };
    let tls = listener(&[
        ("ssl.client.auth", "required"),
        ("ssl.keystore.key", &own.key_pem),
        ("ssl.keystore.certificate.chain", &own.certificate_pem),
        ("ssl.truststore.certificates", &alice.pem()),
    ]);
    let tls = tls.unwrap();
    let (tls_peer, _) = meet(&tls, &authority.certificate, Some(&client(&alice, issuer.key()))).await;
    assert_eq!(tls_peer.unwrap().subject.as_deref(), Some("CN=alice.test"));
    let (refused, _) = meet(&tls, &authority.certificate, Some(&client(&admin, &admin_key))).await;
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("CA:TRUE"), "{refused}");
    assert_eq!(tls.signing_clients(), None);
}

#[tokio::test]
async fn a_client_that_can_sign_is_reported_until_the_truststore_changes() {
    let authority = Authority::new();
    let dir = tempfile::tempdir().unwrap();
    let [keystore, truststore] = ["own.pem", "trusted.pem"].map(|name| dir.path().join(name));
    let renew = || {
        let own = authority.issue(HOST);
        write(&keystore, format!("{}{}", own.key_pem, own.certificate_pem)).unwrap();
    };
    renew();
    write(&truststore, &authority.pem).unwrap();
    let tls = listener(&[
        ("ssl.client.auth", "required"),
        ("ssl.keystore.location", keystore.to_str().unwrap()),
        ("ssl.truststore.location", truststore.to_str().unwrap()),
    ]);
    let tls = tls.unwrap();
    for (client, is_accepted, is_reported) in [
        (authority.issue("alice.test"), true, false),
        (Authority::new().as_client(), false, false),
        (authority.subordinate().as_client(), true, true),
    ] {
        let (tls_peer, _) = meet(&tls, &authority.certificate, Some(&client)).await;
        assert_eq!(tls_peer.is_ok(), is_accepted);
        assert_eq!(tls.signing_clients().is_some(), is_reported);
    }
    renew();
    assert_eq!(tls.reload(), Ok(true));
    assert!(tls.signing_clients().is_some());
    write(&truststore, Authority::new().pem).unwrap();
    assert_eq!(tls.reload(), Ok(true));
    assert_eq!(tls.signing_clients(), None);
}

#[tokio::test]
async fn a_listeners_own_store_overrides_common_certificates() {
    let (all, inside) = (Authority::new(), Authority::new());
    let own = all.issue(HOST);
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("inside.pem");
    write(&file, &inside.pem).unwrap();
    let tls = listener(&[
        ("ssl.client.auth", "required"),
        ("ssl.keystore.key", &own.key_pem),
        ("ssl.keystore.certificate.chain", &own.certificate_pem),
        ("ssl.truststore.certificates", &all.pem),
        (
            "listener.name.clients.ssl.truststore.location",
            file.to_str().unwrap(),
        ),
    ]);
    let tls = tls.unwrap();
    for (client, is_accepted) in [(inside.issue("alice.test"), true), (all.issue("eve.test"), false)] {
        let (tls_peer, _) = meet(&tls, &all.certificate, Some(&client)).await;
        assert_eq!(tls_peer.is_ok(), is_accepted);
    }
}

#[tokio::test]
async fn new_files_are_loaded_and_broken_ones_ignored() {
    let authority = Authority::new();
    let (first, second) = (authority.issue(HOST), authority.issue(HOST));
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("server.pem");
    let both = |issued: &TestCertificate| format!("{}{}", issued.key_pem, issued.certificate_pem);
    write(&file, both(&first)).unwrap();
    let tls = listener(&[("ssl.keystore.location", file.to_str().unwrap())]).unwrap();
    assert_eq!(tls.reload(), Ok(false));
    write(&file, both(&second)).unwrap();
    assert_eq!(tls.reload(), Ok(true));
    write(&file, "-----BEGIN CERTIFICATE-----").unwrap();
    assert!(tls.reload().is_err());
    let (_, shown) = meet(&tls, &authority.certificate, None).await;
    assert_eq!(shown.as_ref(), second.chain.first());
}

#[test]
fn missing_settings_are_named() {
    let message = |settings: &[(&str, &str)]| listener(settings).err().unwrap().to_string();
    assert!(message(&[]).contains("ssl.keystore.location"));
    let own = Authority::new().issue(HOST);
    let own = [
        ("ssl.keystore.key", own.key_pem.as_str()),
        ("ssl.keystore.certificate.chain", own.certificate_pem.as_str()),
    ];
    let with = |key, value| message(&[&own[..], &[(key, value)]].concat());
    assert!(with("ssl.client.auth", "required").contains("ssl.truststore.location"));
    assert!(with("ssl.enabled.protocols", "TLSv1").contains("TLSv1.3"));
    assert!(listener(&[&own[..], &[("ssl.enabled.protocols", "")]].concat()).is_ok());
    assert!(with("ssl.cipher.suites", "TLS_NULL").contains("TLS_AES_256_GCM_SHA384"));
}
