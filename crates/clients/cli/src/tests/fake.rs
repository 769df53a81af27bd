//! An HSM in memory: it answers the operations that the commands send, with made-up key material,
//! and remembers what it was asked. It does no cryptography and checks no rules.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use clap::Parser as _;
use cryptoki_sys::*;
use serde_json::Value;
use strongroom_crypto::Curve;
use strongroom_wire::message::*;

use crate::attributes::{attribute, ulong};
use strongroom_client::CallOptions;

use crate::backend::{Backend, ChallengeSigner};
use crate::commands::{PasswordPrompt, Session};
use crate::error::Error;
use crate::grammar::{InteractiveLine, LineCommand, Password};
use crate::{ec_point, output};

/// A [`Fake`]'s state, shared with the test.
pub(super) struct State {
    pub(super) users: Vec<(String, i32)>,
    pub(super) objects: BTreeMap<u64, BTreeMap<u64, Vec<u8>>>,
    pub(super) login: Option<String>,
    /// The passwords that were sent.
    pub(super) passwords: Vec<Vec<u8>>,
    /// Handles that the next keys get.
    pub(super) next_handles: Vec<u64>,
    /// The last signature request: mechanism, data.
    pub(super) signed: Option<(Mechanism, Vec<u8>)>,
    /// The cluster's description.
    pub(super) cluster: ClusterInfoReply,
    /// The last request that was to change the cluster.
    pub(super) governed: Option<Operation>,
    /// The extra data of the last change.
    pub(super) options: CallOptions,
    /// The signature of the last login with a second factor.
    pub(super) signed_factor: Option<Vec<u8>>,
    /// The last request about people: quorum, shared keys, trust anchors.
    pub(super) people: Option<Operation>,
    /// The cluster's id.
    pub(super) cluster_id: &'static str,
    /// The last masked object inserted from a clone.
    pub(super) inserted: Option<InsertMasked>,
    /// The rules that every key reports.
    pub(super) rules: Option<KeyRules>,
    /// Whether private EC keys give their point.
    pub(super) points_of_private_keys: bool,
    /// How far the cluster's set-up has come.
    pub(super) phase: ClusterPhase,
    /// A key that somebody else deletes as soon as a search has found it.
    pub(super) deleted_once_found: Option<u64>,
}

