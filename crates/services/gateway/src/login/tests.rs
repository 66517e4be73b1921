//! Logins with each mechanism, their order, and when they expire.

use std::fs::write;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair};
use ring::{digest, hmac};
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_security::delegation_token::TokenSecret;
use strom_security::scram::{ScramCredential, ScramMechanism};
use strom_settings::{SecurityProtocol, Sources, load};
use strom_tasks::ManualClock;
use strom_types::MetadataOffset;

use super::*;
use crate::listener_settings::ListenerSettings;

mod tokens;

const HOST: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);
const NOW_MS: i64 = 1_700_000_000_000;
const SCRAM: &str = "SCRAM-SHA-256";
const USERS: &str = "module required user_alice=\"wonderland\" user_bob=\"builder\";";

struct Server {
    sasl: Arc<Sasl>,
    image: Image,
    clock: Clock,
    hand: ManualClock,
}

fn sasl(settings: &[(&str, &str)]) -> Result<Sasl, SaslError> {
    let flags = settings
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let settings = load(&Sources {
        flags: flags.collect(),
        ..Sources::default()
    });
    let settings = settings.unwrap();
    Sasl::from_settings(&ListenerSettings::new(
        &settings,
        "CLIENTS",
        SecurityProtocol::SaslPlaintext,
    ))
}

impl Server {
    fn new(settings: &[(&str, &str)], records: Vec<Record>) -> Self {
        let (clock, hand) = Clock::manual(Mono(0), WallMs(NOW_MS));
        let mut image = Image::empty();
        let records = records
            .into_iter()
            .map(|record| v1::MetadataRecord { record: Some(record) });
        let batch = v1::MetadataBatch {
            records: records.collect(),
            timestamp_ms: 0,
            previous: None,
        };
        image.apply(MetadataOffset(1), &batch).unwrap();
        Server {
            sasl: Arc::new(sasl(settings).unwrap()),
            image,
            clock,
            hand,
        }
    }

    fn with_plain() -> Self {
        let settings = [
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
            ("listener.name.clients.plain.sasl.jaas.config", USERS),
            ("connections.max.reauth.ms", "10000"),
        ];
        Server::new(&settings, Vec::new())
    }

    fn login(&self) -> Login {
        Login::with_sasl(self.sasl.clone(), HOST)
    }

    fn choose(&self, login: &Login, mechanism: &str) -> Result<(), ErrorCode> {
        login.choose_mechanism(mechanism, 1, self.clock.mono())
    }

    fn step(&self, login: &Login, message: &str) -> Result<Option<SaslReply>, LoginFailure> {
        login.step(message.as_bytes(), &self.image, &self.clock)
    }

    fn plain(&self, login: &Login, user: &str, password: &str) -> Result<SaslReply, LoginFailure> {
        self.choose(login, "PLAIN").unwrap();
        let answer = self.step(login, &format!("\0{user}\0{password}"))?;
        Ok(answer.unwrap())
    }

    /// Returns the server's replies to the first and second message.
    fn scram(&self, login: &Login, first: &str, password: &str) -> (String, Result<SaslReply, LoginFailure>) {
        self.choose(login, SCRAM).unwrap();
        let challenge = self.step(login, &format!("n,,{first}")).unwrap().unwrap().message;
        let challenge = String::from_utf8(challenge).unwrap();
        let answer = self.step(login, &proof(first, &challenge, password));
        (challenge, answer.map(Option::unwrap))
    }
}

/// The client's second message (RFC 5802).
fn proof(first: &str, challenge: &str, password: &str) -> String {
    let attribute = |name| {
        challenge
            .split(',')
            .find_map(|part| part.strip_prefix(name))
            .unwrap()
    };
    let salt = STANDARD.decode(attribute("s=")).unwrap();
    let iterations = attribute("i=").parse().unwrap();
    let salted = ScramMechanism::Sha256.salted_password(password, &salt, iterations);
    let sign = |key: &[u8], text: &[u8]| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text);
    let client_key = sign(&salted, b"Client Key");
    let stored_key = digest::digest(&digest::SHA256, client_key.as_ref());
    let without_proof = format!("c=biws,r={}", attribute("r="));
    let signature = sign(
        stored_key.as_ref(),
        format!("{first},{challenge},{without_proof}").as_bytes(),
    );
    let pairs = client_key.as_ref().iter().zip(signature.as_ref());
    let proof: Vec<u8> = pairs.map(|(a, b)| a ^ b).collect();
    format!("{without_proof},p={}", STANDARD.encode(proof))
}

fn name(login: &Login) -> &str {
    login.client().principal.as_str()
}

