//! `strom cluster doctor`: certificates, clocks, limits and directories of nodes.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::doctor::{assert_found, findings};
use super::fake_broker::FakeBroker;
use super::scripted_cluster::ScriptedCluster;
use super::{strom, strom_with_node};
use crate::datetime::{Timestamp, rfc3339};
use crate::{ExitCode, LocalNode, NamedFile};

/// A TLS proxy in front of a broker. Its certificate for `name` expires in `days` days.
async fn with_tls(
    behind: &FakeBroker,
    authority: &CertifiedIssuer<'static, KeyPair>,
    name: &str,
    days: i64,
) -> u16 {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    let now = Timestamp::now().0 / 1000;
    let day =
        |days: i64| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs((now + days * 86_400) as u64);
    (params.not_before, params.not_after) = (day(-100), day(days));
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, authority).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(strom_certificates::crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivateKeyDer::try_from(key.serialize_der()).unwrap(),
        )
        .unwrap();
    let (acceptor, behind) = (TlsAcceptor::from(Arc::new(config)), behind.address.clone());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (acceptor, behind) = (acceptor.clone(), behind.clone());
            tokio::spawn(async move {
                if let Ok(mut near) = acceptor.accept(stream).await {
                    let mut far = TcpStream::connect(behind).await.unwrap();
                    let _ = tokio::io::copy_bidirectional(&mut near, &mut far).await;
                }
            });
        }
    });
    port
}

#[tokio::test]
async fn expired_and_wrong_certificates_are_found() {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let (pem, config) = (
        folder.path().join("ca.pem"),
        folder.path().join("client.properties"),
    );
    fs::write(&pem, authority.pem()).unwrap();
    fs::write(
        &config,
        format!(
            "security.protocol=SSL\nssl.truststore.location={}\n",
            pem.display()
        ),
    )
    .unwrap();
    let line = format!("cluster doctor -o json --command-config {}", config.display());
    let broker = ScriptedCluster::healthy().start().await;
    for (name, days, check, expected) in [
        (
            "127.0.0.1",
            400,
            "bootstrap",
            "answers; its certificate is valid until",
        ),
        ("127.0.0.1", 5, "certificate", "it expires in"),
        ("127.0.0.1", -1, "bootstrap", "certificate expired"),
        (
            "kafka.example",
            400,
            "bootstrap",
            "certificate not valid for name",
        ),
    ] {
        let port = with_tls(&broker, &authority, name, days).await;
        let ran = strom(&format!("127.0.0.1:{port}"), &line, "").await;
        assert_found(&ran, check, &[expected]);
    }
}

/// Starts an admin server that requires a token and returns these metrics. Its clock is ahead by this time. Returns
/// its address.
async fn admin_server(metrics: &str, status: &str, ahead_seconds: i64) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (metrics, status) = (metrics.to_owned(), status.to_owned());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = [0; 1024];
            let length = stream.read(&mut request).await.unwrap();
            let request = String::from_utf8_lossy(&request[..length]);
            let (code, body) = match request.contains("\r\nAuthorization: Bearer open sesame\r\n") {
                true if request.starts_with("GET /metrics ") => (200, metrics.as_str()),
                true => (200, status.as_str()),
                false => (401, ""),
            };
            let date = http_date_of(Timestamp::now().0 / 1000 + ahead_seconds);
            let reply = format!("HTTP/1.1 {code} x\r\ndate: {date}\r\n\r\n{body}");
            stream.write_all(reply.as_bytes()).await.unwrap();
        }
    });
    address
}

fn http_date_of(seconds: i64) -> String {
    let time = rfc3339(seconds * 1000);
    let month = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ][time[5..7].parse::<usize>().unwrap() - 1];
    format!(
        "Mon, {} {month} {} {} GMT",
        &time[8..10],
        &time[..4],
        &time[11..19]
    )
}

#[tokio::test]
async fn health_asks_the_admin_ports_only_if_no_gateway_answers() {
    let status = r#"{"not_ready": ["broker: no lease", "gateway: no answer from broker-1:9093"]}"#;
    let admin = admin_server("# EOF\n", status, 0).await;
    let folder = tempfile::tempdir().unwrap();
    let token = folder.path().join("token");
    fs::write(&token, "open sesame\n").unwrap();
    let line = format!(
        "cluster health -o json --admin {admin} --admin-token-file {}",
        token.display()
    );

    let broker = ScriptedCluster::healthy().start().await;
    let ran = strom(&broker.address, &line, "").await;
    assert!(!ran.out.contains("broker-1:9093"), "{}", ran.out);

    // A bound socket that does not listen refuses connections.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = closed.local_addr().unwrap().to_string();
    let ran = strom(&address, &format!("{line} --timeout 1s"), "").await;
    assert_eq!(ran.code, ExitCode::Unhealthy);
    let cause =
        format!("the node at {admin} is not ready (broker: no lease; gateway: no answer from broker-1:9093)");
    assert!(ran.out.contains(&cause), "{}", ran.out);

    for (token, reason) in [
        ("wrong\n", "it requires a token"),
        ("two\nlines\n", "cannot read the admin ports"),
    ] {
        fs::write(folder.path().join("token"), token).unwrap();
        assert_eq!(strom(&broker.address, &line, "").await.code, ExitCode::Ok);
        let ran = strom(&address, &format!("{line} --timeout 1s"), "").await;
        assert_eq!(ran.code, ExitCode::Unhealthy);
        assert!(ran.out.contains(reason), "{}", ran.out);
    }
}

