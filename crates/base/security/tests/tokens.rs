//! Tests that only valid bearer tokens are accepted.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair, EcdsaSigningAlgorithm,
    Ed25519KeyPair, KeyPair,
};
use serde_json::{Value, json};
use strom_security::oauth_bearer::{InvalidKeySet, KeySet, Token, TokenError, TokenVerifier};

const NOW_MS: i64 = 1_700_000_000_000;

fn encode(data: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(data)
}

/// An identity provider.
struct Issuer(EcdsaKeyPair);

impl Issuer {
    fn new(algorithm: &'static EcdsaSigningAlgorithm) -> Self {
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::generate_pkcs8(algorithm, &random).expect("valid");
        Issuer(EcdsaKeyPair::from_pkcs8(algorithm, key.as_ref(), &random).expect("valid"))
    }

    fn key(&self, curve: &str) -> Value {
        let point = &self.0.public_key().as_ref()[1..];
        let (x, y) = point.split_at(point.len() / 2);
        json!({"kty": "EC", "crv": curve, "kid": "1", "use": "sig", "x": encode(x), "y": encode(y)})
    }

    fn keys(&self) -> KeySet {
        key_set(&[self.key("P-256")]).expect("valid")
    }

    fn sign(&self, header: &Value, claims: &Value) -> String {
        let signed = unsigned(header, claims);
        let signature = self
            .0
            .sign(&SystemRandom::new(), signed.as_bytes())
            .expect("valid");
        format!("{signed}.{}", encode(signature))
    }
}

fn key_set(keys: &[Value]) -> Result<KeySet, InvalidKeySet> {
    KeySet::parse(&json!({"keys": keys}).to_string())
}

fn unsigned(header: &Value, claims: &Value) -> String {
    format!("{}.{}", encode(header.to_string()), encode(claims.to_string()))
}

fn header() -> Value {
    json!({"alg": "ES256", "typ": "JWT", "kid": "1"})
}

fn claims() -> Value {
    json!({
        "iss": "https://idp", "aud": ["web", "kafka"], "sub": "alice", "scope": "read write",
        "exp": NOW_MS / 1_000 + 60, "nbf": NOW_MS / 1_000 - 60, "iat": NOW_MS / 1_000 - 60,
    })
}

fn with(mut object: Value, name: &str, value: Value) -> Value {
    object[name] = value;
    object
}

fn without(mut object: Value, name: &str) -> Value {
    object.as_object_mut().expect("valid").remove(name);
    object
}

fn verifier() -> TokenVerifier {
    TokenVerifier {
        issuer: Some("https://idp".to_owned()),
        audience: vec!["kafka".to_owned()],
        ..TokenVerifier::default()
    }
}

#[test]
fn valid_tokens_are_accepted() {
    let issuer = Issuer::new(&ECDSA_P256_SHA256_FIXED_SIGNING);
    let token = issuer.sign(&header(), &claims());
    let expected = Token {
        principal: "alice".to_owned(),
        scope: vec!["read".to_owned(), "write".to_owned()],
        expires_ms: NOW_MS + 60_000,
    };
    assert_eq!(verifier().verify(&token, &issuer.keys(), NOW_MS), Ok(expected));
    let named = TokenVerifier {
        subject_claim: "client".to_owned(),
        scope_claim: "scp".to_owned(),
        ..verifier()
    };
    let claims = with(with(claims(), "client", json!("app")), "scp", json!(["a", "b"]));
    let token = issuer.sign(&without(header(), "kid"), &claims);
    let token = named.verify(&token, &issuer.keys(), NOW_MS).unwrap();
    assert_eq!((token.principal.as_str(), token.scope.len()), ("app", 2));
}

#[test]
fn every_required_claim_needs_one_of_its_values() {
    let required = [
        ("email_verified", vec!["true"]),
        ("hd", vec!["example.com", "example.org"]),
        ("tenant", vec!["7"]),
    ];
    let required = required.map(|(name, values)| {
        (
            name.to_owned(),
            values.into_iter().map(str::to_owned).collect::<Vec<_>>(),
        )
    });
    let verifier = TokenVerifier {
        required_claims: required.into(),
        ..verifier()
    };
    let check = |claims: Value| verifier.check(claims.as_object().unwrap(), NOW_MS).map(drop);
    let valid = with(claims(), "email_verified", json!(true));
    let valid = with(with(valid, "hd", json!("example.org")), "tenant", json!([3, 7]));
    assert_eq!(check(valid.clone()), Ok(()));
    for (name, value) in [
        ("hd", json!("example.com.other")),
        ("hd", json!({"example.com": true})),
        ("hd", Value::Null),
        ("email_verified", json!(false)),
        ("tenant", json!([70])),
    ] {
        let refused = Err(TokenError::RequiredClaim(name.to_owned()));
        assert_eq!(check(with(valid.clone(), name, value)), refused);
        assert_eq!(check(without(valid.clone(), name)), refused);
    }
}