impl Default for State {
    fn default() -> Self {
        Self {
            options: CallOptions::default(),
            signed_factor: None,
            people: None,
            users: Vec::new(),
            objects: BTreeMap::new(),
            login: None,
            passwords: Vec::new(),
            next_handles: Vec::new(),
            signed: None,
            cluster: ClusterInfoReply::default(),
            governed: None,
            cluster_id: "cluster-abc",
            inserted: None,
            rules: None,
            points_of_private_keys: false,
            phase: ClusterPhase::Active,
            deleted_once_found: None,
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct Fake(pub(super) Rc<RefCell<State>>);

impl Fake {
    pub(super) fn new() -> Self {
        let fake = Self::default();
        fake.0.borrow_mut().users =
            vec![("admin".into(), Role::Admin.into()), ("cu1".into(), Role::CryptoUser.into())];
        fake
    }

    pub(super) fn session(&self) -> Session {
        Session::new(Box::new(self.clone()))
    }

    /// A session of the crypto user `cu1`.
    pub(super) fn user(&self) -> Session {
        let mut session = self.session();
        session
            .login("cu1", crate::grammar::Role::CryptoUser, &Password::new(b"pw".to_vec()))
            .ok()
            .unwrap();
        session
    }

    /// Puts an object in.
    pub(super) fn insert(&self, handle: u64, attributes: &[(u64, Vec<u8>)]) {
        self.0.borrow_mut().objects.insert(handle, attributes.iter().cloned().collect());
    }
}

impl State {
    fn make(&mut self, class: u64, key_type: u64, template: Option<Template>) -> u64 {
        let handle = match self.next_handles.is_empty() {
            true => self.objects.keys().last().map_or(1, |last| last + 1),
            false => self.next_handles.remove(0),
        };
        let template = template.unwrap_or_default();
        let mut object: BTreeMap<u64, Vec<u8>> =
            template.attributes.iter().map(|a| (a.kind, a.value.clone())).collect();
        object.insert(CKA_CLASS, ulong(class));
        object.insert(CKA_KEY_TYPE, ulong(key_type));
        object.insert(CKA_LOCAL, vec![1]);
        if class != CKO_PUBLIC_KEY {
            let sensitive = object.get(&CKA_SENSITIVE) == Some(&vec![1]);
            let extractable = object.get(&CKA_EXTRACTABLE) == Some(&vec![1]);
            object.insert(CKA_ALWAYS_SENSITIVE, vec![u8::from(sensitive)]);
            object.insert(CKA_NEVER_EXTRACTABLE, vec![u8::from(!extractable)]);
        }
        if key_type != CKK_GENERIC_SECRET {
            object.insert(CKA_CHECK_VALUE, vec![0x9b, 0x94, 0xbd]);
        }
        self.objects.insert(handle, object);
        handle
    }

    fn make_pair(&mut self, pair: GenerateKeyPair) -> PairReply {
        let template = pair.public_template.clone().unwrap_or_default();
        let given =
            |cka: u64| template.attributes.iter().find(|a| a.kind == cka).map(|a| a.value.clone());
        let mut shared = Vec::new();
        let key_type = match given(CKA_EC_PARAMS) {
            Some(params) => {
                let curve = Curve::from_params(&params).unwrap();
                let mut point = vec![0x42; 1 + 2 * curve.field_bytes()];
                point[0] = 4;
                shared.push((CKA_EC_PARAMS, params));
                shared.push((CKA_EC_POINT, ec_point::encode(&point)));
                CKK_EC
            }
            None => {
                let bits = u64::from_le_bytes(given(CKA_MODULUS_BITS).unwrap().try_into().unwrap());
                shared.push((CKA_PUBLIC_EXPONENT, given(CKA_PUBLIC_EXPONENT).unwrap()));
                shared.push((CKA_MODULUS, vec![0xdf; usize::try_from(bits / 8).unwrap()]));
                CKK_RSA
            }
        };
        let public_handle = self.make(CKO_PUBLIC_KEY, key_type, pair.public_template.clone());
        let private_handle = self.make(CKO_PRIVATE_KEY, key_type, pair.private_template.clone());
        for handle in [public_handle, private_handle] {
            let object = self.objects.get_mut(&handle).unwrap();
            object.extend(shared.clone());
            if handle == private_handle && !self.points_of_private_keys {
                object.remove(&CKA_EC_POINT);
            }
        }
        PairReply { public_handle, private_handle }
    }

    fn answer(&mut self, operation: Operation) -> Result<Option<Outcome>, Error> {
        let refuse = |ckr, message: &str| Err(Error::Hsm { ckr, message: message.into() });
        Ok(match operation {
            Operation::HsmInfo(_) => Some(Outcome::HsmInfo(HsmInfoReply {
                vendor: "Strongroom".into(),
                model: "Software HSM".into(),
                serial_number: "hsm-abc".into(),
                version_major: 0,
                version_minor: 1,
                version_build: 0,
                fips_mode: false,
            })),
            Operation::ClusterInfo(_) => Some(Outcome::ClusterInfo(Box::new(self.cluster.clone()))),
            Operation::ClusterCsr(_) => Some(Outcome::ClusterCsr(ClusterCsrReply {
                csr: "a request".into(),
                generation: 2,
            })),
            operation @ (Operation::SetJoinPolicy(_)
            | Operation::ApproveJoin(_)
            | Operation::SetCutOffPolicy(_)
            | Operation::SetSecurityGroup(_)
            | Operation::SetRecoveryKeys(_)
            | Operation::InstallClusterCertificate(_)) => {
                self.governed = Some(operation);
                None
            }
            Operation::KeyInfo(_) => Some(Outcome::KeyInfo(Box::new(KeyInfoReply {
                owner: "cu1".into(),
                access: self.options.access.clone(),
                rules: self.rules.clone(),
            }))),
            Operation::MaskingKeys(_) => {
                let fingerprints = vec![vec![1], vec![2]];
                let cluster_id = self.cluster_id.to_owned();
                Some(Outcome::MaskingKeys(MaskingKeysReply { fingerprints, cluster_id }))
            }
            Operation::ExtractMasked(extract) => {
                assert_eq!(extract.fingerprints, [[1], [2]]);
                // A stand-in: only an HSM can make a real one.
                let masked =
                    format!("{}{} for {}", extract.user, extract.handle, extract.cluster_id);
                Some(Outcome::Masked(MaskedReply {
                    masked: masked.into(),
                    ..MaskedReply::default()
                }))
            }
            Operation::InsertMasked(insert) => {
                let of_user = insert.masked.starts_with(b"example");
                self.inserted = Some(insert);
                if of_user {
                    self.users.push(("example".into(), Role::Admin.into()));
                    return Ok(None);
                }
                let template =
                    Template { attributes: vec![attribute(CKA_LABEL, b"there".to_vec())] };
                let handle = self.make(CKO_SECRET_KEY, CKK_AES, Some(template));
                Some(Outcome::Object(ObjectReply { handle }))
            }
            Operation::QuorumValues(_) => {
                let timeouts = Some(SetTokenTimeouts { generated: 900, approved: 600 });
                Some(Outcome::QuorumValues(QuorumValuesReply {
                    enforces_requests: false,
                    user: 2,
                    quorum: 1,
                    cluster: 1,
                    timeouts,
                    level: 0,
                }))
            }
            Operation::ListQuorumTokens(_) => Some(Outcome::QuorumTokens(QuorumTokensReply {
                tokens: [(3, 0), (5, 9), (5, 9)]
                    .map(|(service, handle)| QuorumTokenInfo {
                        user: "admin".into(),
                        service,
                        handle,
                        approvals_required: 2,
                        seconds_left: 597,
                        id: 1,
                    })
                    .into(),
            })),
            Operation::GenerateQuorumToken(_) => {
                self.people = Some(operation);
                let approval_data = token_data();
                Some(Outcome::QuorumToken(QuorumTokenReply { approval_data }))
            }
            Operation::TrustAnchors(_) | Operation::RegisterTrustAnchor(_) => {
                let anchor = TrustAnchor { reference: 1, certificate: "PEM".into() };
                let anchors = vec![anchor];
                Some(Outcome::TrustAnchors(TrustAnchorsReply { anchors, enforced: false }))
            }
            operation @ (Operation::ShareKey(_)
            | Operation::SetKeyRules(_)
            | Operation::DeleteQuorumTokens(_)
            | Operation::SetQuorumValue(_)
            | Operation::SetTokenTimeouts(_)
            | Operation::RegisterQuorumKey(_)
            | Operation::ChangeMfa(_)
            | Operation::DeregisterTrustAnchor(_)
            | Operation::SetMtlsEnforcement(_)
            | Operation::SetSecurityDomain(_)) => {
                self.people = Some(operation);
                None
            }
            Operation::SecurityDomain(_) => {
                let holder = |byte| DomainHolder { public_key: vec![byte], share: vec![byte; 3] };
                Some(Outcome::SecurityDomain(SecurityDomainReply {
                    id: vec![0xab; 16],
                    threshold: 2,
                    holders: vec![holder(1), holder(2), holder(3)],
                }))
            }
            Operation::ListUsers(_) => {
                let reply = |(id, (user, role)): (usize, &(String, i32))| UserReply {
                    user: user.clone(),
                    role: *role,
                    locked: user == "locked_user",
                    id: id as u32,
                    failures: 0,
                    mfa: false,
                    quorum: user == "approver",
                    previous_password_until_ms: 0,
                    password_disabled: false,
                    cap_percent: None,
                };
                let users = self.users.iter().enumerate().map(reply).collect();
                Some(Outcome::Users(UsersReply { users }))
            }
            Operation::CreateUser(new) => {
                self.passwords.push(new.password.clone());
                self.users.push((new.user.clone(), new.role));
                None
            }
            Operation::ChangePassword(change) => {
                self.passwords.push(change.password.clone());
                None
            }
            Operation::ActivateCluster(activate) => {
                self.passwords.push(activate.password.clone());
                None
            }
            Operation::DeleteUser(delete) => {
                let before = self.users.len();
                self.users.retain(|(user, _)| *user != delete.user);
                if self.users.len() == before {
                    return refuse(CKR_USER_PIN_NOT_INITIALIZED, "there is no such user");
                }
                None
            }
            Operation::GenerateKey(key) => {
                let key_type = match key.mechanism.unwrap().kind {
                    CKM_AES_KEY_GEN => CKK_AES,
                    _ => CKK_GENERIC_SECRET,
                };
                let handle = self.make(CKO_SECRET_KEY, key_type, key.template);
                Some(Outcome::Object(ObjectReply { handle }))
            }
            Operation::GenerateKeyPair(pair) => Some(Outcome::Pair(self.make_pair(pair))),
            Operation::GetAttributes(get) => {
                let Some(object) = self.objects.get(&get.handle) else {
                    return refuse(CKR_OBJECT_HANDLE_INVALID, "no object has this handle");
                };
                let read = |kind: &u64| match object.get(kind) {
                    Some(value) => {
                        AttributeReply { kind: *kind, status: CKR_OK, value: value.clone() }
                    }
                    None => AttributeReply {
                        kind: *kind,
                        status: CKR_ATTRIBUTE_TYPE_INVALID,
                        value: vec![],
                    },
                };
                let attributes = get.kinds.iter().map(read).collect();
                Some(Outcome::Attributes(AttributesReply { attributes }))
            }
            Operation::FindObjects(find) => {
                let template = find.template.unwrap_or_default();
                let matches = |object: &BTreeMap<u64, Vec<u8>>| {
                    let any_version = |a: &Attribute| {
                        a.kind == strongroom_wire::vendor::CKA_STRONGROOM_VERSION
                            && a.value.is_empty()
                    };
                    (template.attributes.iter())
                        .all(|a| any_version(a) || object.get(&a.kind) == Some(&a.value))
                };
                let mut handles: Vec<u64> = self
                    .objects
                    .range(find.after + 1..)
                    .filter(|(_, object)| matches(object))
                    .map(|(handle, _)| *handle)
                    .collect();
                let max = usize::try_from(find.max).unwrap();
                let more = handles.len() > max;
                handles.truncate(max);
                if let Some(deleted) = self.deleted_once_found.filter(|it| handles.contains(it)) {
                    self.objects.remove(&deleted);
                }
                Some(Outcome::Found(FoundReply { handles, more, ..FoundReply::default() }))
            }
            Operation::DestroyObject(destroy) => {
                self.objects.remove(&destroy.handle);
                None
            }
            Operation::Sign(sign) => {
                assert!(sign.prehashed);
                self.signed = Some((sign.mechanism.clone().unwrap(), sign.data.clone()));
                Some(Outcome::Signature(Data { data: vec![1, 2, 3] }))
            }
            Operation::Verify(verify) if verify.signature == [1, 2, 3] => None,
            Operation::Verify(_) => return refuse(CKR_SIGNATURE_INVALID, "the signature is wrong"),
            _ => return refuse(CKR_FUNCTION_NOT_SUPPORTED, "not in the fake"),
        })
    }
}

impl Backend for Fake {
    fn cluster_id(&self) -> String {
        self.0.borrow().cluster_id.into()
    }

    fn phase(&mut self) -> Result<ClusterPhase, Error> {
        Ok(self.0.borrow().phase)
    }

    fn call_with(
        &mut self,
        operation: Operation,
        options: CallOptions,
    ) -> Result<Option<Outcome>, Error> {
        let mut state = self.0.borrow_mut();
        if operation.is_change() || !options.approvals.is_empty() {
            state.options = options;
        }
        state.answer(operation)
    }

    fn login_signed(
        &mut self,
        user: &str,
        role: Role,
        password: &[u8],
        sign: ChallengeSigner<'_>,
    ) -> Result<(), Error> {
        let signature = sign(b"challenge")?;
        self.0.borrow_mut().signed_factor = Some(signature);
        self.login(user, role, password)
    }

    fn login(&mut self, user: &str, _: Role, password: &[u8]) -> Result<(), Error> {
        let mut state = self.0.borrow_mut();
        state.passwords.push(password.to_vec());
        state.login = Some(user.to_owned());
        Ok(())
    }

    fn login_workload(&mut self, _: Role) -> Result<strongroom_client::WorkloadUser, Error> {
        Err(Error::usage("no token or key is configured"))
    }

    fn logout(&mut self) -> Result<(), Error> {
        self.0.borrow_mut().login.take();
        Ok(())
    }
}

/// Passwords that a person would type.
pub(super) struct Typed(pub(super) Vec<&'static str>);

impl PasswordPrompt for Typed {
    fn password(&mut self, _: &str) -> Result<Password, Error> {
        if self.0.is_empty() {
            return Err(Error::usage("No password was given"));
        }
        Ok(Password::new(self.0.remove(0).as_bytes().to_vec()))
    }

    fn line(&mut self, _: &str) -> Result<String, Error> {
        if self.0.is_empty() {
            return Err(Error::usage("No answer was given"));
        }
        Ok(self.0.remove(0).to_owned())
    }
}

/// Runs a line as it would be typed in an interactive session, with the passwords typed then.
pub(super) fn run_typing(
    session: &mut Session,
    line: &str,
    passwords: &[&'static str],
) -> Result<Value, Error> {
    let args = crate::tokenizer::split(line)?;
    let parsed = InteractiveLine::try_parse_from(args.iter().map(|word| &**word));
    match parsed.map_err(|error| crate::interactive::usage_error(&error))?.command {
        LineCommand::Command(command) => {
            let printed =
                output::render(&Ok(session.run(&command, &mut Typed(passwords.to_vec()))?));
            Ok(serde_json::from_str::<Value>(&printed).unwrap()["data"].take())
        }
        LineCommand::Quit => Err(Error::usage("quit")),
    }
}

/// The printed output of a line.
pub(super) fn print(session: &mut Session, line: &str) -> String {
    output::render(&run_typing(session, line, &[]))
}

/// The approval data of every token that the fake generates.
pub(super) fn token_data() -> Vec<u8> {
    let about = (strongroom_vault::quorum::Service::User, 1, strongroom_vault::Handle(0));
    strongroom_vault::quorum::approval_data(about, &[7; 16], "admin", 1).to_vec()
}
