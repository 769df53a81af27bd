//! `genSymKey`, `genRSAKeyPair`, `genECCKeyPair`.

use cryptoki_sys::*;
use strongroom_crypto::Curve;
use strongroom_wire::message::{Attribute, KeyAccess};

use super::{KeyMgmtUtil, Options};
use crate::attributes::{AttributeAssignment, KeyKind, attribute, rsa_parameters, template, ulong};
use crate::commands::Session;
use crate::error::{Result, usage};

/// The curves that CloudHSM's HSMs have, by the tool's numbers.
const CURVES: [(&str, Curve); 5] = [
    ("2", Curve::P256),
    ("13", Curve::P224),
    ("14", Curve::P384),
    ("15", Curve::P521),
    ("16", Curve::Secp256k1),
];

/// The attributes of a new key, by the options `-l -id -nex -sess`.
pub(super) fn new_key(kind: KeyKind, options: &Options<'_>) -> Result<Vec<Attribute>> {
    let mut wanted: Vec<String> = uses(kind).iter().map(|name| format!("{name}=true")).collect();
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

/// The usages of a kind of key: the tool's keys may do all that their kind can.
fn uses(kind: KeyKind) -> &'static [&'static str] {
    match kind {
        KeyKind::Aes => &["encrypt", "decrypt", "wrap", "unwrap", "sign", "verify"],
        KeyKind::Generic => &["sign", "verify"],
        KeyKind::Public => &["encrypt", "wrap", "verify"],
        KeyKind::Private => &["decrypt", "unwrap", "sign"],
    }
}

/// The symmetric key that `-t` names: its defaults, its CKK_ type, and the mechanism that generates it.
pub(super) fn symmetric_type(options: &Options<'_>) -> Result<(KeyKind, u64, u64)> {
    match options.required("-t")? {
        "16" => Ok((KeyKind::Generic, CKK_GENERIC_SECRET, CKM_GENERIC_SECRET_KEY_GEN)),
        "21" => Ok((KeyKind::Aes, CKK_DES3, CKM_DES3_KEY_GEN)),
        "31" => Ok((KeyKind::Aes, CKK_AES, CKM_AES_KEY_GEN)),
        other => {
            Err(usage!("Invalid -t {other}: expected 16 (generic secret), 21 (3DES) or 31 (AES)"))
        }
    }
}

impl KeyMgmtUtil {
    /// The names of the users whose numbers `-u` gives.
    pub(super) fn users(&mut self, options: &Options<'_>) -> Result<Vec<String>> {
        let Some(numbers) = options.value("-u") else { return Ok(Vec::new()) };
        let users = self.session.users()?;
        let name = |number: &str| {
            let user = users.iter().find(|user| user.id.to_string() == number.trim());
            user.map(|user| user.user.clone())
                .ok_or_else(|| usage!("-u: there is no user {number}"))
        };
        numbers.split(',').map(name).collect()
    }

    /// The users who share a new key, and its quorum values.
    fn share(&mut self, options: &Options<'_>) -> Result<()> {
        let shared_users = self.users(options)?;
        let approvals = options.number("-m_value")?.unwrap_or(0);
        let use_quorum = u32::try_from(approvals).unwrap_or(u32::MAX);
        let access =
            KeyAccess { approvers: Vec::new(), shared_users, use_quorum, manage_quorum: 0 };
        self.session.share_next((access != KeyAccess::default()).then_some(access));
        Ok(())
    }

    /// Checks `-min_srv` against the number of servers.
    fn enough_servers(&self, options: &Options<'_>) -> Result<()> {
        let there = self.nodes.iter().filter(|node| node.connected).count();
        match options.number("-min_srv")? {
            Some(wanted) if wanted > there as u64 => {
                Err(usage!("Cannot satisfy -min_srv {wanted}: there are {there} servers connected"))
            }
            _ => Ok(()),
        }
    }

    fn pair(
        &mut self,
        mechanism: u64,
        options: &Options<'_>,
        specific: Vec<Attribute>,
        drop: &[u64],
    ) -> Result<()> {
        self.enough_servers(options)?;
        self.share(options)?;
        let mut public = new_key(KeyKind::Public, options)?;
        let mut private = new_key(KeyKind::Private, options)?;
        for half in [&mut public, &mut private] {
            half.retain(|attribute| !drop.contains(&attribute.kind));
        }
        public.extend(specific);
        let generate = |session: &mut Session| session.generate_pair(mechanism, public, private);
        let made = self.step("Cfm3GenerateKeyPair", generate)?;
        writeln!(
            self.out,
            "\n\tCfm3GenerateKeyPair:    public key handle: {}    private key handle: {}",
            made.public_handle, made.private_handle
        )?;
        self.cluster_status()
    }
}

pub(super) fn symmetric(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let (kind, _, mechanism) = symmetric_type(options)?;
    let size = options.number("-s")?.unwrap_or_default();
    kmu.enough_servers(options)?;
    kmu.share(options)?;
    let mut attributes = new_key(kind, options)?;
    attributes.push(attribute(CKA_VALUE_LEN, ulong(size)));
    let handle =
        kmu.step("Cfm3GenerateSymmetricKey", |session| session.generate(mechanism, attributes))?;
    writeln!(kmu.out, "\n\tSymmetric Key Created.  Key Handle: {handle}")?;
    kmu.cluster_status()
}

pub(super) fn rsa(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let bits = options.number("-m")?.unwrap_or_default();
    let exponent = options.number("-e")?.unwrap_or_default();
    kmu.pair(CKM_RSA_X9_31_KEY_PAIR_GEN, options, rsa_parameters(bits, exponent), &[])
}

pub(super) fn ec(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let number = options.required("-i")?;
    let curve = CURVES.iter().find(|(known, _)| *known == number);
    let (_, curve) = curve
        .ok_or_else(|| usage!("Unsupported curve -i {number}: expected 2, 13, 14, 15 or 16"))?;
    let specific = vec![attribute(CKA_EC_PARAMS, curve.params().to_vec())];
    // Keys on curves neither encipher nor wrap.
    let not_theirs = [CKA_ENCRYPT, CKA_DECRYPT, CKA_WRAP, CKA_UNWRAP];
    kmu.pair(CKM_EC_KEY_PAIR_GEN, options, specific, &not_theirs)
}
