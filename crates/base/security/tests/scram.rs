//! Tests of SCRAM: the example of the RFC, successful exchanges, and messages that must be refused.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::{digest, hmac};
use strom_security::scram::{
    ClientExchange, ClientFirst, ScramCredential, ScramError, ScramMechanism, ServerExchange, salt,
};

const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
/// W22ZaJ0SNY7soEsUEjb6gQ== in base64.
const SALT: [u8; 16] = [
    0x5b, 0x6d, 0x99, 0x68, 0x9d, 0x12, 0x35, 0x8e, 0xec, 0xa0, 0x4b, 0x14, 0x12, 0x36, 0xfa, 0x81,
];

fn text(message: &[u8]) -> &str {
    std::str::from_utf8(message).expect("valid")
}

fn credential(mechanism: ScramMechanism) -> ScramCredential {
    ScramCredential::from_password(mechanism, "pencil", &SALT, 4_096).expect("valid")
}

/// The server after a valid first message, and its response.
fn begin(first: &[u8], credential: Option<ScramCredential>, nonce: &str) -> (ServerExchange, Vec<u8>) {
    let first = ClientFirst::parse(first).expect("valid");
    ServerExchange::begin(ScramMechanism::Sha256, &first, credential, nonce, b"secret")
}

/// RFC 7677, section 3. It has no example for SHA-512, so those values are from Python's hashlib.
#[test]
fn the_rfcs_example_works() {
    for (mechanism, proof, signature) in [
        (
            ScramMechanism::Sha256,
            "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
            "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
        ),
        (
            ScramMechanism::Sha512,
            "gMGXRcevScNtxZ6/8lQYpGtnsNAc3mGcmNomv+xnoOMw+3R2xNJdMNnzMlTN8PPC6wdp6dybEmDYXYTxwnYPJQ==",
            "ZQnYEgWQMFmmsM8aQMF0nDDCy/AgCzkwk8CmMZYcMg0vSVlKDanekLtifDSeVGT4+5ZxXnJq199RVG2rR7N7Zw==",
        ),
    ] {
        let (client, first) = ClientExchange::begin(mechanism, "user", "pencil", CLIENT_NONCE);
        assert_eq!(text(&first), format!("n,,n=user,r={CLIENT_NONCE}"));
        let parsed = ClientFirst::parse(&first).unwrap();
        let stored = Some(credential(mechanism));
        let (server, answer) = ServerExchange::begin(mechanism, &parsed, stored, SERVER_NONCE, b"secret");
        let nonce = format!("{CLIENT_NONCE}{SERVER_NONCE}");
        assert_eq!(
            text(&answer),
            format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096")
        );
        let (expected, last) = client.prove(&answer).unwrap();
        assert_eq!(text(&last), format!("c=biws,r={nonce},p={proof}"));
        let verdict = server.finish(&last).unwrap();
        assert_eq!(text(&verdict), format!("v={signature}"));
        expected.verify(&verdict).unwrap();
    }
}

#[test]
fn names_may_contain_any_character() {
    for username in ["a=b,c", "=2C=3D", "Jürgen", "CN=a b,O=c"] {
        let (client, first) = ClientExchange::begin(ScramMechanism::Sha256, username, "pencil", "c");
        assert_eq!(ClientFirst::parse(&first).unwrap().username, username);
        let (server, answer) = begin(&first, Some(credential(ScramMechanism::Sha256)), "s");
        let (expected, last) = client.prove(&answer).unwrap();
        expected.verify(&server.finish(&last).unwrap()).unwrap();
    }
}

#[test]
fn a_salted_password_gives_the_same_credential() {
    let salted = [7; 32];
    let stored =
        ScramCredential::from_salted_password(ScramMechanism::Sha256, &salted, b"salt", 8_192).unwrap();
    assert_eq!(
        (
            stored.iterations,
            stored.stored_key.len(),
            stored.server_key.len()
        ),
        (8_192, 32, 32)
    );
    assert!(!format!("{stored:?}").contains(&stored.stored_key[0].to_string()));
    for iterations in [0, 1, 4_095, 16_385, 1_000_000_000] {
        let from_password = ScramCredential::from_password(ScramMechanism::Sha256, "p", b"salt", iterations);
        let from_salted =
            ScramCredential::from_salted_password(ScramMechanism::Sha256, &salted, b"salt", iterations);
        assert!(from_password.is_err() && from_salted.is_err(), "{iterations}");
    }
}

#[test]
fn invalid_first_messages_are_refused() {
    let malformed = ScramError::Malformed;
    for (message, error) in [
        ("", malformed("header")),
        ("n,", malformed("header")),
        ("n,,", malformed("n")),
        ("n,,n=,r=a", malformed("user name")),
        ("n,,n=a=b,r=a", malformed("user name")),
        ("n,,n=a", malformed("r")),
        ("n,,n=a,r=", malformed("nonce")),
        ("n,,n=a,r=a b", malformed("nonce")),
        ("n,,r=a,n=a", malformed("n")),
        ("n,,n=a,r=a,", malformed("extension")),
        ("n,a,n=a,r=a", malformed("header")),
        ("p=tls-unique,,n=a,r=a", ScramError::ChannelBinding),
        ("n,,m=new,n=a,r=a", ScramError::UnsupportedExtension),
        ("n,a=admin,n=a,r=a", ScramError::AuthorizationId),
    ] {
        assert_eq!(ClientFirst::parse(message.as_bytes()), Err(error), "{message}");
    }
    assert!(ClientFirst::parse(b"n,,n=\xff,r=a").is_err());
    assert!(ClientFirst::parse(format!("n,,n=a,r={}", "a".repeat(65_536)).as_bytes()).is_err());
}

