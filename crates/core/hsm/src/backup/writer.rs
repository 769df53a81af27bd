//! Makes a backup from a running member's disk.

use prost::Message as _;
use strongroom_cluster::disk::OutgoingChunks;
use strongroom_crypto::{SecretBytes, random};
use strongroom_pki::chain::{self, ChainProfile};
use strongroom_pki::{Certificate, ClusterClaims};
use strongroom_store::ClusterSecrets;
use strongroom_vault::{LogIndex, Phase, Replicator as _, SecurityDomain, State};
use strongroom_wire::backup::{BackupPart, BackupPosition, MakeBackup};
use strongroom_wire::limits::PAGE_BYTES_MAX;

use super::format::{
    BackupDescription, BackupError, BackupHeader, DomainDescription, LEVEL, PartKey, hash,
};
use super::recipients::{self, DOMAIN, KIT, REGION};
use super::{BackupKeys, lineage, record_event, service};
use crate::hsm::{Hsm, Member};
use crate::os::clock;
use crate::service::ownership;

/// The plain parts that are still to come.
type PlaintextParts = Box<dyn Iterator<Item = Result<SecretBytes, strongroom_store::Error>> + Send>;

/// A backup that is being made.
pub(crate) struct BackupWriter {
    key: PartKey,
    /// One part read ahead: only the next read shows whether it is the last.
    next: Option<SecretBytes>,
    rest: PlaintextParts,
    /// The end of a sealed part that did not fit its reply.
    unsent: Vec<u8>,
}

impl BackupWriter {
    /// Begins one, and gives its first part.
    ///
    /// # Errors
    /// If the cluster is not in use yet or nobody could open or restore the backup.
    pub(crate) fn begin(
        hsm: &Hsm,
        keys: &BackupKeys,
        member: &Member,
        request: &MakeBackup,
    ) -> Result<(Self, BackupPart), BackupError> {
        service(member)?;
        let fleet = match (&keys.region_key, request.fleet) {
            (Some(key), true) => Some(key),
            (None, true) => {
                let message = "this HSM was started without the region's backup key (`--fleet`)";
                return Err(BackupError::NotNow(message.to_owned()));
            }
            (_, false) => None,
        };
        let kit_before = KitState::of(&member.node.state().read());
        let source = member.node.read_for_backup().map_err(crate::Error::from)?;
        let OutgoingChunks::Plain(chunks) = source.chunks else {
            return Err(BackupError::Part("this HSM is a witness and has no keys"));
        };
        let certified_generation = member.node.state().read().certified_generation();
        // Read after the snapshot began, so the secrets include its epoch's keys.
        let own_secrets = hsm.secrets.cluster()?;
        let secrets = own_secrets.apart()?;
        let requires_appliances = check_appliance_rules(&member.node.state().read(), request)?;
        let mut description = describe(
            &member.node.state().read(),
            source.index,
            secrets.fips_mode,
            fleet.is_some(),
        )?;
        check_has_certified_key(&secrets, certified_generation)?;
        description.kit = !request.kit_key.is_empty();
        if description.kit {
            kit_before.check_key(hsm, &request.kit_key)?;
            // The snapshot and the secrets were read earlier, so they could still be the former kit's.
            if (&kit_before.certificate, &kit_before.trust_anchor)
                != (&description.cluster_certificate, &description.trust_anchor)
            {
                return Err(BackupError::NotNow(
                    "the cluster's certificate has just changed".to_owned(),
                ));
            }
        }
        let domain = description.domain.as_ref().map(|domain| domain.public_key.clone());
        if fleet.is_none() && domain.is_none() && !description.kit {
            return Err(BackupError::NoRecipient);
        }
        let description = description.encode_to_vec();
        let hash = hash(&description);
        let mut backup_key = SecretBytes::zeroed(32);
        random(backup_key.as_mut_bytes())?;
        let mut recipients =
            vec![recipients::for_cluster(&own_secrets, requires_appliances, &hash, &backup_key)?];
        if let Some(fleet) = fleet {
            recipients.push(recipients::sealed_to(REGION, fleet.public_key(), &hash, &backup_key)?);
        }
        if let Some(domain) = domain {
            recipients.push(recipients::sealed_to(DOMAIN, &domain, &hash, &backup_key)?);
        }
        if !request.kit_key.is_empty() {
            recipients.push(recipients::sealed_to(KIT, &request.kit_key, &hash, &backup_key)?);
        }
        record_event(member, "make-backup", Vec::new());
        let key = PartKey::new(&backup_key, hash)?;
        let next = Some(secrets.to_bytes());
        let writer = Self { key, next, rest: Box::new(chunks), unsent: Vec::new() };
        let bytes = BackupHeader::encode(&description, recipients);
        Ok((writer, BackupPart { bytes, last: false }))
    }

    /// The file's next bytes.
    ///
    /// # Errors
    /// If a record of this HSM's store fails its check, or the last part was given.
    pub(crate) fn next(&mut self) -> Result<BackupPart, BackupError> {
        if self.unsent.is_empty() {
            let plain = self
                .next
                .take()
                .ok_or(BackupError::Part("the last part of the backup was already sent"))?;
            self.next = self.rest.next().transpose()?;
            self.unsent = self.key.seal(plain.as_bytes(), self.next.is_none());
        }
        let bytes = self.unsent.drain(..self.unsent.len().min(PAGE_BYTES_MAX)).collect();
        Ok(BackupPart { bytes, last: self.next.is_none() && self.unsent.is_empty() })
    }
}