#[test]
fn tokens_with_invalid_claims_are_refused() {
    let issuer = Issuer::new(&ECDSA_P256_SHA256_FIXED_SIGNING);
    let claim = |name: &str| TokenError::Claim(name.to_owned());
    let seconds = |offset: i64| json!(NOW_MS / 1_000 + offset);
    for (claims, error) in [
        (with(claims(), "exp", seconds(-30)), TokenError::Expired),
        (with(claims(), "exp", json!(-1e300)), TokenError::Expired),
        (with(claims(), "exp", json!("never")), claim("exp")),
        (without(claims(), "exp"), claim("exp")),
        (without(claims(), "iat"), claim("iat")),
        (with(claims(), "iat", json!("now")), claim("iat")),
        (with(claims(), "nbf", seconds(31)), TokenError::NotYetValid),
        (with(claims(), "nbf", Value::Null), claim("nbf")),
        (
            with(claims(), "iss", json!("https://idp.evil")),
            TokenError::Issuer,
        ),
        (without(claims(), "iss"), TokenError::Issuer),
        (with(claims(), "aud", json!("web")), TokenError::Audience),
        (with(claims(), "aud", json!([])), TokenError::Audience),
        (without(claims(), "aud"), TokenError::Audience),
        (with(claims(), "sub", json!(" ")), claim("sub")),
        (with(claims(), "sub", json!(["alice"])), claim("sub")),
        (without(claims(), "sub"), claim("sub")),
        (json!([]), TokenError::Malformed),
    ] {
        let token = issuer.sign(&header(), &claims);
        assert_eq!(
            verifier().verify(&token, &issuer.keys(), NOW_MS),
            Err(error),
            "{claims}"
        );
    }
    // The clocks may differ by 30 seconds.
    for claims in [
        with(claims(), "exp", seconds(-29)),
        with(claims(), "nbf", seconds(30)),
    ] {
        let token = issuer.sign(&header(), &claims);
        assert!(
            verifier().verify(&token, &issuer.keys(), NOW_MS).is_ok(),
            "{claims}"
        );
    }
    // Without an expected audience, tokens must not have one.
    let anyone = TokenVerifier::default();
    let token = issuer.sign(&header(), &claims());
    assert_eq!(
        anyone.verify(&token, &issuer.keys(), NOW_MS),
        Err(TokenError::Audience)
    );
    let token = issuer.sign(&header(), &without(claims(), "aud"));
    assert!(anyone.verify(&token, &issuer.keys(), NOW_MS).is_ok());
}

#[test]
fn tokens_need_a_signature_by_a_known_key() {
    let (issuer, other) = (
        Issuer::new(&ECDSA_P256_SHA256_FIXED_SIGNING),
        Issuer::new(&ECDSA_P256_SHA256_FIXED_SIGNING),
    );
    let verify = |token: &str| verifier().verify(token, &issuer.keys(), NOW_MS).unwrap_err();
    for none in ["none", "None", "", "ES512"] {
        let header = with(header(), "alg", json!(none));
        assert_eq!(
            verify(&format!("{}.", unsigned(&header, &claims()))),
            TokenError::Algorithm
        );
        assert_eq!(verify(&issuer.sign(&header, &claims())), TokenError::Algorithm);
    }
    // An HMAC with the public key as the secret.
    let signed = unsigned(&with(header(), "alg", json!("HS256")), &claims());
    let key = hmac::Key::new(hmac::HMAC_SHA256, issuer.0.public_key().as_ref());
    let forged = format!("{signed}.{}", encode(hmac::sign(&key, signed.as_bytes())));
    assert_eq!(verify(&forged), TokenError::Algorithm);

    assert_eq!(verify(&other.sign(&header(), &claims())), TokenError::Signature);
    assert_eq!(
        verify(&other.sign(&without(header(), "kid"), &claims())),
        TokenError::Signature
    );
    for kid in ["2", "../../../dev/null", "1' OR '1'='1"] {
        let token = issuer.sign(&with(header(), "kid", json!(kid)), &claims());
        assert_eq!(verify(&token), TokenError::UnknownKey);
    }
    assert_eq!(
        verify(&issuer.sign(&with(header(), "alg", json!("RS256")), &claims())),
        TokenError::UnknownKey
    );
    assert_eq!(
        verify(&issuer.sign(&with(header(), "crit", json!(["exp"])), &claims())),
        TokenError::Algorithm
    );

    let token = issuer.sign(&header(), &claims());
    let signature = token.rsplit_once('.').unwrap().1;
    let admin = unsigned(&header(), &with(claims(), "sub", json!("admin")));
    assert_eq!(verify(&format!("{admin}.{signature}")), TokenError::Signature);
    assert_eq!(
        verify(&format!("{}.", token.rsplit_once('.').unwrap().0)),
        TokenError::Signature
    );
}