#[tokio::test]
async fn nodes_near_their_limits_are_found() {
    let metrics = |version: &str, open: u32, used: u32| {
        format!(
            "strom_build_info{{version=\"{version}\",roles=\"broker\"}} 1\nprocess_open_fds {open}\nprocess_max_fds 10000\n\
             process_resident_memory_bytes {used}e6\nstrom_memory_limit_bytes 1000e6\n\
             kafka_server_replicamanager_partitioncount 70\n# EOF\n"
        )
    };
    let well = r#"{"not_live": [], "not_ready": [], "degraded": []}"#;
    let ill =
        r#"{"not_live": [], "not_ready": ["broker: no controller"], "degraded": ["broker: a disk is full"]}"#;
    let of_controller = "strom_controller_restore_point_age_seconds 121.5\n\
        strom_tls_certificate_expiry_timestamp_seconds{certificate=\"grpc\"} 1000\n";
    let servers = [
        admin_server(&metrics("1.0.0", 10, 100), well, 0).await,
        admin_server(&metrics("1.0.0", 9_900, 800), well, 0).await,
        admin_server(&metrics("1.1.0", 10, 100), ill, 40).await,
        admin_server(of_controller, well, 0).await,
    ];
    let folder = tempfile::tempdir().unwrap();
    let token = folder.path().join("token");
    fs::write(&token, "open sesame\n").unwrap();
    let broker = ScriptedCluster::healthy().start().await;
    let [first, second, third, fourth] = &servers;
    let line = format!("cluster doctor -o json --admin {first},{second},{third},{fourth}");
    let ran = strom(
        &broker.address,
        &format!("{line} --admin-token-file {}", token.display()),
        "",
    )
    .await;
    assert_eq!(ran.code, ExitCode::Unhealthy);
    assert_found(
        &ran,
        "limits",
        &[
            &format!(
                "failed {second}: The node at {second} is short of file descriptors. 9900 of at most 10000 files are open. It has 70 partitions."
            ),
            &format!(
                "warning {second}: The node at {second} is short of memory. 762.9 MiB of 953.7 MiB memory is used"
            ),
        ],
    );
    assert_found(
        &ran,
        "nodes",
        &[
            &format!("failed {third}: The node at {third} is not ready. Broker: no controller."),
            &format!("warning {third}: The node at {third} is degraded. Broker: a disk is full."),
            &format!("ok {first}: strom 1.0.0 is ready"),
        ],
    );
    let versions = format!("They run 1.0.0 at {first}, {second}; 1.1.0 at {third}.");
    assert_found(&ran, "versions", &[&versions]);
    assert_found(
        &ran,
        "backup",
        &[&format!("failed {fourth}: The backup gets no new restore points")],
    );
    assert_found(&ran, "certificate", &[&format!(" ago on {fourth}.")]);
    let clocks = findings(&ran, "clocks");
    assert!(
        clocks.len() == 1 && clocks[0].starts_with(&format!("failed {third}: The clock of {third} ")),
        "{clocks:?}"
    );
    let ran = strom(&broker.address, &line, "").await;
    assert_found(&ran, "nodes", &["it requires a token"; 4]);
    let ran = strom(&broker.address, "cluster doctor -o json", "").await;
    assert_found(&ran, "nodes", &["skipped admin servers: not checked"]);
}

/// Makes a file or folder unusable for the node, also if root runs this test.
fn make_unusable(path: &Path) {
    // Only root may change the owner, and root ignores the mode.
    if chown(path, Some(1), Some(1)).is_err() {
        fs::set_permissions(path, fs::Permissions::from_mode(0o000)).unwrap();
    }
}

#[tokio::test]
async fn directories_and_keys_of_the_local_node_are_checked() {
    let folder = tempfile::tempdir().unwrap();
    let (data, key) = (folder.path().join("data"), folder.path().join("node.key"));
    fs::create_dir_all(data.join("broker")).unwrap();
    fs::write(&key, "secret").unwrap();
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).unwrap();
    let node = |data: &Path| LocalNode {
        data_dirs: vec![data.to_owned()],
        named_files: vec![NamedFile {
            key: "strom.grpc.tls.key.file".to_owned(),
            path: key.clone(),
            is_secret: true,
        }],
        ..LocalNode::default()
    };
    let broker = ScriptedCluster::healthy().start().await;
    let look = async |data: &Path| {
        let node = node(data);
        strom_with_node(
            &broker.address,
            "cluster doctor -o json --config node.properties",
            node,
        )
        .await
    };
    let open = "strom.grpc.tls.key.file: all users of this machine may read";
    assert_found(&look(&data).await, "machine", &["may write to it", open]);
    let missing = folder.path().join("missing");
    assert_found(
        &look(&missing).await,
        "machine",
        &["the directory does not exist", open],
    );
    fs::remove_file(&key).unwrap();
    assert_found(
        &look(&data).await,
        "machine",
        &["may write to it", "No such file"],
    );
    make_unusable(&data);
    let ran = look(&data).await;
    let found = findings(&ran, "machine");
    assert!(
        found[0].starts_with("failed") && found[0].contains("may not write to"),
        "{found:?}"
    );
}
