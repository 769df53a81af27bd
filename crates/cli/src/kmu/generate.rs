//! `genSymKey`, `genRSAKeyPair`, `genECCKeyPair`.

use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_crypto::Curve;
use strongroom_wire::message::{Attribute, GenerateKey, GenerateKeyPair, KeyAccess, Template};

use super::options::Options;
use super::{KeyMgmtUtil, options};
use crate::attributes::{AttributeAssignment, KeyKind, attribute, template, ulong};
use crate::commands::wrapping::plain;
use crate::error::Error;

/// The tool's keys may do all that their kind can.
const USES: [&str; 6] =
    ["encrypt=true", "decrypt=true", "wrap=true", "unwrap=true", "sign=true", "verify=true"];

/// The curves that CloudHSM's HSMs have, by the tool's numbers.
const CURVES: [(&str, Curve); 5] = [
    ("2", Curve::P256),
    ("13", Curve::P224),
    ("14", Curve::P384),
    ("15", Curve::P521),
    ("16", Curve::Secp256k1),
];

/// The attributes of a new key, by the options `-l -id -nex -sess`.
pub(super) fn new_key(kind: KeyKind, options: &Options<'_>) -> Result<Vec<Attribute>, Error> {
    let mut wanted: Vec<String> = match kind {
        KeyKind::Generic => vec!["sign=true".into(), "verify=true".into()],
        _ => uses(kind).map(str::to_owned).collect(),
    };
    if let Some(id) = options.value("-id") {
        wanted.push(format!("id={id}"));
    }
    if options.has("-nex") && kind != KeyKind::Public {
        wanted.push("extractable=false".into());
    }
    let wanted = wanted.iter().map(|text| text.parse::<AttributeAssignment>());
    let wanted = wanted.collect::<Result<Vec<_>, _>>()?;
    Ok(template(kind, options.required("-l")?, options.has("-sess"), &wanted))
}

/// The usages of a kind of key.
fn uses(kind: KeyKind) -> impl Iterator<Item = &'static str> {
    USES.into_iter().filter(move |name| match kind {
        KeyKind::Public => ["encrypt", "wrap", "verify"].iter().any(|use_| name.starts_with(use_)),
        KeyKind::Private => ["decrypt", "unwrap", "sign"].iter().any(|use_| name.starts_with(use_)),
        KeyKind::Aes | KeyKind::Generic => true,
    })
}

impl KeyMgmtUtil {
    /// The names of the users whose numbers `-u` gives.
    pub(super) fn users(&mut self, options: &Options<'_>) -> Result<Vec<String>, Error> {
        let Some(numbers) = options.value("-u") else { return Ok(Vec::new()) };
        let users = self.session.users()?;
        let name = |number: &str| {
            let user = users.iter().find(|user| user.id.to_string() == number.trim());
            user.map(|user| user.user.clone())
                .ok_or_else(|| Error::usage(format!("-u: there is no user {number}")))
        };
        numbers.split(',').map(name).collect()
    }

    /// The users who share a new key, and its quorum values.
    fn share(&mut self, options: &Options<'_>) -> Result<(), Error> {
        let shared_users = self.users(options)?;
        let approvals = options.number("-m_value")?.unwrap_or(0);
        let use_quorum = u32::try_from(approvals).unwrap_or(u32::MAX);
        let access = KeyAccess { shared_users, use_quorum, manage_quorum: 0 };
        self.session.share_next((access != KeyAccess::default()).then_some(access));
        Ok(())
    }

    /// Checks `-min_srv` against the number of servers.
    fn enough_servers(&self, options: &Options<'_>) -> Result<(), Error> {
        let there = self.nodes.iter().filter(|node| node.connected).count();
        match options.number("-min_srv")? {
            Some(wanted) if wanted > there as u64 => Err(Error::usage(format!(
                "Cannot satisfy -min_srv {wanted}: there are {there} servers connected"
            ))),
            _ => Ok(()),
        }
    }

