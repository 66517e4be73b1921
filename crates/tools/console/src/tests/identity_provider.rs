//! An identity provider in the test process. It signs tokens and checks the requests of the console.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use percent_encoding::percent_decode_str;
use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};
use strom_locks::Mutex;
use strom_security::oauth_bearer::code_challenge;
use strom_tasks::Clock;
use tokio::net::TcpListener;

use crate::error::Json;
use crate::{OidcConfig, Properties};

/// Lifetime of the tokens.
pub(super) const TOKEN_SECONDS: i64 = 300;

/// What the provider does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Healthy,
    /// Responds with an error to all requests.
    Failing,
    /// Has ended the sessions of all users.
    Refusing,
}

pub(super) struct IdentityProvider {
    pub(super) issuer: String,
    clock: Clock,
    key: Ed25519KeyPair,
    state: Mutex<ProviderState>,
}

struct ProviderState {
    mode: Mode,
    /// The nonce and the code challenge of each login.
    codes: BTreeMap<String, (String, String)>,
    /// Number of access tokens so far.
    issued: usize,
}

/// Decodes a query string or form.
pub(super) fn parameters(text: &str) -> BTreeMap<String, String> {
    let decode = |part: &str| percent_decode_str(part).decode_utf8().unwrap().into_owned();
    let pairs = text.split('&').map(|pair| pair.split_once('=').unwrap());
    pairs.map(|(name, value)| (decode(name), decode(value))).collect()
}

impl IdentityProvider {
    pub(super) async fn start(clock: Clock) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let key = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
        let provider = Arc::new(IdentityProvider {
            issuer: format!("http://{}/realms/company", listener.local_addr().unwrap()),
            clock,
            key: Ed25519KeyPair::from_pkcs8(key.as_ref()).unwrap(),
            state: Mutex::new(ProviderState {
                mode: Mode::Healthy,
                codes: BTreeMap::new(),
                issued: 0,
            }),
        });
        let routes = Router::new()
            .route("/realms/company/.well-known/openid-configuration", get(discovery))
            .route("/realms/company/keys", get(keys))
            .route("/realms/company/token", post(token))
            .with_state(Arc::clone(&provider));
        tokio::spawn(async move { axum::serve(listener, routes).await });
        provider
    }

    pub(super) fn set_mode(&self, mode: Mode) {
        self.state.lock().mode = mode;
    }

    /// The settings of the console.
    pub(super) fn config(&self) -> OidcConfig {
        let text = format!(
            "oidc.issuer={}\noidc.client.id=console\noidc.client.secret=s/cret\noidc.redirect.url=http://localhost:8080/\n",
            self.issuer
        );
        OidcConfig::of(&Properties::parse(&text), None).unwrap()
    }

    /// Logs a user in on the page at `url`. Returns the parameters that the browser takes back to the console.
    pub(super) fn approve(&self, url: &str) -> Value {
        let (page, query) = url.split_once('?').unwrap();
        assert_eq!(page, format!("{}/auth", self.issuer));
        let query = parameters(query);
        assert_eq!(query["response_type"], "code");
        assert_eq!(query["client_id"], "console");
        assert_eq!(query["redirect_uri"], "http://localhost:8080/");
        assert_eq!(query["code_challenge_method"], "S256");
        assert!(query["scope"].contains("openid"));
        let code = format!("code-{}", query["state"]);
        let secrets = (query["nonce"].clone(), query["code_challenge"].clone());
        self.state.lock().codes.insert(code.clone(), secrets);
        json!({"state": query["state"], "code": code})
    }

    fn sign(&self, claims: &Value) -> String {
        let encode = |part: &[u8]| URL_SAFE_NO_PAD.encode(part);
        let header = json!({"alg": "EdDSA", "kid": "1"}).to_string();
        let signed = format!(
            "{}.{}",
            encode(header.as_bytes()),
            encode(claims.to_string().as_bytes())
        );
        let signature = self.key.sign(signed.as_bytes());
        format!("{signed}.{}", encode(signature.as_ref()))
    }

    /// Access tokens are opaque to the console.
    fn tokens(&self, nonce: Option<&str>) -> Value {
        let now = self.clock.wall().0 / 1000;
        let mut claims = json!({
            "iss": self.issuer, "aud": ["console"], "sub": "f:1:alice", "preferred_username": "alice",
            "iat": now, "exp": now + TOKEN_SECONDS,
        });
        if let Some(nonce) = nonce {
            claims["nonce"] = nonce.into();
        }
        let mut state = self.state.lock();
        state.issued += 1;
        json!({
            "access_token": format!("access-{}", state.issued), "token_type": "Bearer", "expires_in": TOKEN_SECONDS,
            "refresh_token": format!("refresh-{}", state.issued), "id_token": self.sign(&claims),
        })
    }
}

type Provider = State<Arc<IdentityProvider>>;

async fn discovery(State(provider): Provider) -> Response {
    if provider.state.lock().mode == Mode::Failing {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    let issuer = &provider.issuer;
    let found = json!({
        "issuer": issuer,
        "authorization_endpoint": format!("{issuer}/auth"),
        "token_endpoint": format!("{issuer}/token"),
        "jwks_uri": format!("{issuer}/keys"),
        "end_session_endpoint": format!("{issuer}/logout"),
        "token_endpoint_auth_methods_supported": ["private_key_jwt", "client_secret_basic"],
    });
    Json(found).into_response()
}

async fn keys(State(provider): Provider) -> Json<Value> {
    let key = URL_SAFE_NO_PAD.encode(provider.key.public_key());
    Json(json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "1", "use": "sig", "x": key}]}))
}

fn refusal(error: &str) -> Response {
    let body = json!({"error": error, "error_description": "as the test demands"});
    (StatusCode::BAD_REQUEST, Json(body)).into_response()
}

async fn token(State(provider): Provider, headers: HeaderMap, request: Request<Body>) -> Response {
    let body = to_bytes(request.into_body(), 1 << 16).await.unwrap();
    let form = parameters(std::str::from_utf8(&body).unwrap());
    let login = format!("Basic {}", STANDARD.encode("console:s%2Fcret"));
    if headers[header::AUTHORIZATION] != login {
        return refusal("invalid_client");
    }
    if provider.state.lock().mode == Mode::Refusing {
        return refusal("invalid_grant");
    }
    if form["grant_type"] == "refresh_token" {
        return match form["refresh_token"].starts_with("refresh-") {
            true => Json(provider.tokens(None)).into_response(),
            false => refusal("invalid_grant"),
        };
    }
    assert_eq!(form["redirect_uri"], "http://localhost:8080/");
    let issued = provider.state.lock().codes.remove(&form["code"]);
    match issued {
        Some((nonce, challenge)) if challenge == code_challenge(&form["code_verifier"]) => {
            Json(provider.tokens(Some(&nonce))).into_response()
        }
        _ => refusal("invalid_grant"),
    }
}
