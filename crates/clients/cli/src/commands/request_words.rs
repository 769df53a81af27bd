//! Says in plain words what an operation will do. Text that the requester has chosen is quoted, with escapes.

use cryptoki_sys::{CKO_PRIVATE_KEY, CKO_PUBLIC_KEY, CKO_SECRET_KEY};
use prost::Message;
use strongroom_crypto::{Hash, mechanism};
use strongroom_files::{hex, pem};
use strongroom_pki::Certificate;
use strongroom_wire::message::{
    Attribute, AuditUses, JoinPolicy, KeyAccess, Mechanism, NamedApprover, Operation, Parameter,
    QuorumService, RequestKey, Role, SaltedEncrypt, SetKeyRules, Template,
};

use super::{tokens, users};
use crate::attributes::{ROWS, ValueFormat};
use crate::times;

/// The words for an operation whose keys are among `keys`, and whose data is `input`; `None` for one that this version
/// can't describe.
pub(super) fn operation(operation: &Operation, keys: &[RequestKey], input: &str) -> Option<String> {
    let key = |handle: u64| key_name(keys, handle);
    key_use(operation, &key, input)
        .or_else(|| key_change(operation, &key))
        .or_else(|| user_change(operation))
        .or_else(|| cluster_change(operation))
}

fn key_use(operation: &Operation, key: &dyn Fn(u64) -> String, input: &str) -> Option<String> {
    let with = |handle: u64, how: &Option<Mechanism>| {
        format!("with {}, by {}", key(handle), mechanism_text(how.as_ref()))
    };
    Some(match operation {
        Operation::Sign(it) => format!("signs {input} {}", with(it.handle, &it.mechanism)),
        Operation::Verify(it) => {
            format!("verifies a signature of {input} {}", with(it.handle, &it.mechanism))
        }
        Operation::MacPart(it) => format!(
            "takes {input} as {} part of a MAC that it {} {}",
            if it.last { "the last" } else { "one" },
            if it.verify { "verifies" } else { "computes" },
            with(it.handle, &it.mechanism)
        ),
        Operation::Encrypt(it) => format!("encrypts {input} {}", with(it.handle, &it.mechanism)),
        Operation::Decrypt(it) => format!("decrypts {input} {}", with(it.handle, &it.mechanism)),
        Operation::SaltedEncrypt(SaltedEncrypt {
            handle,
            aad,
            random_bytes,
            pair,
            reveal,
            data: _,
        }) => {
            let plaintext = match (pair, random_bytes) {
                (Some(_), _) => "a new private key".to_owned(),
                (None, 0) => input.to_owned(),
                (None, bytes) => format!("{bytes} new random bytes"),
            };
            let revealed = if *reveal { ", and gets the plaintext too" } else { "" };
            format!(
                "encrypts {plaintext} with {} and the associated data {}{revealed}",
                key(*handle),
                bytes(aad)
            )
        }
        Operation::SaltedDecrypt(it) => format!(
            "decrypts {input} with {} and the associated data {}",
            key(it.handle),
            bytes(&it.aad)
        ),
        Operation::WrapKey(it) => format!(
            "EXPORTS {}, encrypted {}. Whoever can decrypt that gets the key for good",
            key(it.handle),
            with(it.wrapping_handle, &it.mechanism)
        ),
        Operation::UnwrapKey(it) => {
            format!(
                "unwraps {input} {}, into a key with {}",
                with(it.wrapping_handle, &it.mechanism),
                template(&it.template)
            )
        }
        Operation::DeriveKey(it) => {
            format!(
                "derives a key {}; the new key has {}",
                with(it.handle, &it.mechanism),
                template(&it.template)
            )
        }
        Operation::DecapsulateKey(it) => {
            format!(
                "decapsulates {input} {}, into a key with {}",
                with(it.handle, &it.mechanism),
                template(&it.template)
            )
        }
        Operation::DeriveKeyPair(it) => {
            let step = |step: &u32| {
                format!("{}{}", step & 0x7fff_ffff, if step >> 31 == 1 { "'" } else { "" })
            };
            let path = Vec::from_iter(it.path.iter().map(step)).join("/");
            format!(
                "derives the wallet key at path \"{path}\" below {}, with {}",
                key(it.handle),
                template(&it.private_template)
            )
        }
        _ => return None,
    })
}

