//! Logins by token or key: what is refused, and how long a login lasts.

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::signature::{
    self, ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RsaKeyPair,
};
use aws_lc_rs::{hmac, rand::SystemRandom, rsa};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use cryptoki_sys::*;
use serde_json::{Value, json};
use strongroom_vault::Command;
use strongroom_wire::key_login_statement;
use strongroom_wire::message::*;

use crate::follower::follower;
use crate::support::*;

const URL: &str = "https://issuer.example";

struct TestIssuer(EcdsaKeyPair);

impl TestIssuer {
    fn new() -> Self {
        Self(EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap())
    }

    fn jwk(&self) -> Value {
        let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
        json!({ "kty": "EC", "crv": "P-256", "x": BASE64.encode(x), "y": BASE64.encode(y) })
    }

    fn trust(&self, name: &str) -> Operation {
        set_issuer(name, json!({ "keys": [{ "kty": "OKP" }, self.jwk()] }).to_string().into_bytes())
    }

    fn sign(&self, header: &Value, claims: &str) -> String {
        let signed = signing_input(header, claims);
        format!(
            "{signed}.{}",
            BASE64.encode(self.0.sign(&SystemRandom::new(), signed.as_bytes()).unwrap())
        )
    }

    fn token_with(&self, changes: &Value) -> String {
        self.sign(&json!({ "alg": "ES256" }), &claims(changes))
    }

    fn token(&self) -> String {
        self.token_with(&json!({}))
    }
}

fn set_issuer(name: &str, keys: Vec<u8>) -> Operation {
    Operation::SetIssuer(SetIssuer {
        name: name.into(),
        url: URL.into(),
        audience: "hsm".into(),
        keys,
        ..SetIssuer::default()
    })
}

fn claims(changes: &Value) -> String {
    let mut claims =
        json!({ "iss": URL, "sub": "app", "aud": "hsm", "exp": now_ms() / 1000 + 600 });
    claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    claims.to_string()
}

fn signing_input(header: &Value, claims: &str) -> String {
    format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(claims))
}

fn binding() -> AddBinding {
    AddBinding {
        user: "alice".into(),
        role: Role::CryptoUser.into(),
        issuer: "platform".into(),
        subject: "app".into(),
        ..AddBinding::default()
    }
}

fn bind(hsm: &Hsm, binding: AddBinding) -> Result<u64, Refused> {
    match hsm.admin().call(Operation::AddBinding(binding))? {
        Some(Outcome::Binding(info)) => Ok(info.id),
        other => panic!("{other:?}"),
    }
}

fn trusting() -> (Hsm, TestIssuer, u64) {
    let (hsm, issuer) = (Hsm::raised(), TestIssuer::new());
    hsm.admin().done(issuer.trust("platform"));
    let id = bind(&hsm, binding()).unwrap();
    (hsm, issuer, id)
}

fn proof(token: &str) -> WorkloadProof {
    WorkloadProof { token: token.into(), public_key: Vec::new(), signature: Vec::new() }
}

fn present(mut client: Client, proof: WorkloadProof) -> Result<Client, Refused> {
    let client_public_key = client.key.public_key().as_ref().to_vec();
    let login = WorkloadLogin { proof: Some(proof), client_public_key, ..WorkloadLogin::default() };
    let Some(Outcome::Login(reply)) = client.call(Operation::WorkloadLogin(login))? else {
        panic!("no ticket")
    };
    client.ticket = reply.ticket;
    client.attach().map(|()| client)
}

fn log_in(hsm: &Hsm, token: &str) -> Result<Client, Refused> {
    present(hsm.client(), proof(token))
}

fn renew(token: &str) -> Operation {
    Operation::RenewLogin(RenewLogin { proof: Some(proof(token)) })
}

#[track_caller]
fn assert_refused<T>(result: Result<T, Refused>, cause: &str) {
    let message = result.err().unwrap_or_else(|| panic!("accepted: {cause}")).message;
    assert!(message.contains(cause), "{cause}: {message}");
}