#[test]
fn a_wrong_password_looks_like_an_unknown_user() {
    let server = Server::with_plain();
    let login = server.login();
    assert_eq!((name(&login), login.is_done()), ("User:ANONYMOUS", false));
    server.plain(&login, "alice", "wonderland").unwrap();
    assert_eq!((name(&login), login.is_done()), ("User:alice", true));
    let refuse = |user| {
        let login = server.login();
        let refusal = server.plain(&login, user, "guess").unwrap_err();
        assert!(login.has_failed() && !login.is_done());
        assert!(!format!("{refusal:?}").contains("guess"));
        refusal.client_message
    };
    assert_eq!(refuse("alice"), refuse("nobody"));
}

#[test]
fn scram_users_are_those_of_the_cluster_and_of_the_configuration() {
    let salt = [7; 20];
    let credential = ScramCredential::from_password(ScramMechanism::Sha256, "cheshire", &salt, 4096).unwrap();
    let record = v1::ScramCredentialRecord {
        user: "cat".into(),
        mechanism: ScramMechanism::Sha256.code().into(),
        salt: credential.salt.into(),
        stored_key: credential.stored_key.into(),
        server_key: credential.server_key.into(),
        iterations: 4096,
    };
    let settings = [("sasl.enabled.mechanisms", SCRAM), ("sasl.jaas.config", USERS)];
    let server = Server::new(&settings, vec![Record::ScramCredential(record)]);
    for (user, password) in [("cat", "cheshire"), ("bob", "builder")] {
        let login = server.login();
        server
            .scram(&login, &format!("n={user},r=abc"), password)
            .1
            .unwrap();
        assert_eq!(name(&login), format!("User:{user}"));
        let (_, refused) = server.scram(&server.login(), &format!("n={user},r=abc"), "guess");
        let client_message = refused.unwrap_err().client_message;
        assert!(client_message.ends_with("invalid credentials with SASL mechanism SCRAM-SHA-256"));
    }
    // An unknown user has a salt too, and it does not change.
    let salt = || {
        let (challenge, refused) = server.scram(&server.login(), "n=nobody,r=abc", "guess");
        assert!(refused.is_err());
        let (_, salt) = challenge.split_once(",s=").unwrap();
        salt.to_owned()
    };
    assert_eq!(salt(), salt());
}

#[test]
fn a_delegation_token_logs_in_as_its_owner() {
    let token = v1::DelegationTokenRecord {
        token_id: "id".into(),
        owner: "User:alice".into(),
        requester: "User:alice".into(),
        expires_ms: NOW_MS + 60_000,
        max_ms: NOW_MS + 90_000,
        ..Default::default()
    };
    let settings = [
        ("sasl.enabled.mechanisms", SCRAM),
        ("delegation.token.secret.key", "master"),
    ];
    let server = Server::new(&settings, vec![Record::DelegationToken(token)]);
    let password = STANDARD.encode(TokenSecret::new("master").hmac("id"));
    let try_it = |first| {
        let login = server.login();
        let (_, answer) = server.scram(&login, first, &password);
        answer.map(|answer| {
            (
                answer.session_lifetime_ms,
                name(&login).to_owned(),
                login.is_by_token(),
            )
        })
    };
    let by_token = "n=id,r=abc,tokenauth=true";
    assert_eq!(try_it(by_token).unwrap(), (60_000, "User:alice".to_owned(), true));
    assert!(try_it("n=id,r=abc").is_err(), "the token is not a user");
    server.hand.advance(Duration::from_secs(61));
    assert!(try_it(by_token).is_err(), "it has expired");
}

fn signing_key() -> Ed25519KeyPair {
    let key = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
    Ed25519KeyPair::from_pkcs8(key.as_ref()).unwrap()
}