#[test]
fn malformed_tokens_are_refused() {
    let issuer = Issuer::new(&ECDSA_P256_SHA256_FIXED_SIGNING);
    let long = issuer.sign(&header(), &with(claims(), "x", json!("x".repeat(1 << 20))));
    for token in ["", ".", "..", "a.b.c", "a.b.c.d", "e30.e30", &long] {
        let error = verifier().verify(token, &issuer.keys(), NOW_MS).unwrap_err();
        assert!(
            matches!(error, TokenError::Malformed | TokenError::Algorithm),
            "{error}"
        );
    }
}

/// Fails if any crate switches on the feature `raw_value` of `serde_json`.
#[test]
fn json_in_a_string_is_not_parsed() {
    let issuer = Issuer::new(&ECDSA_P256_SHA256_FIXED_SIGNING);
    let nested = json!({ "$serde_json::private::RawValue": "[" });
    let token = issuer.sign(&with(header(), "x", nested), &claims());
    verifier().verify(&token, &issuer.keys(), NOW_MS).unwrap();
}

#[test]
fn key_sets_need_a_usable_key() {
    let key = Issuer::new(&ECDSA_P256_SHA256_FIXED_SIGNING).key("P-256");
    for useless in [
        json!({"kty": "oct", "k": "c2VjcmV0"}),
        json!({"kty": "EC", "crv": "P-256", "x": "AA", "y": "AA"}),
        json!({"kty": "RSA"}),
        json!("key"),
        with(key.clone(), "use", json!("enc")),
        with(key.clone(), "alg", json!("HS256")),
    ] {
        assert_eq!(
            key_set(std::slice::from_ref(&useless)).unwrap_err(),
            InvalidKeySet::NoKey,
            "{useless}"
        );
        assert!(key_set(&[useless, key.clone()]).is_ok());
    }
    assert_eq!(key_set(&[]).unwrap_err(), InvalidKeySet::NoKey);
    assert_eq!(key_set(&vec![key; 65]).unwrap_err(), InvalidKeySet::TooManyKeys);
    for text in ["", "{}", "[]", "{\"keys\": 1}"] {
        assert_eq!(KeySet::parse(text).unwrap_err(), InvalidKeySet::Malformed);
    }
    let commented = KeySet::parse("{\n// keys\n}").unwrap_err();
    assert_eq!(commented, InvalidKeySet::Syntax { line: 2, column: 1 });
}

#[test]
fn other_types_of_keys_are_supported() {
    let p384 = Issuer::new(&ECDSA_P384_SHA384_FIXED_SIGNING);
    let header = |algorithm: &str| json!({"alg": algorithm});
    let keys = key_set(&[p384.key("P-384")]).unwrap();
    assert!(
        verifier()
            .verify(&p384.sign(&header("ES384"), &claims()), &keys, NOW_MS)
            .is_ok()
    );

    let key = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
    let key = Ed25519KeyPair::from_pkcs8(key.as_ref()).unwrap();
    let keys = key_set(&[json!({"kty": "OKP", "crv": "Ed25519", "x": encode(key.public_key())})]).unwrap();
    let signed = unsigned(&header("EdDSA"), &claims());
    let token = format!("{signed}.{}", encode(key.sign(signed.as_bytes())));
    assert!(verifier().verify(&token, &keys, NOW_MS).is_ok());
}

/// RFC 7515, appendix A.2. Its claims are an issuer and an expiry.
#[test]
fn the_rfcs_rsa_example_works() {
    let n = "ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHmfHQp-Vaw-4qPCJrcS2mJPMEzP1Pt0Bm4d4QlL\
             -yRT-SFd2lZS-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGzjb_7OMg0LOL-bSf63kpaSHSXndS5z5rexMdbBYUsLA9e\
             -KXBdQOS-UTo7WTBEMa2R2CapHg665xsmtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6_I5IhlJH7aGhyxXFvUK-DWNmoudF8NAco9\
             _h9iaGNj8q2ethFkMLs91kzk2PAcDTW9gb54h4FRWyuXpoQ";
    let token = "eyJhbGciOiJSUzI1NiJ9\
                 .eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ\
                 .cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_lF5YKt_O8W2Fp5jujG\
                 bds9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0G\
                 arZRmB_eSN9383LcOLn6_dO--xi12jzDwusC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgG\
                 Y9Fs98rqVt5AXLIhWkWywlVmtVrBp0igcN_IoypGlUPQGe77Rw";
    let keys = key_set(&[json!({"kty": "RSA", "n": n, "e": "AQAB"})]).unwrap();
    let verifier = TokenVerifier {
        subject_claim: "iss".to_owned(),
        ..TokenVerifier::default()
    };
    // The token has no `iat` claim, which is checked after the signature.
    let no_issue = TokenError::Claim("iat".to_owned());
    assert_eq!(verifier.verify(token, &keys, 1_300_819_379_000), Err(no_issue));
    assert_eq!(
        verifier.verify(token, &keys, 1_300_819_410_000),
        Err(TokenError::Expired)
    );
    let changed = token.replacen(".cC4hi", ".cC4hj", 1);
    assert_eq!(
        verifier.verify(&changed, &keys, 1_300_819_379_000),
        Err(TokenError::Signature)
    );
}
