//! Tests of JWTs from an identity provider.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use credentials::{Error, JwtOptions, JwtRules, Jwts};
use environment::{Environment, real};
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ED25519, PublicKeyData};
use serde_json::{Value, json};

use crate::manual_clock::{ManualClock, START_MS as NOW_MS};

struct Provider {
    key: KeyPair,
    id: &'static str,
}

impl Provider {
    fn new(id: &'static str) -> Provider {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        Provider { key, id }
    }

    /// Returns the public key in the form that providers publish.
    fn jwk(&self) -> Value {
        let point = self.key.der_bytes();
        let (x, y) = (base64url(&point[1..33]), base64url(&point[33..65]));
        json!({"kty": "EC", "crv": "P-256", "use": "sig", "alg": "ES256", "kid": self.id, "x": x, "y": y})
    }

    fn sign(&self, claims: &Value) -> String {
        let key = EncodingKey::from_ec_pem(self.key.serialize_pem().as_bytes()).unwrap();
        let head = Header {
            kid: Some(self.id.to_owned()),
            ..Header::new(Algorithm::ES256)
        };
        encode(&head, claims, &key).unwrap()
    }
}

fn base64url(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let bits: String = bytes.iter().map(|byte| format!("{byte:08b}")).collect();
    let digit = |bits: &[u8]| {
        let text = format!("{:0<6}", String::from_utf8_lossy(bits));
        char::from(DIGITS[usize::from_str_radix(&text, 2).unwrap()])
    };
    bits.as_bytes().chunks(6).map(digit).collect()
}

fn claims() -> Value {
    json!({
        "iss": "https://id.example", "aud": ["seachange", "other"], "sub": "ada", "exp": NOW_MS / 1000 + 600,
        "groups": ["ops", "audit"], "realm_access": {"roles": ["boss"]}
    })
}

struct Fixture {
    directory: tempfile::TempDir,
    clock: Arc<ManualClock>,
    client_ids: Vec<String>,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture {
            directory: tempfile::tempdir().unwrap(),
            clock: Arc::default(),
            client_ids: Vec::new(),
        }
    }

    fn open(&self, keys: &str) -> Result<Arc<Jwts>, Error> {
        self.open_with(keys, "sub", "groups")
    }

    fn open_with(&self, keys: &str, principal: &str, groups: &str) -> Result<Arc<Jwts>, Error> {
        let path = self.directory.path().join("keys");
        std::fs::write(&path, keys).unwrap();
        let environment = Environment {
            clock: self.clock.clone(),
            ..real::environment()
        };
        let rules = JwtRules {
            principal: principal.into(),
            groups: groups.into(),
            ..rules(path)
        };
        let options = JwtOptions {
            client_ids: self.client_ids.clone(),
            ..JwtOptions::default()
        };
        Jwts::open_with(&environment, rules, options)
    }
}

fn rules(keys: impl Into<std::path::PathBuf>) -> JwtRules {
    JwtRules {
        keys: keys.into(),
        issuer: "https://id.example".into(),
        audience: "seachange".into(),
        principal: "sub".into(),
        groups: "groups".into(),
    }
}

#[tokio::test]
async fn signed_token_is_accepted_until_expiry() {
    let (fixture, provider) = (Fixture::new(), Provider::new("one"));
    let keys = json!({"keys": [{"kty": "oct", "k": "c2VjcmV0"}, {"kty": "made-up"}, provider.jwk()]});
    let jwts = fixture.open(&keys.to_string()).unwrap();
    let token = provider.sign(&claims());
    let holder = jwts.read(&token).unwrap();
    assert_eq!(holder.name, "ada");
    assert_eq!(holder.groups, ["ops", "audit"].map(str::to_owned).into());
    assert_eq!(holder.expires_ms, NOW_MS + 600_000);
    let within = fixture
        .open_with(&keys.to_string(), "sub", "realm_access.roles")
        .unwrap();
    assert_eq!(within.read(&token).unwrap().groups, ["boss".to_owned()].into());
    fixture.clock.0.store(600_000, Ordering::Relaxed);
    assert!(jwts.read(&token).unwrap_err().contains("expired"));
}