#[test]
fn optional_extensions_are_ignored() {
    let first = ClientFirst::parse(b"y,a=id,n=id,r=a,tokenauth=true,x=1").unwrap();
    assert!(first.token_authenticated);
    assert!(
        !ClientFirst::parse(b"n,,n=id,r=a,x=true")
            .unwrap()
            .token_authenticated
    );
}

/// Like librdkafka before 2.6.1.
#[test]
fn clients_may_repeat_their_nonce() {
    let mechanism = ScramMechanism::Sha256;
    let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes());
    let first = b"n,,n=user,r=client";
    let (server, answer) = begin(first, Some(credential(mechanism)), "server");
    let last = "c=biws,r=clientclientserver";
    let client_key = sign(&mechanism.salted_password("pencil", &SALT, 4_096), "Client Key");
    let stored_key = digest::digest(&digest::SHA256, client_key.as_ref());
    let covered = format!("n=user,r=client,{},{last}", text(&answer));
    let signature = sign(stored_key.as_ref(), &covered);
    let pairs = client_key.as_ref().iter().zip(signature.as_ref());
    let proof: Vec<u8> = pairs.map(|(a, b)| a ^ b).collect();
    let last = format!("{last},p={}", STANDARD.encode(proof));
    assert!(server.finish(last.as_bytes()).is_ok());
}

#[test]
fn invalid_last_messages_are_refused() {
    let mechanism = ScramMechanism::Sha256;
    let (client, first) = ClientExchange::begin(mechanism, "user", "pencil", "client");
    let begin = |nonce| begin(&first, Some(credential(mechanism)), nonce);
    let (_, answer) = begin("server");
    let (_, last) = client.prove(&answer).unwrap();
    let last = text(&last);
    let attempt = |message: &str| begin("server").0.finish(message.as_bytes());

    assert!(attempt(last).is_ok());
    assert_eq!(
        begin("later").0.finish(last.as_bytes()),
        Err(ScramError::Nonce),
        "a replay"
    );
    for (from, to, error) in [
        // Earlier versions of Kafka did not compare the nonce correctly (CVE-2024-56128).
        ("r=clientserver", "r=server", ScramError::Nonce),
        ("r=clientserver", "r=xclientserver", ScramError::Nonce),
        ("c=biws", "c=eSws", ScramError::ChannelBinding),
        ("c=biws", "c=!", ScramError::Malformed("not base64")),
        ("c=biws", "m=new,c=biws", ScramError::UnsupportedExtension),
        (",p=", ",p=!", ScramError::Malformed("not base64")),
        (",p=", ",q=", ScramError::Malformed("proof")),
        ("r=clientserver", "r=clientserver,x=1", ScramError::Credentials),
    ] {
        assert_eq!(attempt(&last.replace(from, to)), Err(error), "{from} is {to}");
    }
    let (without_proof, _) = last.rsplit_once(",p=").unwrap();
    for proof in ["", "AAAA", &"AAAA".repeat(22)] {
        let message = format!("{without_proof},p={proof}");
        assert_eq!(attempt(&message), Err(ScramError::Malformed("proof")));
    }
}

#[test]
fn unknown_users_look_like_wrong_passwords() {
    let mechanism = ScramMechanism::Sha256;
    let attempt = |username: &str, credential: Option<ScramCredential>| {
        let (client, first) = ClientExchange::begin(mechanism, username, "wrong", "client");
        let (server, answer) = begin(&first, credential, "server");
        let (_, last) = client.prove(&answer).unwrap();
        (answer, server.finish(&last))
    };
    let stored = ScramCredential::from_password(mechanism, "pencil", &salt(&[200; 25]), 4_096).unwrap();
    let (known, refused) = attempt("alice", Some(stored));
    assert_eq!(refused, Err(ScramError::Credentials));
    let (unknown, refused) = attempt("bob", None);
    assert_eq!(refused, Err(ScramError::Credentials));
    assert_eq!(known.len(), unknown.len());
    assert_eq!(attempt("bob", None).0, unknown, "the salt does not change");
    assert_ne!(attempt("eve", None).0, unknown, "each user has another salt");
}

#[test]
fn clients_refuse_servers_that_do_not_know_the_password() {
    let mechanism = ScramMechanism::Sha256;
    let prove = |answer: &str| {
        let (client, _) = ClientExchange::begin(mechanism, "user", "pencil", "client");
        client.prove(answer.as_bytes())
    };
    for (answer, error) in [
        ("r=client,s=AAAA,i=4096", ScramError::Nonce),
        ("r=otherserver,s=AAAA,i=4096", ScramError::Nonce),
        ("r=clients,s=AAAA,i=1", ScramError::Iterations(1)),
        (
            "r=clients,s=AAAA,i=1000000000",
            ScramError::Iterations(1_000_000_000),
        ),
        ("r=clients,s=AAAA,i=-1", ScramError::Malformed("iterations")),
        ("r=clients,s=A,i=4096", ScramError::Malformed("not base64")),
    ] {
        assert_eq!(prove(answer).err(), Some(error), "{answer}");
    }
    let (expected, _) = prove("r=clients,s=AAAA,i=4096").unwrap();
    assert_eq!(expected.verify(b"v=AAAA"), Err(ScramError::Server));
    assert_eq!(
        expected.verify(b"e=no"),
        Err(ScramError::Refused("no".to_owned()))
    );
    assert!(expected.verify(b"").is_err());
}
