//! One table of bad certificate chains, which every caller of `pki::chain` must refuse.

use std::time::SystemTime;

use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData as _, SanType,
    SigningKey as _, date_time_ymd,
};
use strongroom_attestation::{ATTESTATION_KEY_USAGE, Claim, KeyClaims};
use strongroom_client::config::{Config, ConnectTarget};
use strongroom_files::pem;
use strongroom_hsm::fuzzing;
use strongroom_pki::{calendar, chain::JOIN_NAME};

const CLUSTER: &str = "cluster-abcdefghijk";

/// The three certificates before they are signed.
struct Draft {
    anchor: CertificateParams,
    middle: CertificateParams,
    leaf: CertificateParams,
    /// The depth of a certificate that a stranger's key signs.
    forged: Option<usize>,
    /// The depth of a certificate that names another issuer.
    misnamed: Option<usize>,
    /// The cluster that the leaf, the log or the evidence names.
    cluster_id: &'static str,
}

struct Chain {
    anchor: Vec<u8>,
    middle: Vec<u8>,
    leaf: Vec<u8>,
    middle_key: KeyPair,
    leaf_key: KeyPair,
    cluster_id: &'static str,
}

type Usages = fn() -> Vec<ExtendedKeyUsagePurpose>;

struct Caller {
    name: &'static str,
    /// The common name that it wants in the middle.
    middle: &'static str,
    /// The end of the leaf's URI, and its extended key usage. `None` if it never sees a leaf.
    leaf: Option<(&'static str, Usages)>,
    checks_dates: bool,
    accepts: fn(&Chain) -> bool,
}

const CALLERS: [Caller; 7] = [
    Caller {
        name: "a client of an HSM",
        middle: CLUSTER,
        leaf: Some(("", || vec![ExtendedKeyUsagePurpose::ServerAuth])),
        checks_dates: true,
        accepts: |chain| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, text(&chain.anchor)).unwrap();
            let ConnectTarget::Cluster(cluster) =
                Config::cluster(file.path().to_owned(), Vec::new()).target
            else {
                panic!()
            };
            let anchor = strongroom_client::trust::TrustAnchor::open(&cluster);
            anchor.is_ok_and(|anchor| {
                anchor.check(&chain.leaf, &[&chain.middle], calendar::now()).is_ok()
            })
        },
    },
    Caller {
        name: "the audit verifier",
        middle: CLUSTER,
        leaf: Some(("/audit", Vec::new)),
        checks_dates: false,
        accepts: |chain| {
            let mut trust = strongroom_audit::TrustAnchors::under(&chain.anchor).unwrap();
            trust.admit(&chain.leaf, &chain.middle, chain.cluster_id).is_ok()
        },
    },
    Caller {
        name: "the attestation verifier",
        middle: CLUSTER,
        leaf: Some(("/attestation", || {
            vec![ExtendedKeyUsagePurpose::Other(
                ATTESTATION_KEY_USAGE.arcs().map(u64::from).collect(),
            )]
        })),
        checks_dates: true,
        accepts: |chain| {
            let mut claims = KeyClaims::default();
            claims.text(Claim::CLUSTER, chain.cluster_id);
            claims.timestamp(calendar::now());
            claims.public_key(Claim::AK_SPKI, &chain.leaf_key.subject_public_key_info());
            let claims = claims.to_der().unwrap();
            let signature = chain.leaf_key.sign(&claims).unwrap();
            let evidence =
                strongroom_attestation::assemble(&claims, &signature, &chain.leaf, &chain.middle)
                    .unwrap();
            strongroom_attestation::verify(&evidence, &chain.anchor).is_ok()
        },
    },
    Caller {
        name: "the initialisation",
        middle: CLUSTER,
        leaf: None,
        checks_dates: true,
        accepts: |chain| {
            let (key, middle) = (chain.middle_key.subject_public_key_info(), text(&chain.middle));
            fuzzing::owner(&key, chain.cluster_id, &middle, &text(&chain.anchor), SystemTime::now())
                .is_ok()
        },
    },
    Caller {
        name: "the join policy",
        middle: JOIN_NAME,
        leaf: Some(("", Vec::new)),
        checks_dates: true,
        accepts: |chain| {
            let key = chain.leaf_key.subject_public_key_info();
            fuzzing::endorsement(&[chain.middle.clone(), chain.leaf.clone()], &chain.anchor, &key)
        },
    },
    Caller {
        name: "mTLS",
        middle: "",
        leaf: Some(("", || vec![ExtendedKeyUsagePurpose::ClientAuth])),
        checks_dates: true,
        accepts: |chain| {
            fuzzing::client_chain(&[chain.leaf.clone(), chain.middle.clone()], &chain.anchor)
        },
    },
    Caller {
        name: "the registration of a trust anchor",
        middle: "",
        leaf: None,
        checks_dates: true,
        accepts: |chain| fuzzing::trust_anchor(&(text(&chain.middle) + &text(&chain.anchor))),
    },
];