fn key_change(operation: &Operation, key: &dyn Fn(u64) -> String) -> Option<String> {
    let keys = |ids: &[u64]| join(ids.iter().map(|id| key(*id)));
    let duplicates =
        |allowed| if allowed { ", even if another key has its label or id" } else { "" };
    Some(match operation {
        Operation::SetAttributes(it) => {
            format!(
                "sets {} on {}. Some attributes can't be changed back",
                template(&it.template),
                key(it.handle)
            )
        }
        Operation::DestroyObject(it) => format!("DELETES {}", key(it.handle)),
        Operation::DeleteKey(it) => format!("DELETES all versions of {}", key(it.handle)),
        Operation::ShareKey(it) if it.share => {
            format!(
                "lets {:?} use {}{}. Unless the key has named approvers, that user also gets a vote",
                it.user,
                if it.all_versions { "all versions of " } else { "" },
                key(it.handle)
            )
        }
        Operation::ShareKey(it) => format!("stops sharing {} with {:?}", key(it.handle), it.user),
        Operation::SetKeyRules(it) => {
            format!("changes the rules of {}: {}", key(it.handle), rules(it))
        }
        Operation::RotateKey(it) => format!(
            "makes a new version of {}, which programs then find by its name",
            key(it.handle)
        ),
        Operation::TransferKey(it) => format!(
            "makes {:?} the owner of {}, with its versions and descendants{}",
            it.new_owner,
            key(it.handle),
            duplicates(it.allow_duplicates)
        ),
        Operation::SetApprovers(it) => {
            format!("makes {} the only approvers of {}", approvers(&it.approvers), key(it.handle))
        }
        Operation::ExtractMasked(it) => {
            let what = match (it.handle, it.all_versions) {
                (0, _) => format!("{} and its password's hash", user(&it.user, it.role())),
                (handle, false) => key(handle),
                (handle, true) => format!("all versions of {}", key(handle)),
            };
            format!(
                "EXPORTS {what} to any clone whose HSMs have the cluster id {:?}, which a restored one keeps from its original. Whoever controls such a clone gets it",
                it.cluster_id
            )
        }
        Operation::InsertMasked(_) => {
            "takes in keys, settings or a user from a clone or a backup".to_owned()
        }
        Operation::UndeleteKeys(it) => {
            format!("brings back the deleted {}{}", keys(&it.ids), duplicates(it.allow_duplicates))
        }
        Operation::PurgeKeys(it) => format!("DESTROYS the deleted {} for good", keys(&it.ids)),
        _ => return None,
    })
}