    fn pair(
        &mut self,
        mechanism: u64,
        options: &Options<'_>,
        specific: Vec<Attribute>,
        drop: &[u64],
    ) -> Result<(), Error> {
        self.enough_servers(options)?;
        self.share(options)?;
        let mut public = new_key(KeyKind::Public, options)?;
        let mut private = new_key(KeyKind::Private, options)?;
        for half in [&mut public, &mut private] {
            half.retain(|attribute| !drop.contains(&attribute.kind));
        }
        public.extend(specific);
        let generate = GenerateKeyPair {
            mechanism: Some(plain(mechanism)),
            public_template: Some(Template { attributes: public }),
            private_template: Some(Template { attributes: private }),
        };
        let made =
            self.step("Cfm3GenerateKeyPair", |session| session.generate_key_pair(generate))?;
        writeln!(
            self.out,
            "\n\tCfm3GenerateKeyPair:    public key handle: {}    private key handle: {}",
            made.public_handle, made.private_handle
        )?;
        self.cluster_status()
    }
}

pub(super) fn symmetric(kmu: &mut KeyMgmtUtil, args: &[&str]) -> Result<(), Error> {
    let options = options("genSymKey", args)?;
    let (kind, mechanism) = match options.required("-t")? {
        "16" => (KeyKind::Generic, CKM_GENERIC_SECRET_KEY_GEN),
        "21" => (KeyKind::Aes, CKM_DES3_KEY_GEN),
        "31" => (KeyKind::Aes, CKM_AES_KEY_GEN),
        other => {
            return Err(Error::usage(format!(
                "Invalid -t {other}: expected 16 (generic secret), 21 (3DES) or 31 (AES)"
            )));
        }
    };
    let size = options.number("-s")?.unwrap_or_default();
    kmu.enough_servers(&options)?;
    kmu.share(&options)?;
    let mut attributes = new_key(kind, &options)?;
    attributes.push(attribute(CKA_VALUE_LEN, ulong(size)));
    let generate =
        GenerateKey { mechanism: Some(plain(mechanism)), template: Some(Template { attributes }) };
    let handle = kmu.step("Cfm3GenerateSymmetricKey", |session| session.generate_key(generate))?;
    writeln!(kmu.out, "\n\tSymmetric Key Created.  Key Handle: {handle}")?;
    kmu.cluster_status()
}

pub(super) fn rsa(kmu: &mut KeyMgmtUtil, args: &[&str]) -> Result<(), Error> {
    let options = options("genRSAKeyPair", args)?;
    let bits = options.number("-m")?.unwrap_or_default();
    let exponent = options.number("-e")?.unwrap_or_default().to_be_bytes();
    let leading = exponent.iter().take_while(|byte| **byte == 0).count();
    let specific = vec![
        attribute(CKA_MODULUS_BITS, ulong(bits)),
        attribute(CKA_PUBLIC_EXPONENT, exponent[leading..].to_vec()),
    ];
    kmu.pair(CKM_RSA_X9_31_KEY_PAIR_GEN, &options, specific, &[])
}

pub(super) fn ec(kmu: &mut KeyMgmtUtil, args: &[&str]) -> Result<(), Error> {
    let options = options("genECCKeyPair", args)?;
    let number = options.required("-i")?;
    let curve = CURVES.iter().find(|(known, _)| *known == number);
    let (_, curve) = curve.ok_or_else(|| {
        Error::usage(format!("Unsupported curve -i {number}: expected 2, 13, 14, 15 or 16"))
    })?;
    let specific = vec![attribute(CKA_EC_PARAMS, curve.params().to_vec())];
    // Keys on curves neither encipher nor wrap.
    let not_theirs = [CKA_ENCRYPT, CKA_DECRYPT, CKA_WRAP, CKA_UNWRAP];
    kmu.pair(CKM_EC_KEY_PAIR_GEN, &options, specific, &not_theirs)
}