/// A JSON Web Key Set of one key.
fn key_set(key: &Ed25519KeyPair) -> String {
    let public = URL_SAFE_NO_PAD.encode(key.public_key().as_ref());
    format!(r#"{{"keys":[{{"kty":"OKP","crv":"Ed25519","x":"{public}"}}]}}"#)
}

/// The message of a client with a token of these claims.
fn bearer_message(key: &Ed25519KeyPair, claims: &str) -> String {
    let encode = |text: &str| URL_SAFE_NO_PAD.encode(text);
    let signed = format!("{}.{}", encode(r#"{"alg":"EdDSA"}"#), encode(claims));
    let signature = URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes()));
    format!("n,,\u{1}auth=Bearer {signed}.{signature}\u{1}\u{1}")
}

#[tokio::test]
async fn settings_of_the_mechanism_apply_to_tokens() {
    let key = signing_key();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys.json");
    write(&file, key_set(&key)).unwrap();
    let url = format!("file://{}", file.display());
    let own = |key: &str| format!("listener.name.clients.oauthbearer.sasl.oauthbearer.{key}");
    let keys = [
        "jwks.endpoint.url",
        "expected.issuer",
        "expected.audience",
        "sub.claim.name",
        "clock.skew.seconds",
    ];
    let keys = keys.map(own);
    let [jwks, issuer, audience, subject, skew] = keys.each_ref().map(String::as_str);
    let settings = [
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        // The values of the mechanism override these.
        (
            "listener.name.clients.sasl.oauthbearer.expected.issuer",
            "https://idp/theirs",
        ),
        ("sasl.oauthbearer.expected.audience", "others"),
        (jwks, &url),
        (issuer, "https://idp/ours"),
        (audience, "kafka"),
        (subject, "azp"),
        (skew, "0"),
    ];
    let server = Server::new(&settings, Vec::new());
    server.sasl.prepare().await.unwrap();
    let now = NOW_MS / 1000;
    let claims = |issuer: &str, audience: &str, expires_s: i64| {
        format!(r#"{{"azp":"app","sub":"x","iss":"{issuer}","aud":"{audience}","iat":1,"exp":{expires_s}}}"#)
    };
    for (claims, is_accepted) in [
        (claims("https://idp/ours", "kafka", now + 60), true),
        (claims("https://idp/theirs", "kafka", now + 60), false),
        (claims("https://idp/ours", "others", now + 60), false),
        (claims("https://idp/ours", "kafka", now - 1), false),
    ] {
        let login = server.login();
        server.choose(&login, "OAUTHBEARER").unwrap();
        let answer = server.step(&login, &bearer_message(&key, &claims));
        assert_eq!(answer.is_ok(), is_accepted, "{claims}");
        assert_eq!(
            name(&login),
            if is_accepted { "User:app" } else { "User:ANONYMOUS" }
        );
    }
}

#[tokio::test]
async fn bearer_tokens_are_checked_with_the_keys_of_a_file() {
    let (key, other) = (signing_key(), signing_key());
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys.json");
    write(&file, key_set(&key)).unwrap();
    let url = format!("file://{}", file.display());
    let with_keys = |url| {
        [
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            ("sasl.oauthbearer.jwks.endpoint.url", url),
        ]
    };
    let server = Server::new(&with_keys(&url), Vec::new());
    server.sasl.prepare().await.unwrap();
    let log_in = |key: &Ed25519KeyPair, expires_s: i64| {
        let claims = format!(r#"{{"sub":"alice","iat":1,"exp":{expires_s}}}"#);
        let login = server.login();
        server.choose(&login, "OAUTHBEARER").unwrap();
        let answer = server.step(&login, &bearer_message(key, &claims));
        answer.map(|answer| (answer.unwrap().session_lifetime_ms, name(&login).to_owned()))
    };
    let soon = NOW_MS / 1000 + 300;
    assert_eq!(log_in(&key, soon).unwrap(), (300_000, "User:alice".to_owned()));
    for refused in [log_in(&other, soon), log_in(&key, NOW_MS / 1000 - 300)] {
        assert_eq!(
            refused.unwrap_err().client_message,
            r#"{"status":"invalid_token"}"#
        );
    }
    let without = sasl(&with_keys("file:///nowhere/keys.json")).unwrap();
    assert!(without.prepare().await.is_err(), "nobody could log in");
    assert!(sasl(&[("sasl.enabled.mechanisms", "OAUTHBEARER")]).is_err());
}

#[test]
fn nothing_is_served_before_the_login() {
    let server = Server::with_plain();
    let login = server.login();
    let admit = |api| login.admit(api, &server.clock);
    assert_eq!(
        admit(ApiKey::Metadata),
        Err(NotLoggedIn::TooEarly(ApiKey::Metadata))
    );
    assert_eq!(admit(ApiKey::ApiVersions), Ok(()));
    server.choose(&login, SCRAM).unwrap();
    assert_eq!(
        admit(ApiKey::Metadata),
        Err(NotLoggedIn::TooEarly(ApiKey::Metadata))
    );
    assert_eq!(server.choose(&login, "PLAIN"), Err(ErrorCode::IllegalSaslState));
    assert!(login.has_failed());
    let login = server.login();
    assert_eq!(
        server.choose(&login, "GSSAPI"),
        Err(ErrorCode::UnsupportedSaslMechanism)
    );
    assert!(login.has_failed());
    let login = server.login();
    let early = server.step(&login, "\0alice\0wonderland").unwrap();
    assert!(early.is_none() && login.has_failed(), "no mechanism was chosen");
}

#[test]
fn bare_messages_follow_the_oldest_handshake() {
    let server = Server::with_plain();
    let login = server.login();
    login.choose_mechanism("PLAIN", 0, server.clock.mono()).unwrap();
    assert!(login.awaits_bare_message());
    server.step(&login, "\0alice\0wonderland").unwrap().unwrap();
    assert!(!login.awaits_bare_message() && login.is_done());
}

#[test]
fn a_session_ends_unless_the_same_client_authenticates_again() {
    let server = Server::with_plain();
    let admit = |login: &Login| login.admit(ApiKey::Metadata, &server.clock);
    let logged_in = || {
        let login = server.login();
        let answer = server.plain(&login, "alice", "wonderland").unwrap();
        assert_eq!(answer.session_lifetime_ms, 10_000);
        login
    };
    let login = logged_in();
    // The client may re-authenticate right after the login, but not twice in a second.
    server.plain(&login, "alice", "wonderland").unwrap();
    server.hand.advance(Duration::from_millis(999));
    assert_eq!(server.choose(&login, "PLAIN"), Err(ErrorCode::IllegalSaslState));
    server.hand.advance(Duration::from_millis(1));
    server.plain(&login, "alice", "wonderland").unwrap();
    server.hand.advance(Duration::from_secs(9));
    assert_eq!(admit(&login), Ok(()));
    server.plain(&login, "alice", "wonderland").unwrap();
    server.hand.advance(Duration::from_secs(9));
    assert_eq!(admit(&login), Ok(()));
    server.hand.advance(Duration::from_secs(1));
    assert_eq!(admit(&login), Err(NotLoggedIn::Expired));

    let login = logged_in();
    server.hand.advance(Duration::from_secs(5));
    assert!(
        server.plain(&login, "bob", "builder").is_err(),
        "a different user"
    );
    assert_eq!((name(&login), login.has_failed()), ("User:alice", true));

    let login = logged_in();
    server.hand.advance(Duration::from_secs(5));
    assert_eq!(
        server.choose(&login, SCRAM),
        Err(ErrorCode::UnsupportedSaslMechanism)
    );
}

#[test]
fn each_mechanism_may_have_sessions_of_its_own() {
    let sasl = sasl(&[
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"),
        ("listener.name.clients.plain.sasl.jaas.config", USERS),
        ("listener.name.clients.connections.max.reauth.ms", "10000"),
        ("listener.name.clients.plain.connections.max.reauth.ms", "5000"),
        (
            "listener.name.clients.scram-sha-512.connections.max.reauth.ms",
            "0",
        ),
    ]);
    let sasl = sasl.unwrap();
    assert_eq!(sasl.session_max("PLAIN"), Some(Duration::from_secs(5)));
    assert_eq!(sasl.session_max(SCRAM), Some(Duration::from_secs(10)));
    assert_eq!(sasl.session_max("SCRAM-SHA-512"), None);
}

#[test]
fn users_may_be_in_a_jaas_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("jaas.conf");
    let unset = "module required user_carl=\"${CARL}\";";
    write(
        &file,
        format!("clients.KafkaServer {{ {USERS} {unset} }};\nKafkaServer {{ module required; }};"),
    )
    .unwrap();
    let settings = [
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("strom.jaas.file", file.to_str().unwrap()),
    ];
    let server = Server::new(&settings, Vec::new());
    server.plain(&server.login(), "bob", "builder").unwrap();
    assert!(
        server.plain(&server.login(), "carl", "${CARL}").is_err(),
        "his password is not set"
    );
    // As in Kafka, `sasl.jaas.config` without a mechanism does not override the file, and with a mechanism it does.
    let line = "x.PlainLoginModule required user_eve=\"forgotten\";";
    let with = |key: &str, file: &str| {
        Server::new(&[settings[0], ("strom.jaas.file", file), (key, line)], Vec::new())
    };
    for (key, lets_in) in [
        ("sasl.jaas.config", ("bob", "builder")),
        ("listener.name.clients.sasl.jaas.config", ("bob", "builder")),
        (
            "listener.name.clients.plain.sasl.jaas.config",
            ("eve", "forgotten"),
        ),
    ] {
        let server = with(key, settings[1].1);
        for user in [("bob", "builder"), ("eve", "forgotten")] {
            let answer = server.plain(&server.login(), user.0, user.1);
            assert_eq!(answer.is_ok(), user == lets_in, "{key}: {}", user.0);
        }
    }
    // If the file has no users, those of `sasl.jaas.config` apply.
    for (path, text) in [
        ("clients.conf", "KafkaClient { a.PlainLoginModule required; };"),
        ("missing.conf", ""),
    ] {
        let file = dir.path().join(path);
        if !text.is_empty() {
            write(&file, text).unwrap();
        }
        let server = with("sasl.jaas.config", file.to_str().unwrap());
        server.plain(&server.login(), "eve", "forgotten").unwrap();
    }
    let unset = [
        settings[0],
        ("sasl.jaas.config", "module required user_alice=\"\";"),
    ];
    assert!(sasl(&unset).is_err(), "an empty password is not accepted");
    let nobody = sasl(&settings[..1]).err().unwrap().to_string();
    assert!(
        nobody.contains("listener.name.clients.plain.sasl.jaas.config"),
        "{nobody}"
    );
}