fn user_change(operation: &Operation) -> Option<String> {
    let and =
        |is_done: bool, what: &str| if is_done { format!(", and {what}") } else { String::new() };
    Some(match operation {
        Operation::CreateUser(it) => {
            let key = match (&it.key, &it.signing_key[..]) {
                _ if !it.login_key.is_empty()
                    && (it.key.is_some() || !it.signing_key.is_empty()) =>
                {
                    return None;
                }
                _ if !it.login_key.is_empty() => {
                    let kms =
                        if it.kms_access_hash.is_empty() { "" } else { ", and gets a new KMS key" };
                    format!(", who logs in with the key {}{kms}", fingerprint(&it.login_key))
                }
                (Some(key), _) => format!(", with the MFA key {}", fingerprint(&key.public_key)),
                (None, []) if it.role() == Role::Admin => {
                    ", who gets a vote with a signing key".to_owned()
                }
                (None, []) => String::new(),
                (None, key) => format!(", who votes with the key {}", fingerprint(key)),
            };
            format!("creates {}{key}", user(&it.user, it.role()))
        }
        Operation::RegisterQuorumKey(it) => format!(
            "registers the signing key {}. Whoever holds that key gets this user's vote",
            fingerprint(&it.key.as_ref()?.public_key)
        ),
        Operation::DeleteUser(it) => format!("deletes {}", user(&it.user, it.role())),
        Operation::TransferAndDeleteUser(it) => format!(
            "deletes {}, and gives all its keys to {:?}{}",
            user(&it.user, it.role()),
            it.new_owner,
            and(it.allow_duplicates, "allows duplicate labels and ids")
        ),
        Operation::UndeleteUser(it) => {
            format!(
                "brings back {} with its shares, under the name {:?}",
                user(&it.user, it.role()),
                it.new_name
            )
        }
        Operation::ChangePassword(it) => format!(
            "sets a new password for {}{}{}. {TAKEOVER}",
            user(&it.user, it.role()),
            and(it.deregister_mfa, "removes its second factor"),
            and(it.deregister_mfa || it.deregister_quorum, "removes its signing keys")
        ),
        Operation::RotatePassword(it) => format!(
            "sets a new password for {}, and keeps the present one for {} s. {TAKEOVER}",
            user(&it.user, it.role()),
            it.keep_previous_seconds
        ),
        Operation::ChangeMfa(it) => match &it.key {
            Some(key) => format!(
                "gives {} the MFA key {}. Whoever holds that key gets the user's vote",
                user(&it.user, it.role()),
                fingerprint(&key.public_key)
            ),
            None => format!(
                "removes the second factor and the signing keys of {}",
                user(&it.user, it.role())
            ),
        },
        Operation::DisablePassword(it) => {
            format!("deletes the password of {}", user(&it.user, it.role()))
        }
        Operation::SetUserCap(it) => match (user(&it.user, Role::CryptoUser), it.percent) {
            (user, 100) => format!("removes the cap of {user}"),
            (user, percent) => format!("caps {user} at {percent} % of each shared resource"),
        },
        Operation::AddBinding(it) => {
            let who = match it.subject.strip_suffix('*') {
                _ if !it.public_key.is_empty() => {
                    format!("the key {}", fingerprint(&it.public_key))
                }
                Some(prefix) => format!(
                    "EVERY subject of the issuer {:?} that begins with {prefix:?}, and so anyone who can push such a tag or branch,",
                    it.issuer
                ),
                None => format!("the subject {:?} of the issuer {:?}", it.subject, it.issuer),
            };
            let right = match it.kms_role.as_str() {
                "" => "log in as".to_owned(),
                role => format!("assume the KMS role {role:?} of"),
            };
            let age = if it.max_age_seconds == 0 {
                "none".to_owned()
            } else {
                times::period_in_words(it.max_age_seconds)
            };
            format!(
                "lets {who} {right} {} without a password (maximum age: {age})",
                user(&it.user, it.role())
            )
        }
        Operation::RemoveBinding(it) => format!("removes binding {}", it.id),
        Operation::SetIssuer(it) => {
            let keys = match it.jwks_url.as_str() {
                "" => "the keys in the request's data".to_owned(),
                url if it.jwks_ca.is_empty() => format!("the keys at {url:?}"),
                url => format!("the keys at {url:?} under {}", certificates(&it.jwks_ca)),
            };
            format!(
                "trusts the issuer {:?} ({:?}, audience {:?}, where an empty one is the cluster's id) with {keys}. Whoever holds those can log in as any user bound to it",
                it.name, it.url, it.audience
            )
        }
        Operation::RemoveIssuer(it) => {
            format!("removes the issuer {:?}, with its bindings", it.name)
        }
        _ => return None,
    })
}

const TAKEOVER: &str = "The requester can then act as that user";