#[tokio::test]
async fn invalid_claims_and_signatures_are_rejected() {
    let (fixture, provider) = (Fixture::new(), Provider::new("one"));
    let jwts = fixture.open(&provider.jwk().to_string()).unwrap();
    let with = |change: &dyn Fn(&mut Value)| {
        let mut claims = claims();
        change(&mut claims);
        jwts.read(&provider.sign(&claims))
    };
    assert!(with(&|_| {}).is_ok());
    let others: [&dyn Fn(&mut Value); 6] = [
        &|claims| claims["iss"] = json!("https://evil.example"),
        &|claims| claims["aud"] = json!("other"),
        &|claims| drop(claims.as_object_mut().unwrap().remove("aud")),
        &|claims| drop(claims.as_object_mut().unwrap().remove("exp")),
        &|claims| drop(claims.as_object_mut().unwrap().remove("sub")),
        &|claims| claims["nbf"] = json!(NOW_MS / 1000 + 61),
    ];
    for (number, other) in others.into_iter().enumerate() {
        assert!(with(other).is_err(), "{number}");
    }
    assert!(with(&|claims| claims["nbf"] = json!(NOW_MS / 1000 + 60)).is_ok());
    // A matching key id is not enough, and the public key must not be usable as an HMAC secret.
    assert!(jwts.read(&Provider::new("one").sign(&claims())).is_err());
    let public = EncodingKey::from_secret(provider.key.public_key_pem().as_bytes()).unwrap();
    assert!(
        jwts.read(&encode(&Header::default(), &claims(), &public).unwrap())
            .is_err()
    );
    let unsigned = "eyJhbGciOiJub25lIn0.eyJzdWIiOiJhZGEifQ.";
    for text in ["", "a.b.c", "word", unsigned] {
        assert!(jwts.read(text).is_err(), "{text}");
    }
}