/// A restore refuses a backup without that key, and such backups would push out the good ones.
fn check_has_certified_key(secrets: &ClusterSecrets, generation: u64) -> Result<(), BackupError> {
    if secrets.cluster_key(generation).is_some() {
        return Ok(());
    }
    Err(BackupError::NotNow(
        "the cluster no longer has the key that its owner has signed, so nobody could restore this backup: have the owner \
         sign the newest key, with `strongroom renew`"
            .to_owned(),
    ))
}

/// Checks that the rules about appliances allow this backup, and returns whether they require appliances.
fn check_appliance_rules(state: &State, request: &MakeBackup) -> Result<bool, BackupError> {
    state.check_restore_is_settled().map_err(|refusal| BackupError::NotNow(refusal.message))?;
    let is_required = state.requires_appliances();
    if is_required && request.fleet {
        let message = "a cluster of appliances only seals its backups to the recovery kit, and not to a region's key";
        return Err(BackupError::NotNow(message.to_owned()));
    }
    Ok(is_required)
}

/// What the owner has signed about the kit's backup key.
struct KitState {
    certificate: Vec<u8>,
    trust_anchor: Vec<u8>,
    rotated_key: Option<Vec<u8>>,
}

impl KitState {
    fn of(state: &State) -> Self {
        let trust_anchor = state.trust_anchor().unwrap_or_default().to_vec();
        let certificate = state.cluster_certificate().unwrap_or_default().to_vec();
        Self {
            certificate,
            trust_anchor,
            rotated_key: ownership::settings(state)
                .and_then(|it| strongroom_engine::rotated_backup_key(state, it)),
        }
    }

    /// A provisioner that could name a recipient could read all keys. So the owner names it: in the cluster's certificate,
    /// or, until a new kit has signed one, in the rotation. Other clusters have no kit: there, an owner who signs such a
    /// certificate must not gain the keys by it.
    fn check_key(&self, hsm: &Hsm, key: &[u8]) -> Result<(), BackupError> {
        let anchor = Certificate::from_der(&self.trust_anchor);
        let certificate = Certificate::from_der(&self.certificate).ok().filter(|certificate| {
            anchor.is_ok_and(|anchor| {
                chain::verify(ChainProfile::Authorities, &anchor, &[certificate], None).is_ok()
            })
        });
        let is_named = match certificate {
            Some(certificate) => {
                ClusterClaims::of(&certificate).backup_key_sha256 == Some(hash(key))
            }
            None => self.rotated_key.as_deref() == Some(key),
        };
        if hsm.is_supervised() && is_named {
            return Ok(());
        }
        Err(BackupError::NotNow(
            "refusing to seal a backup to a key that the cluster's certificate does not name: finish `strongroom \
             init`, `restore` or `kit rotate` first"
                .to_owned(),
        ))
    }
}

/// `index` is the snapshot's: the state may be further on.
fn describe(
    state: &State,
    index: Option<LogIndex>,
    fips: bool,
    fleet: bool,
) -> Result<BackupDescription, BackupError> {
    let (Phase::Active, Some(certificate), Some(anchor)) =
        (state.phase(), state.cluster_certificate(), state.trust_anchor())
    else {
        let message = "the cluster is not active yet: there is nothing to back up";
        return Err(BackupError::NotNow(message.to_owned()));
    };
    let mut salt = vec![0; 16];
    random(&mut salt)?;
    Ok(BackupDescription {
        level: LEVEL,
        cluster_id: state.cluster_id().to_owned(),
        made_ms: clock::now_ms(),
        fips,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        users: state.users().count() as u64,
        objects: state.object_count() as u64,
        cluster_certificate: certificate.to_vec(),
        trust_anchor: anchor.to_vec(),
        domain: state.security_domain().map(domain),
        fleet,
        salt,
        kit: false,
        position: index.map(|index| BackupPosition { index: index.0, ..lineage::position(state) }),
        last_change: index.map_or(0, |index| index.min(state.last_change()).0),
        origins: lineage::history(state).origins,
        servers: lineage::servers(state),
    })
}

fn domain(domain: &SecurityDomain) -> DomainDescription {
    let holders = || domain.holders.iter();
    DomainDescription {
        public_key: domain.public_key.clone(),
        threshold: domain.threshold,
        holders: holders().map(|holder| holder.public_key.clone()).collect(),
        shares: holders().map(|holder| holder.share.clone()).collect(),
    }
}

#[cfg(test)]
mod tests {
    use strongroom_store::{CHUNK_BYTES_MAX, RotationReason};

    use super::*;

    #[test]
    fn long_parts_are_sent_in_pages() {
        let key = || PartKey::new(&SecretBytes::zeroed(32), [1; 32]).unwrap();
        let chunk = || SecretBytes::zeroed(CHUNK_BYTES_MAX);
        let rest = Box::new([Ok(chunk())].into_iter());
        let mut writer = BackupWriter { key: key(), next: Some(chunk()), rest, unsent: Vec::new() };
        let (mut file, mut last) = (Vec::new(), false);
        while !last {
            let part = writer.next().unwrap();
            assert!(part.bytes.len() <= PAGE_BYTES_MAX);
            file.extend(part.bytes);
            last = part.last;
        }
        let mut key = key();
        assert!(file == [false, true].map(|last| key.seal(chunk().as_bytes(), last)).concat());
    }

    #[test]
    fn secrets_without_the_certified_key_are_not_backed_up() {
        let mut secrets = ClusterSecrets::generate().unwrap();
        for generation in 2..=17 {
            check_has_certified_key(&secrets, 1).unwrap();
            secrets = secrets.next(RotationReason::Exposed { generation }).unwrap();
        }
        let error = check_has_certified_key(&secrets, 1).unwrap_err();
        assert!(error.to_string().contains("strongroom renew"), "{error}");
        check_has_certified_key(&secrets, 17).unwrap();
    }
}