fn cluster_change(operation: &Operation) -> Option<String> {
    let holders = |keys: &[Vec<u8>]| join(keys.iter().map(|key| fingerprint(key)));
    Some(match operation {
        Operation::SetQuorumValue(it) => {
            let alone = if it.value == 1 { ", so that one admin acts alone" } else { "" };
            format!(
                "sets the `{}` quorum to {}{alone}",
                tokens::service_name(it.service()),
                it.value
            )
        }
        Operation::SetTokenTimeouts(it) => {
            format!(
                "sets the lifetimes of quorum tokens: generated {} s, approved {} s (0 keeps a value)",
                it.generated, it.approved
            )
        }
        Operation::EnforceRequests(it) if it.enforced => {
            "turns quorum tokens off, ties votes to these signing keys, and makes deleting a key need its quorum".to_owned()
        }
        Operation::EnforceRequests(_) => {
            "turns quorum tokens on again, whose approvers don't see the operation".to_owned()
        }
        Operation::RegisterTrustAnchor(it) => {
            format!("admits clients with a certificate from {}", certificates(&it.certificate))
        }
        Operation::DeregisterTrustAnchor(it) => {
            format!("removes trust anchor {} of client certificates", it.reference)
        }
        Operation::SetMtlsEnforcement(it) if it.enforced => {
            "requires a certificate of every client".to_owned()
        }
        Operation::SetMtlsEnforcement(_) => "admits clients without a certificate".to_owned(),
        Operation::SetJoinPolicy(it) => match JoinPolicy::try_from(it.policy).ok()? {
            JoinPolicy::Automatic => {
                "lets the operator add HSMs without approval, and so read every key".to_owned()
            }
            JoinPolicy::Owner => "lets an HSM join if the cluster's owner signs for it".to_owned(),
            JoinPolicy::Quorum => format!(
                "lets an HSM join, and so get every key, if {} admins approve",
                it.approvals
            ),
        },
        Operation::ApproveJoin(it) => {
            format!("lets the HSM with the fingerprint {} join, and so get every key", hex(&it.fingerprint))
        }
        Operation::PruneAudit(it) => format!(
            "ERASES the records up to {} from the audit log of {:?}. Check with `strongroom audit verify` that you can read a copy of them",
            it.sequence, it.hsm_id
        ),
        Operation::SetCutOffPolicy(it) if it.seconds == u64::MAX => {
            "lets an HSM that is cut off use keys for ever".to_owned()
        }
        Operation::SetCutOffPolicy(it) => {
            format!("lets an HSM that is cut off use keys for {} s", it.seconds)
        }
        Operation::SetSecurityGroup(it) if it.networks.is_empty() => {
            "admits clients from all networks".to_owned()
        }
        Operation::SetSecurityGroup(it) => format!("admits clients only from {:?}", it.networks),
        Operation::SetRecoveryKeys(it) if it.keys.is_empty() => {
            "lets only the owner's key recover the cluster".to_owned()
        }
        Operation::SetRecoveryKeys(it) => {
            format!(
                "lets {} of these keys recover the cluster: {}",
                it.threshold,
                holders(&it.keys)
            )
        }
        Operation::SetSecurityDomain(it) if it.holders.is_empty() => {
            "deletes the security domain".to_owned()
        }
        Operation::SetSecurityDomain(it) => {
            format!(
                "lets {} of these keys open new backups, and so read every key: {}",
                it.threshold,
                holders(&it.holders)
            )
        }
        Operation::SetAuditPolicy(it) => match AuditUses::try_from(it.uses).ok()? {
            AuditUses::Each => "records each use of a key in the audit log".to_owned(),
            AuditUses::Counted => "only counts the uses of keys in the audit log".to_owned(),
        },
        Operation::SetDeletionPolicy(it) if it.keep_seconds == 0 => {
            "makes deletions final at once".to_owned()
        }
        Operation::SetDeletionPolicy(it) => {
            format!("keeps deleted keys for {}", times::period_in_words(it.keep_seconds))
        }
        _ => return None,
    })
}

/// The words for the settings of a key that an operation makes.
pub(super) fn access(access: &KeyAccess) -> String {
    let KeyAccess { shared_users, manage_quorum, use_quorum, approvers: named } = access;
    format!(
        "shared with {shared_users:?}, quorum values {manage_quorum} to manage and {use_quorum} to use, approvers: {}",
        approvers(named)
    )
}