#[tokio::test]
async fn key_files_are_parsed_and_reloaded() {
    let (fixture, first, second) = (Fixture::new(), Provider::new("one"), Provider::new("two"));
    let pem = first.key.public_key_pem();
    let ed = KeyPair::generate_for(&PKCS_ED25519).unwrap().public_key_pem();
    for text in [
        pem.clone(),
        format!("\u{feff}{}", pem.replace('\n', "\r\n")),
        format!("{ed}\n{pem}"),
        format!("\u{feff}{}", first.jwk()),
    ] {
        let jwts = fixture.open(&text).unwrap();
        assert!(jwts.read(&first.sign(&claims())).is_ok(), "{text}");
    }
    for (text, expected) in [
        (first.key.serialize_pem(), "private key"),
        (String::new(), "openid-configuration"),
        (
            json!({"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}).to_string(),
            "public key for verifying JWTs",
        ),
    ] {
        let error = fixture.open(&text).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    let jwts = fixture.open(&first.jwk().to_string()).unwrap();
    let path = fixture.directory.path().join("keys");
    std::fs::write(&path, second.jwk().to_string()).unwrap();
    assert!(
        jwts.read(&second.sign(&claims())).is_err(),
        "the reload interval has not elapsed"
    );
    fixture.clock.0.store(1000, Ordering::Relaxed);
    assert!(jwts.read(&second.sign(&claims())).is_ok());
    std::fs::write(&path, "half").unwrap();
    fixture.clock.0.store(2000, Ordering::Relaxed);
    assert!(
        jwts.read(&second.sign(&claims())).is_ok(),
        "the previous keys stay in use"
    );
}

#[tokio::test]
async fn unverified_email_is_not_a_principal() {
    let (fixture, provider) = (Fixture::new(), Provider::new("one"));
    let email = "ada@id.example";
    for (principal, more, is_accepted) in [
        ("email", json!({}), true),
        ("email", json!({"email_verified": true}), true),
        ("email", json!({"email_verified": "true"}), true),
        ("email", json!({"email_verified": false}), false),
        ("email", json!({"xms_edov": false}), false),
        ("email", json!({"email_verified": "false"}), false),
        ("email", json!({"email_verified": null}), false),
        (
            "user.email",
            json!({"user": {"email": email, "email_verified": false}}),
            false,
        ),
        (
            "phone_number",
            json!({"phone_number": "+1", "phone_number_verified": false}),
            false,
        ),
        (
            "login",
            json!({"login": "Ada@id.example", "email_verified": false}),
            false,
        ),
        ("login", json!({"login": "ada", "email_verified": false}), true),
        ("sub", json!({"sub": email, "email_verified": false}), true),
    ] {
        let jwts = fixture
            .open_with(&provider.jwk().to_string(), principal, "groups")
            .unwrap();
        let mut claims = claims();
        claims["email"] = json!(email);
        claims
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        let holder = jwts.read(&provider.sign(&claims));
        assert_eq!(holder.is_ok(), is_accepted, "{principal}, {more}: {holder:?}");
    }
}

#[tokio::test]
async fn header_cannot_overflow_the_stack() {
    let fixture = Fixture::new();
    let jwts = fixture.open(&Provider::new("one").jwk().to_string()).unwrap();
    let nested = (0..100).fold("1".to_owned(), |inner, _| {
        let escaped = inner.replace('\\', "\\u005c").replace('"', "\\u0022");
        let (open, close) = ("[".repeat(120), "]".repeat(120));
        format!(r#"{open}{{"{}":"{escaped}"}}{close}"#, json::RESERVED_KEY)
    });
    // The duplicate hides the first member from a check of the parsed header.
    let header = format!(r#"{{"alg":"ES256","x":{nested},"x":1}}"#);
    assert!(jwts.read(&format!("{}.e30.AA", base64url(header.as_bytes()))).is_err());
}

#[tokio::test]
async fn pointer_selects_claims_with_dots() {
    let (fixture, provider, mut claims) = (Fixture::new(), Provider::new("one"), claims());
    claims["kubernetes.io"] = json!({"namespace": "shop"});
    claims["kubernetes"] = json!({"io": {"namespace": "nested"}});
    claims["https://id.example/a~b"] = json!({"my.app": ["escaped"]});
    claims["https://id.example/roles"] = json!(["literal"]);
    for (path, expected) in [
        ("/kubernetes.io/namespace", &["shop"][..]),
        ("kubernetes.io.namespace", &["nested"]),
        ("/https:~1~1id.example~1a~0b/my.app", &["escaped"]),
        ("https://id.example/roles", &["literal"]),
        ("/groups", &["audit", "ops"]),
        ("/kubernetes.io/none", &[]),
        ("/", &[]),
    ] {
        let jwts = fixture.open_with(&provider.jwk().to_string(), "sub", path).unwrap();
        let groups = jwts.read(&provider.sign(&claims)).unwrap().groups;
        assert_eq!(Vec::from_iter(groups), expected, "{path}");
    }
    claims["user.info"] = json!({"email": "ada@id.example", "email_verified": false});
    let jwts = fixture.open_with(&provider.jwk().to_string(), "/user.info/email", "groups");
    assert!(
        jwts.unwrap()
            .read(&provider.sign(&claims))
            .unwrap_err()
            .contains("verified")
    );
}

#[tokio::test]
async fn client_id_replaces_only_a_missing_audience() {
    let (mut fixture, provider) = (Fixture::new(), Provider::new("one"));
    let without_setting = fixture.open(&provider.jwk().to_string()).unwrap();
    fixture.client_ids = vec!["till".to_owned()];
    let jwts = fixture.open(&provider.jwk().to_string()).unwrap();
    let token = |more: &Value| {
        let mut claims = claims().as_object().unwrap().clone();
        claims.remove("aud");
        claims.extend(more.as_object().unwrap().clone());
        provider.sign(&claims.into())
    };
    for (more, is_accepted) in [
        (json!({"client_id": "till"}), true),
        (json!({"client_id": "other", "aud": "seachange"}), true),
        (json!({"client_id": "other"}), false),
        (json!({"client_id": ["till"]}), false),
        (json!({}), false),
        (json!({"client_id": "till", "aud": "other"}), false),
        (json!({"client_id": "till", "aud": []}), false),
        (json!({"client_id": "till", "aud": null}), false),
        (json!({"client_id": "till", "aud": 7}), false),
    ] {
        assert_eq!(jwts.read(&token(&more)).is_ok(), is_accepted, "{more}");
    }
    assert!(without_setting.read(&token(&json!({"client_id": "till"}))).is_err());
}

/// Opening a verifier does not connect to the URL.
#[tokio::test]
async fn downloaded_keys_replace_earlier_ones() {
    let environment = Environment {
        clock: Arc::new(ManualClock::default()),
        ..real::environment()
    };
    let error = Jwts::open(&environment, rules("http://id.example/keys")).unwrap_err();
    assert!(error.to_string().contains("https://"), "{error}");
    let jwts = Jwts::open(&environment, rules("http://127.0.0.1:1/keys")).unwrap();
    let (remote, [first, second]) = (jwts.remote_keys().unwrap(), ["one", "two"].map(Provider::new));
    let (token, mut foreign) = (first.sign(&claims()), claims());
    foreign["iss"] = json!("https://proxy.example");
    assert!(jwts.lacks_key_for(&token) && !jwts.lacks_key_for(&first.sign(&foreign)));
    remote.replace(first.jwk().to_string().as_bytes()).unwrap();
    for unusable in ["<html>".to_owned(), format!("{}{}", second.jwk(), " ".repeat(1 << 20))] {
        assert!(remote.replace(unusable.as_bytes()).is_err());
    }
    assert!(jwts.read(&token).is_ok() && !jwts.lacks_key_for(&token));
    let key = EncodingKey::from_ec_pem(first.key.serialize_pem().as_bytes()).unwrap();
    let without_key_id = encode(&Header::new(Algorithm::ES256), &claims(), &key).unwrap();
    assert!(!jwts.lacks_key_for(&without_key_id));
    remote.replace(second.jwk().to_string().as_bytes()).unwrap();
    assert!(jwts.read(&token).is_err() && jwts.lacks_key_for(&without_key_id));
    // The provider withdraws its last key.
    remote.replace(first.jwk().to_string().as_bytes()).unwrap();
    assert!(remote.replace(br#"{"keys":[]}"#).is_err());
    assert!(jwts.read(&token).is_err());
}