/// A fault, the callers that it concerns, and how to make it.
type BadChain = (&'static str, fn(&Caller) -> bool, fn(&mut Draft));

const ALL: fn(&Caller) -> bool = |_| true;
const WITH_LEAF: fn(&Caller) -> bool = |caller| caller.leaf.is_some();
/// Of a device's certificate, only the key counts.
const WITH_SIGNER: fn(&Caller) -> bool =
    |caller| caller.leaf.is_some() && caller.middle != JOIN_NAME;

const BAD_CHAINS: [BadChain; 19] = [
    ("the anchor says CA:FALSE", ALL, |it| it.anchor.is_ca = IsCa::ExplicitNoCa),
    ("the anchor may not sign certificates", ALL, |it| {
        it.anchor.key_usages = vec![KeyUsagePurpose::CrlSign]
    }),
    ("the anchor allows no CA below it", ALL, |it| {
        it.anchor.is_ca = IsCa::Ca(BasicConstraints::Constrained(0))
    }),
    ("the anchor has an unknown critical extension", ALL, |it| {
        it.anchor.custom_extensions = vec![critical()]
    }),
    ("the middle says CA:FALSE", ALL, |it| it.middle.is_ca = IsCa::ExplicitNoCa),
    ("the middle may not sign certificates", ALL, |it| {
        it.middle.key_usages = vec![KeyUsagePurpose::DigitalSignature]
    }),
    ("the middle has an unknown critical extension", ALL, |it| {
        it.middle.custom_extensions = vec![critical()]
    }),
    ("a stranger has signed the middle", ALL, |it| it.forged = Some(1)),
    ("the middle names another issuer", ALL, |it| it.misnamed = Some(1)),
    (
        "the middle has expired",
        |it| it.checks_dates,
        |it| it.middle.not_after = date_time_ymd(2020, 1, 1),
    ),
    (
        "the middle is another CA of the owner",
        |it| !it.middle.is_empty(),
        |it| it.middle.distinguished_name = named("web"),
    ),
    ("the middle is a server's, without extensions, and poses as a cluster", ALL, |it| {
        (it.middle.is_ca, it.middle.distinguished_name, it.cluster_id) =
            (IsCa::NoCa, named("web01"), "web01");
    }),
    (
        "the middle is another cluster's",
        |it| it.middle == CLUSTER,
        |it| it.cluster_id = "cluster-zzzzzzzzzzz",
    ),
    ("a stranger has signed the leaf", WITH_LEAF, |it| it.forged = Some(2)),
    ("the leaf names another issuer", WITH_LEAF, |it| it.misnamed = Some(2)),
    ("the leaf has an unknown critical extension", WITH_LEAF, |it| {
        it.leaf.custom_extensions = vec![critical()]
    }),
    ("the leaf is a CA", WITH_SIGNER, |it| {
        it.leaf.is_ca = IsCa::Ca(BasicConstraints::Unconstrained)
    }),
    ("the leaf may not sign", WITH_SIGNER, |it| {
        it.leaf.key_usages = vec![KeyUsagePurpose::KeyAgreement]
    }),
    ("the leaf is for signing code", WITH_SIGNER, |it| {
        it.leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning]
    }),
];

#[test]
fn every_caller_refuses_every_bad_chain_and_accepts_the_good_one() {
    for caller in &CALLERS {
        assert!((caller.accepts)(&chain(caller, |_| {})), "{} refuses a good chain", caller.name);
        for (fault, _, make) in BAD_CHAINS.iter().filter(|(_, concerns, _)| concerns(caller)) {
            assert!(
                !(caller.accepts)(&chain(caller, *make)),
                "{} accepts this: {fault}",
                caller.name
            );
        }
    }
}

#[test]
fn cluster_certificate_needs_no_extensions() {
    for caller in CALLERS.iter().filter(|caller| caller.middle == CLUSTER) {
        assert!(
            (caller.accepts)(&chain(caller, |it| it.middle.is_ca = IsCa::NoCa)),
            "{}",
            caller.name
        );
    }
}

fn chain(caller: &Caller, change: fn(&mut Draft)) -> Chain {
    let ca = |name: &str| {
        let mut params = CertificateParams::default();
        (params.distinguished_name, params.is_ca) =
            (named(name), IsCa::Ca(BasicConstraints::Unconstrained));
        params
    };
    let (uri_end, usages) = caller.leaf.unwrap_or(("", Vec::new));
    let mut leaf = ca("leaf");
    (leaf.is_ca, leaf.extended_key_usages) = (IsCa::ExplicitNoCa, usages());
    leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    let middle = ca(if caller.middle.is_empty() { "clients" } else { caller.middle });
    let mut draft = Draft {
        anchor: ca("customerCA"),
        middle,
        leaf,
        forged: None,
        misnamed: None,
        cluster_id: CLUSTER,
    };
    change(&mut draft);
    let uri = format!("strongroom://{}/hsm-abcdefghijk{uri_end}", draft.cluster_id);
    draft.leaf.subject_alt_names = vec![SanType::URI(uri.try_into().unwrap())];

    let [anchor_key, middle_key, leaf_key, stranger] =
        [(); 4].map(|()| KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    let other = ca("other");
    let issue = |depth, params: &CertificateParams, key: &KeyPair, issuer, issuer_key| {
        let issuer = if draft.misnamed == Some(depth) { &other } else { issuer };
        let issuer_key = if draft.forged == Some(depth) { &stranger } else { issuer_key };
        params.signed_by(key, &Issuer::from_params(issuer, issuer_key)).unwrap().der().to_vec()
    };
    Chain {
        anchor: issue(0, &draft.anchor, &anchor_key, &draft.anchor, &anchor_key),
        middle: issue(1, &draft.middle, &middle_key, &draft.anchor, &anchor_key),
        leaf: issue(2, &draft.leaf, &leaf_key, &draft.middle, &middle_key),
        middle_key,
        leaf_key,
        cluster_id: draft.cluster_id,
    }
}

fn named(name: &str) -> DistinguishedName {
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, name);
    subject
}

fn critical() -> CustomExtension {
    let mut extension =
        CustomExtension::from_oid_content(&[1, 3, 6, 1, 4, 1, 32473, 1], vec![5, 0]);
    extension.set_criticality(true);
    extension
}

fn text(der: &[u8]) -> String {
    pem::encode("CERTIFICATE", der)
}