#[test]
fn bad_tokens_are_refused_without_a_write() {
    let ((hsm, issuer, _), stranger) = (trusting(), TestIssuer::new());
    let (good, now) = (claims(&json!({})), now_ms() / 1000);
    let hs256 = signing_input(&json!({ "alg": "HS256" }), &good);
    let mac = hmac::sign(
        &hmac::Key::new(hmac::HMAC_SHA256, issuer.0.public_key().as_ref()),
        hs256.as_bytes(),
    );
    let index = hsm.memory.durable();
    hsm.uses.events.lock().unwrap().clear();
    for (token, cause) in [
        (signing_input(&json!({ "alg": "none" }), &good) + ".", "does not name the algorithm"),
        (format!("{hs256}.{}", BASE64.encode(mac)), "does not name the algorithm"),
        (issuer.sign(&json!({ "alg": "RS256" }), &good), "unknown key"),
        (stranger.sign(&json!({ "alg": "ES256", "jwk": stranger.jwk() }), &good), "unknown key"),
        (stranger.sign(&json!({ "alg": "ES256", "jku": URL }), &good), "unknown key"),
        (stranger.token(), "unknown key"),
        (
            issuer.token_with(&json!({ "iss": "https://issuer.example/\n" })),
            r#"unknown issuer "https://issuer.example/\n""#,
        ),
        (issuer.token_with(&json!({ "aud": ["cluster-other"] })), "wrong audience"),
        (issuer.token_with(&json!({ "aud": null })), "wrong audience"),
        (issuer.token_with(&json!({ "exp": now - 1 })), "expired"),
        (issuer.token_with(&json!({ "exp": null })), "no expiry"),
        (issuer.token_with(&json!({ "nbf": now + 120 })), "not valid before"),
        (issuer.token_with(&json!({ "iat": 1e300 })), "not valid before"),
        (issuer.token_with(&json!({ "sub": "App" })), "no binding"),
        (
            issuer.sign(&json!({ "alg": "ES256" }), &good.replace('{', r#"{"sub":"other","#)),
            "repeated",
        ),
        (issuer.token_with(&json!({ "padding": "x".repeat(1 << 20) })), "longer than"),
    ] {
        assert_refused(log_in(&hsm, &token), cause);
        let event = format!("{:?}", hsm.uses.events.lock().unwrap().pop().unwrap());
        assert!(event.contains("the token") || event.contains("no binding"), "{event}");
        assert!(!event.contains(&token));
        let is_genuine =
            ["wrong audience", "expired", "not valid before", "no binding"].contains(&cause);
        assert!(!is_genuine || !event.contains(r#"subject: """#), "{event}");
        assert!(cause != "unknown key" || event.contains(r#"subject: """#), "{event}");
    }
    assert_eq!((hsm.memory.durable(), hsm.memory.user("alice").failures), (index, 0));
    // The seventeenth of a second is only counted, and a good token still passes.
    assert_refused(log_in(&hsm, "x"), "not a JWT");
    assert!(hsm.uses.events.lock().unwrap().is_empty());
    log_in(&hsm, &issuer.token()).unwrap().object(aes(&[]));
}

#[test]
fn key_location_in_a_trusted_token_is_ignored() {
    let (hsm, issuer, _) = trusting();
    let header = json!({ "alg": "ES256", "jku": URL });
    log_in(&hsm, &issuer.sign(&header, &claims(&json!({})))).unwrap().object(aes(&[]));
}

#[test]
fn key_proof_is_valid_for_one_connection_and_one_client_key() {
    let (hsm, key) = (Hsm::raised(), Ed25519KeyPair::generate().unwrap());
    let public_key = key.public_key().as_der().unwrap().as_ref().to_vec();
    let by_key = AddBinding {
        issuer: String::new(),
        subject: String::new(),
        public_key: public_key.clone(),
        ..binding()
    };
    bind(&hsm, by_key).unwrap();
    let signed = |client: &Client, client_key: &[u8]| WorkloadProof {
        token: Vec::new(),
        public_key: public_key.clone(),
        signature: key.sign(&key_login_statement(&client.binding, client_key)).as_ref().to_vec(),
    };
    let (client, other) = (hsm.client(), hsm.client());
    let [first, replayed] = [(); 2].map(|()| signed(&client, client.key.public_key().as_ref()));
    assert_refused(present(client.another(&hsm), replayed), "not valid for this connection");
    let for_renewal = signed(&other, &[]);
    assert_refused(present(other, for_renewal), "not valid for this connection");
    present(client, first).unwrap().object(aes(&[]));
    assert_eq!(hsm.memory.user("alice").failures, 0);
}

#[test]
fn lock_out_and_password_changes_leave_token_logins_alone() {
    let (hsm, issuer, _) = trusting();
    let mut by_password = hsm.alice();
    let guess = || {
        (0..6)
            .map(|_| {
                hsm.client().log_in("alice", Role::CryptoUser, b"a wrong guess").unwrap_err().status
            })
            .max()
    };
    assert_eq!(guess(), Some(CKR_PIN_LOCKED));
    let mut application = log_in(&hsm, &issuer.token()).unwrap();
    assert!(hsm.memory.user("alice").is_locked(), "a token must not give a guesser new attempts");
    let new_password = || change_password("alice", Role::CryptoUser, None, PASSWORD);
    assert_eq!(application.refused(new_password()), CKR_ACTION_PROHIBITED);

    let disable = |user: &str| {
        Operation::DisablePassword(DisablePassword {
            user: user.into(),
            role: Role::CryptoUser.into(),
        })
    };
    assert_refused(hsm.admin().call(disable("bob")), "no other way");
    hsm.admin().done(disable("alice"));
    assert_eq!(by_password.refused(aes(&[])), CKR_USER_NOT_LOGGED_IN);
    assert_eq!(guess(), Some(CKR_PIN_INCORRECT));
    assert_refused(hsm.client().log_in("alice", Role::CryptoUser, PASSWORD), "disabled");
    hsm.admin().done(new_password());
    hsm.alice().object(aes(&[]));
    application.object(aes(&[]));
}

#[test]
fn maximum_age_suspends_a_login_until_it_is_renewed() {
    let (hsm, issuer, id) = trusting();
    bind(&hsm, AddBinding { subject: "other".into(), user: "bob".into(), ..binding() }).unwrap();
    let first = issuer.token();
    let mut client = log_in(&hsm, &first).unwrap();
    let key = session_pair(&mut client).1;
    let sign = |client: &mut Client| {
        let reply = client.send(0, ecdsa(key));
        (reply.status, reply.renewal())
    };
    pass_ms(700_000);
    assert_eq!(sign(&mut client), (CKR_OK, LoginRenewal::NotDue), "the login outlives its token");
    assert_eq!(bind(&hsm, AddBinding { max_age_seconds: 1000, ..binding() }).unwrap(), id);
    assert_eq!(sign(&mut client), (CKR_OK, LoginRenewal::Due));
    pass_ms(300_000);
    assert_refused(client.call(renew(&first)), "expired");
    assert_refused(
        client.call(renew(&issuer.token_with(&json!({ "sub": "other" })))),
        "another user",
    );
    let mut moved = client.moved(&hsm.restart());
    for client in [&mut client, &mut moved] {
        assert_eq!(sign(client), (CKR_USER_NOT_LOGGED_IN, LoginRenewal::Required));
        client.done(renew(&issuer.token()));
        assert_eq!(sign(client), (CKR_OK, LoginRenewal::NotDue));
    }
}

#[test]
fn idle_token_login_outlasts_an_idle_password_login() {
    let (hsm, issuer, _) = trusting();
    drop((log_in(&hsm, &issuer.token()).unwrap(), hsm.alice()));
    for (days, left) in [(2, 1), (90, 0)] {
        pass_ms(days * 86_400_000);
        for _ in 0..6 {
            pass_ms(60_000);
            hsm.engine.housekeeping();
        }
        assert_eq!(hsm.memory.shared_logins(), left);
    }
}

#[test]
fn removal_ends_logins_and_those_of_a_cut_off_hsm_on_its_return() {
    for of_issuer in [false, true] {
        let (hsm, issuer, id) = trusting();
        let (other, link) = follower(&hsm, None);
        let mut near = log_in(&hsm, &issuer.token()).unwrap();
        let key = near.pair(p256()).1;
        near.bytes(ecdsa(key));
        link.catch_up();
        link.cut_off_for(Some(5));
        let mut far = log_in(&other, &issuer.token()).unwrap();
        far.bytes(ecdsa(key));
        hsm.admin().done(match of_issuer {
            true => Operation::RemoveIssuer(RemoveIssuer { name: "platform".into() }),
            false => Operation::RemoveBinding(RemoveBinding { id }),
        });
        assert_eq!(near.refused(ecdsa(key)), CKR_USER_NOT_LOGGED_IN);
        link.cut_off_for(None);
        link.catch_up();
        assert_eq!(far.refused(ecdsa(key)), CKR_USER_NOT_LOGGED_IN);
    }
}

#[test]
fn lagging_hsm_follows_a_change_of_the_issuers_key() {
    let (hsm, old, _) = trusting();
    let [(first, _), (second, _)] = [(); 2].map(|()| follower(&hsm, None));
    let new = TestIssuer::new();
    hsm.admin().done(new.trust("platform"));
    assert_refused(log_in(&first, &old.token()), "unknown key");
    log_in(&second, &new.token()).unwrap();
}

#[test]
fn issuers_with_one_url_do_not_share_bindings() {
    let ((hsm, ..), staging) = (trusting(), TestIssuer::new());
    hsm.admin()
        .done(set_issuer("staging", staging.0.public_key().as_der().unwrap().as_ref().to_vec()));
    assert_refused(log_in(&hsm, &staging.token()), "of the issuer staging");
}

#[test]
fn kms_role_opens_no_login_and_belongs_to_one_account() {
    let (hsm, issuer, _) = trusting();
    bind(&hsm, AddBinding { subject: "pod".into(), kms_role: "reader".into(), ..binding() })
        .unwrap();
    let token = issuer.token_with(&json!({ "sub": "pod" }));
    let assume = |role: &str| {
        Operation::AssumeKmsRole(AssumeKmsRole {
            token: token.clone().into(),
            kms_role: role.into(),
        })
    };
    assert_refused(log_in(&hsm, &token), "no binding");
    hsm.alice().call(assume("reader")).unwrap();
    assert_eq!(hsm.alice().refused(assume("writer")), CKR_ACTION_PROHIBITED);
    assert_eq!(hsm.bob().refused(assume("reader")), CKR_ACTION_PROHIBITED);
}

#[test]
fn unusable_or_forbidden_trust_is_refused() {
    let (hsm, issuer, id) = trusting();
    hsm.admin().done(create_user("kms_gateway", Role::CryptoUser));
    for (binding, cause) in [
        (AddBinding { user: "bob".into(), ..binding() }, "already logs in as alice"),
        (
            AddBinding { user: "admin".into(), role: Role::Admin.into(), ..binding() },
            "only crypto users",
        ),
        (AddBinding { user: "kms_gateway".into(), ..binding() }, "--kms-role"),
        (AddBinding { subject: "repo:*".into(), ..binding() }, "of one repository"),
        (AddBinding { subject: "app\r".into(), ..binding() }, "control character"),
        (AddBinding { issuer: URL.into(), ..binding() }, "no issuer named"),
    ] {
        assert_refused(bind(&hsm, binding), cause);
    }
    for (file, cause) in [
        (r#"{"jwks_uri":"u"}"#, "discovery"),
        (r#"{"d":"AA"}"#, "private key"),
        ("{}", "no signing key"),
        ("<html>", "no JWK Set"),
    ] {
        assert_refused(hsm.admin().call(set_issuer("other", file.into())), cause);
    }
    let fetched = SetIssuer { jwks_url: URL.into(), ..SetIssuer::default() };
    assert_refused(hsm.admin().call(Operation::SetIssuer(fetched)), "--keys");
    for change in [
        issuer.trust("own"),
        Operation::AddBinding(binding()),
        Operation::RemoveBinding(RemoveBinding { id }),
    ] {
        assert_refused(hsm.alice().call(change), "only an admin");
    }
    let enrol = Operation::EnrolGatewayKey(EnrolGatewayKey::default());
    assert_refused(hsm.logged_in("kms_gateway", Role::CryptoUser).call(enrol), "recovery kit");
    assert_refused(Hsm::active().admin().call(issuer.trust("platform")), "upgrade --raise");
}

const RELEASES: &str = "repo:acme/shop:ref:refs/tags/v";

fn pattern(end: &str) -> AddBinding {
    AddBinding { subject: format!("{RELEASES}{end}"), ..binding() }
}

fn first_issuer(hsm: &Hsm) -> IssuerInfo {
    match hsm.admin().call(Operation::LoginTrust(LoginTrust {})) {
        Ok(Some(Outcome::LoginTrust(mut reply))) => reply.issuers.remove(0),
        other => panic!("{other:?}"),
    }
}

/// An issuer with an RSA key and a P-384 key.
struct MixedIssuer(RsaKeyPair, EcdsaKeyPair);

impl MixedIssuer {
    fn new() -> Self {
        let p384 = EcdsaKeyPair::generate(&signature::ECDSA_P384_SHA384_FIXED_SIGNING).unwrap();
        Self(RsaKeyPair::generate(rsa::KeySize::Rsa2048).unwrap(), p384)
    }

    fn rsa_jwk(&self, algorithm: Option<&str>) -> Value {
        let rsa::PublicKeyComponents::<Vec<u8>> { n, e } = self.0.public_key().into();
        json!({ "kty": "RSA", "alg": algorithm, "n": BASE64.encode(n), "e": BASE64.encode(e) })
    }

    fn p384_jwk(&self) -> Value {
        let (x, y) = self.1.public_key().as_ref()[1..].split_at(48);
        json!({ "kty": "EC", "crv": "P-384", "x": BASE64.encode(x), "y": BASE64.encode(y) })
    }

    /// Trusts these keys, and returns the algorithms whose tokens then log in.
    fn accepted(&self, hsm: &Hsm, keys: &Value) -> String {
        hsm.admin().done(set_issuer("platform", keys.to_string().into_bytes()));
        bind(hsm, binding()).unwrap();
        let encodings: [(_, Option<&'static dyn signature::RsaEncoding>); 7] = [
            ("RS256", Some(&signature::RSA_PKCS1_SHA256)),
            ("RS384", Some(&signature::RSA_PKCS1_SHA384)),
            ("RS512", Some(&signature::RSA_PKCS1_SHA512)),
            ("PS256", Some(&signature::RSA_PSS_SHA256)),
            ("PS384", Some(&signature::RSA_PSS_SHA384)),
            ("PS512", Some(&signature::RSA_PSS_SHA512)),
            ("ES384", None),
        ];
        let accepted = encodings.into_iter().filter(|(name, encoding)| {
            let signed = signing_input(&json!({ "alg": name }), &claims(&json!({})));
            let (random, mut value) = (SystemRandom::new(), vec![0; 256]);
            match encoding {
                Some(it) => self.0.sign(*it, &random, signed.as_bytes(), &mut value).unwrap(),
                None => value = self.1.sign(&random, signed.as_bytes()).unwrap().as_ref().to_vec(),
            }
            log_in(hsm, &format!("{signed}.{}", BASE64.encode(value))).is_ok()
        });
        Vec::from_iter(accepted.map(|(name, _)| name)).join(" ")
    }
}

#[test]
fn subject_pattern_matches_only_its_repositorys_refs() {
    let (hsm, issuer, _) = trusting();
    let token = |subject: &str| issuer.token_with(&json!({ "sub": subject }));
    bind(&hsm, pattern("1*")).unwrap();
    for end in ["1", "1.2.3", "1/rc"] {
        log_in(&hsm, &token(&format!("{RELEASES}{end}"))).unwrap();
    }
    for subject in [
        format!("{RELEASES}2"),
        format!("{RELEASES}1:environment:test"),
        format!("{RELEASES}1\n"),
        format!("{RELEASES}1{}", "0".repeat(255)),
        format!("repo:evil/shop:environment:{RELEASES}1"),
        "repo:acme/shop2:ref:refs/tags/v1".to_owned(),
        "repo:acme/shop:ref:refs/heads/v1".to_owned(),
    ] {
        assert_refused(log_in(&hsm, &token(&subject)), "no binding");
    }
    for end in ["*", "1.2*", "1.2.3"] {
        assert_refused(bind(&hsm, AddBinding { user: "bob".into(), ..pattern(end) }), "overlaps");
    }
    bind(&hsm, AddBinding { user: "bob".into(), ..pattern("2*") }).unwrap();
}

#[test]
fn narrowest_subject_pattern_grants_the_kms_role() {
    let (hsm, issuer, _) = trusting();
    for end in ["1*", "1", "*"] {
        bind(&hsm, AddBinding { kms_role: "release".into(), ..pattern(end) }).unwrap();
    }
    for (end, bound_end) in [("1", "1"), ("1.2", "1*"), ("2", "*")] {
        let subject = format!("{RELEASES}{end}");
        let token = issuer.token_with(&json!({ "sub": subject }));
        assert_refused(log_in(&hsm, &token), "no binding");
        let assume = AssumeKmsRole { token: token.into(), kms_role: "release".into() };
        let outcome = hsm.alice().call(Operation::AssumeKmsRole(assume));
        let Ok(Some(Outcome::Binding(info))) = outcome else { panic!("{outcome:?}") };
        assert_eq!(info.subject, pattern(bound_end).subject);
        assert_eq!(info.token_subject, if end == bound_end { "" } else { &subject });
    }
}

#[test]
fn issuer_key_allows_only_its_algorithms() {
    let (hsm, issuer) = (Hsm::raised(), MixedIssuer::new());
    for name in ["RS256", "PS256"] {
        assert_eq!(issuer.accepted(&hsm, &issuer.rsa_jwk(Some(name))), name);
    }
    let both = json!([issuer.rsa_jwk(None), issuer.p384_jwk()]);
    assert_eq!(issuer.accepted(&hsm, &both), "RS256 RS384 RS512 PS256 PS384 PS512 ES384");
}

#[test]
fn subject_patterns_and_further_algorithms_need_level_4() {
    let (hsm, issuer) = (Hsm::active(), MixedIssuer::new());
    hsm.memory.system(Command::RaiseLevel { level: 3 });
    let both = json!([issuer.rsa_jwk(None), issuer.p384_jwk()]);
    assert_eq!(issuer.accepted(&hsm, &both), "RS256");
    let pss = issuer.rsa_jwk(Some("PS256")).to_string().into_bytes();
    assert_refused(hsm.admin().call(set_issuer("other", pss)), "PS256 needs cluster level 4");
    assert_refused(bind(&hsm, pattern("*")), "needs cluster level 4");
}

#[test]
fn skipped_issuer_key_is_named_and_opens_no_login() {
    let ((hsm, issuer, _), other) = (trusting(), TestIssuer::new());
    for (changes, reason) in [
        (json!({ "key_ops": ["encrypt"] }), r#"its key_ops are ["encrypt"]"#),
        (json!({ "key_ops": "verify" }), "its key_ops"),
        (json!({ "use": "enc", "key_ops": ["verify"] }), r#"its use is "enc""#),
        (json!({ "use": ["enc"] }), "its use is not a string"),
        (json!({ "alg": "ES384" }), r#"its alg is "ES384", not ES256"#),
        (json!({ "crv": "P-521" }), r#"its crv is "P-521""#),
        (json!({ "x": "AA" }), "its point"),
        (json!({ "kty": "OKP" }), r#"its kty is "OKP""#),
        (json!({ "kty": "RSA", "alg": "HS256" }), r#"its alg is "HS256""#),
        (json!({ "kty": "RSA", "n": "AQAB", "e": "AQAB" }), "its modulus has 24 bits"),
    ] {
        let (mut skipped, mut used) = (issuer.jwk(), other.jwk());
        (skipped["kid"], used["key_ops"]) = (json!("k1"), json!(["verify"]));
        skipped.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        hsm.admin().done(set_issuer("platform", json!([skipped, used]).to_string().into_bytes()));
        let listed = first_issuer(&hsm).skipped_keys.concat();
        assert!(listed.starts_with(&format!(r#"key "k1": {reason}"#)), "{listed}");
        assert_refused(log_in(&hsm, &issuer.token()), "unknown key");
    }
    log_in(&hsm, &other.token()).unwrap();
}

#[test]
fn claims_in_an_array_are_refused() {
    let (hsm, issuer, _) = trusting();
    let array = json!([URL, "app", "hsm", now_ms() / 1000 + 600, null, null]).to_string();
    let token = issuer.sign(&json!({ "alg": "ES256" }), &array);
    assert_refused(log_in(&hsm, &token), "not a JSON object");
}