/// The name of a quorum.
pub(super) fn quorum(service: QuorumService, handle: u64) -> String {
    let name = tokens::service_name(service);
    if handle == 0 {
        format!("admins (`{name}`)")
    } else {
        format!("`{name}` of key {handle:#018x}")
    }
}

/// What identifies a key, beyond the label that its owner has chosen.
pub(super) fn key_facts(key: &RequestKey) -> String {
    let mut facts =
        vec![format!("label {:?}, owned by {}", String::from_utf8_lossy(&key.label), key.owner)];
    if key.version != 0 {
        facts.push(format!(
            "version {}{}",
            key.version,
            if key.is_replaced { ", not the newest" } else { "" }
        ));
    }
    facts.push(
        if key.is_local { "generated in the HSM" } else { "NOT generated in the HSM" }.to_owned(),
    );
    if key.class != CKO_PUBLIC_KEY {
        facts.push(if key.is_extractable { "extractable" } else { "not extractable" }.to_owned());
    }
    if !key.public_key_sha256.is_empty() {
        facts.push(format!("public key SHA-256 {}", hex(&key.public_key_sha256)));
    } else if !key.check_value.is_empty() {
        facts.push(format!("check value 0x{}", hex(&key.check_value)));
    }
    facts.join(", ")
}

/// The hash by which people compare public keys.
pub(crate) fn fingerprint(public_key: &[u8]) -> String {
    format!("sha256:{}", hex(&Hash::Sha256.digest(public_key)))
}

fn key_name(keys: &[RequestKey], handle: u64) -> String {
    let Some(key) = keys.iter().find(|key| key.handle == handle) else {
        return format!("key {handle:#018x}");
    };
    let class = match key.class {
        CKO_PRIVATE_KEY => "private key",
        CKO_PUBLIC_KEY => "public key",
        CKO_SECRET_KEY => "secret key",
        _ => "object",
    };
    format!("{class} {handle:#018x} {:?}", String::from_utf8_lossy(&key.label))
}

fn user(name: &str, role: Role) -> String {
    format!("the {} {name:?}", users::role_name(role))
}

fn approvers(named: &[NamedApprover]) -> String {
    join(named.iter().map(|it| format!("{:?} (key {})", it.user, fingerprint(&it.public_key))))
}

fn certificates(text: &str) -> String {
    let parts = pem::parts(text.as_bytes()).unwrap_or_default();
    join(parts.iter().map(|part| {
        let name = Certificate::from_der(&part.content)
            .ok()
            .and_then(|it| it.common_name().map(|name| name.to_owned()));
        format!(
            "the CA {:?} (certificate {})",
            name.unwrap_or_default(),
            fingerprint(&part.content)
        )
    }))
}

fn mechanism_text(given: Option<&Mechanism>) -> String {
    let Some(Mechanism { kind, parameter }) = given else { return "no mechanism".to_owned() };
    let name = mechanism_name(*kind);
    let parameter = match parameter {
        None => return name,
        Some(Parameter::Pss(it)) => {
            format!("{} and a salt of {} bytes", mechanism_name(it.hash), it.salt_length)
        }
        Some(Parameter::Oaep(it)) => {
            format!("{} and the label {}", mechanism_name(it.hash), bytes(&it.label))
        }
        Some(Parameter::Iv(iv)) => format!("the IV {}", bytes(iv)),
        Some(Parameter::Gcm(it)) => {
            format!(
                "the IV {}, the associated data {} and a tag of {} bits",
                bytes(&it.iv),
                bytes(&it.aad),
                it.tag_bits
            )
        }
        Some(Parameter::Ecdh(it)) => {
            format!(
                "the other side's public key 0x{}, KDF {:#x} and the shared data {}",
                hex(&it.public_data),
                it.kdf,
                bytes(&it.shared_data)
            )
        }
        Some(Parameter::Taproot(root)) => {
            format!("a Taproot tweak with the Merkle root {}", bytes(root))
        }
        Some(other) => {
            let encoded = Mechanism { kind: 0, parameter: Some(other.clone()) }.encode_to_vec();
            format!("the encoded parameter 0x{}", hex(&encoded))
        }
    };
    format!("{name} with {parameter}")
}

fn bytes(value: &[u8]) -> String {
    if value.is_empty() { "(none)".to_owned() } else { format!("0x{}", hex(value)) }
}

fn mechanism_name(kind: u64) -> String {
    mechanism::find(kind).map_or_else(|| format!("mechanism {kind:#x}"), |it| it.name.to_owned())
}

fn template(template: &Option<Template>) -> String {
    let attribute = |Attribute { kind, value }: &Attribute| {
        let row = ROWS.iter().find(|row| row.cka == *kind);
        let shown = match (row.map(|row| &row.shape), &value[..]) {
            (Some(ValueFormat::Flag), [flag]) => (*flag != 0).to_string(),
            (Some(ValueFormat::Text), text) => format!("{:?}", String::from_utf8_lossy(text)),
            _ => format!("0x{}", hex(value)),
        };
        format!(
            "{}={shown}",
            row.map_or_else(|| format!("attribute {kind:#x}"), |row| row.name.to_owned())
        )
    };
    join(template.iter().flat_map(|it| &it.attributes).map(attribute))
}

fn rules(rules: &SetKeyRules) -> String {
    let SetKeyRules {
        handle: _,
        mechanisms,
        not_before_ms,
        not_after_ms,
        expires_ms,
        networks,
        uses_max,
        rate,
        rotate_every_s,
        tags,
        untag,
    } = rules;
    let or_none = |name: &str, value: Option<u64>, show: fn(u64) -> String| {
        value.map(|value| {
            format!("{name} {}", if value == 0 { "REMOVED".to_owned() } else { show(value) })
        })
    };
    let or_all = |name: &str, items: Vec<String>| {
        format!(
            "{name} {}",
            if items.is_empty() { "NO LONGER LIMITED".to_owned() } else { items.join(" ") }
        )
    };
    let changes = [
        mechanisms.as_ref().map(|it| {
            or_all("mechanisms", it.kinds.iter().map(|kind| mechanism_name(*kind)).collect())
        }),
        networks
            .as_ref()
            .map(|it| or_all("networks", it.networks.iter().map(|it| format!("{it:?}")).collect())),
        or_none("not before", *not_before_ms, times::shown),
        or_none("not after", *not_after_ms, times::shown),
        or_none("expiry", *expires_ms, times::shown),
        or_none("limit of uses", *uses_max, |uses| uses.to_string()),
        rate.map(|it| format!("limit of {} uses in {} s (0 is no limit)", it.uses, it.seconds)),
        or_none("automatic rotation", *rotate_every_s, times::period_in_words),
    ];
    let tags = tags.iter().map(|(name, value)| format!("tag {name:?}={value:?}"));
    join(
        changes
            .into_iter()
            .flatten()
            .chain(tags)
            .chain(untag.iter().map(|name| format!("no tag {name:?}"))),
    )
}

fn join(items: impl Iterator<Item = String>) -> String {
    Some(Vec::from_iter(items).join(", "))
        .filter(|text| !text.is_empty())
        .unwrap_or_else(|| "none".to_owned())
}

#[cfg(test)]
mod tests {
    use strongroom_wire::message::AddBinding;

    use super::*;

    #[test]
    fn approver_is_told_what_a_subject_pattern_admits() {
        let words = |subject: &str| {
            let binding = AddBinding { subject: subject.into(), ..AddBinding::default() };
            user_change(&Operation::AddBinding(binding)).unwrap()
        };
        let pattern = words("repo:acme/shop:ref:refs/tags/v*");
        assert!(pattern.starts_with("lets EVERY subject"), "{pattern}");
        assert!(pattern.contains(r#"begins with "repo:acme/shop:ref:refs/tags/v""#), "{pattern}");
        assert!(words("repo:acme/shop:ref:refs/tags/v1").starts_with("lets the subject"));
    }
}
