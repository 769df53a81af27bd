//! Decides what happens to each object, and then does it.
//!
//! Programs find a key by class, label and CKA_ID, which this file calls its name. An import must not make a name
//! ambiguous, and a second run must add only what the first one left.

use std::collections::{BTreeMap, BTreeSet};

use cryptoki_sys::*;
use serde::Serialize;
use strongroom_client::Client;
use strongroom_crypto::KeyRange;
use strongroom_crypto::memory::LockedBytes;
use strongroom_files::hex;
use strongroom_vault::attributes::Attribute;
use strongroom_wire::message::Personality;

use crate::cluster::{Comparison, TargetCluster, UnwrappingKey, unless_deleted};
use crate::naming::{name_certificates, separate_aliases};
use crate::object::Object;
use crate::{Error, Inventory, Result, template};

const WITHOUT_ITS_KEY: &str = "its private key can't be imported";

/// An object's planned or actual outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ImportStatus {
    /// [`ImportPlan::apply`] would import it.
    New,
    /// This run has stored it.
    Imported,
    /// The cluster already has it, under the same label and id.
    Present,
    /// It can't be imported.
    Refused,
    /// The file clearly holds neither key nor certificate.
    #[default]
    Ignored,
}

/// One line of the report.
#[derive(Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct ReportLine {
    /// The object's outcome.
    pub status: ImportStatus,
    /// Its file, folder or token.
    pub source: String,
    /// As in "RSA-2048 private key". Empty if it did not open.
    pub kind: String,
    /// CKA_LABEL.
    pub label: String,
    /// CKA_ID, in hexadecimal.
    pub id: String,
    /// Its handle in the cluster.
    pub key_reference: Option<String>,
    /// The test that showed that the cluster has the source's key.
    pub tested_by: Option<&'static str>,
    /// Why it is refused.
    pub reason: Option<String>,
    /// Warnings, and attributes that change.
    pub notes: Vec<String>,
}

/// An inventory, compared with a cluster.
pub struct ImportPlan<'a> {
    cluster: TargetCluster<'a>,
    /// Private keys come first, because their public keys and certificates depend on them.
    steps: Vec<ImportStep>,
    ignored: Vec<String>,
    transport_key: LockedBytes,
    unwrapper: Option<UnwrappingKey>,
}

#[derive(Default)]
struct ImportStep {
    object: Object,
    template: Vec<Attribute>,
    handle: Option<u64>,
    is_imported: bool,
    tested_by: Option<&'static str>,
}

impl<'a> ImportPlan<'a> {
    /// The dry run: it sends no key and stores nothing. The client is logged in as the keys' new owner.
    ///
    /// # Errors
    /// The cluster does not answer, or lacks the key that unwraps the inventory.
    pub fn new(client: &'a Client, inventory: Inventory) -> Result<Self> {
        let Inventory { mut objects, ignored, transport_key, unwrap_with, challenge } = inventory;
        let cluster = TargetCluster { client, challenge };
        let unwrapper = unwrap_with.map(|label| cluster.rsa_unwrapper(&label)).transpose()?;
        if client.info().personality != Personality::SoftHsm2 {
            // A cluster stores any certificate, but pairs none with a key that it can't hold.
            for certificate in objects.iter_mut().filter(|object| object.is(CKO_CERTIFICATE)) {
                certificate.public.take_if(|key| !KeyRange::Standard.contains(key));
            }
        }
        separate_aliases(&cluster, &mut objects)?;
        name_certificates(&cluster, &mut objects)?;
        note_mismatches(&mut objects);
        objects.sort_by_cached_key(|object| (!object.is(CKO_PRIVATE_KEY), name(object)));
        let step = |object| ImportStep { object, ..ImportStep::default() };
        let mut steps: Vec<_> = objects.into_iter().map(step).collect();
        for step in steps.iter_mut().filter(|step| step.status() == ImportStatus::New) {
            match template::fit(&mut step.object, &client.info()) {
                Ok(template) => step.template = template,
                Err(error) => step.object.refuse(error),
            }
        }
        let mut wanted: Vec<_> =
            steps.iter_mut().filter(|step| step.status() == ImportStatus::New).collect();
        for namesakes in wanted.chunk_by_mut(|a, b| name(&a.object) == name(&b.object)) {
            look_up(&cluster, namesakes)?;
        }
        refuse_orphans(&mut steps);
        Ok(Self { cluster, steps, ignored, transport_key, unwrapper })
    }

    /// Imports the new objects. One that the cluster refuses does not stop the others.
    ///
    /// # Errors
    /// The cluster stops answering. [`ImportPlan::report`] says how far it came.
    pub fn apply(&mut self) -> Result<()> {
        if self.steps.iter().all(|step| step.status() != ImportStatus::New) {
            return Ok(());
        }
        let unwrapper = match &mut self.unwrapper {
            Some(unwrapper) => unwrapper,
            none => none.insert(self.cluster.send_transport_key(self.transport_key.as_bytes())?),
        };
        let private_keys = self.steps.partition_point(|step| step.object.is(CKO_PRIVATE_KEY));
        let apply = |step: &mut ImportStep| step.apply(&self.cluster, unwrapper);
        self.steps[..private_keys].iter_mut().try_for_each(apply)?;
        refuse_orphans(&mut self.steps);
        self.steps[private_keys..].iter_mut().try_for_each(apply)
    }

    /// A line for each object, by source and label.
    #[must_use]
    pub fn report(&self) -> Vec<ReportLine> {
        let line = |file: &String| ReportLine { source: file.clone(), ..ReportLine::default() };
        let ignored = self.ignored.iter().map(line);
        let mut lines: Vec<_> = self.steps.iter().map(ImportStep::line).chain(ignored).collect();
        lines.sort_by(|a, b| (&a.source, &a.label, &a.id).cmp(&(&b.source, &b.label, &b.id)));
        lines
    }
}

impl ImportStep {
    fn status(&self) -> ImportStatus {
        match (&self.object.refusal, self.handle) {
            (Some(_), _) => ImportStatus::Refused,
            (None, None) => ImportStatus::New,
            (None, Some(_)) if self.is_imported => ImportStatus::Imported,
            (None, Some(_)) => ImportStatus::Present,
        }
    }

    fn apply(&mut self, cluster: &TargetCluster<'_>, unwrapper: &UnwrappingKey) -> Result<()> {
        if self.status() == ImportStatus::New {
            match cluster.store(&self.object, &self.template, unwrapper) {
                Ok((handle, test)) => {
                    (self.handle, self.tested_by, self.is_imported) = (Some(handle), test, true)
                }
                Err(error @ Error::Cluster(strongroom_client::Error::Connection(_))) => {
                    return Err(error);
                }
                Err(error) => self.object.refuse(error),
            }
        }
        Ok(())
    }

    fn line(&self) -> ReportLine {
        let object = &self.object;
        ReportLine {
            status: self.status(),
            source: object.source.clone(),
            kind: object.describe(),
            label: String::from_utf8_lossy(object.bytes(CKA_LABEL)).into_owned(),
            id: hex(object.bytes(CKA_ID)),
            key_reference: self.handle.map(|handle| format!("{handle:#018x}")),
            tested_by: self.tested_by,
            reason: object.refusal.clone(),
            notes: object.notes.clone(),
        }
    }
}

const NAME: [u64; 3] = [CKA_CLASS, CKA_LABEL, CKA_ID];

fn name(object: &Object) -> [Vec<u8>; 3] {
    NAME.map(|kind| object.bytes(kind).to_vec())
}

/// The names of the source's private keys, by public key.
fn private_keys(objects: &[Object]) -> BTreeMap<Vec<u8>, [Vec<u8>; 3]> {
    let keys = objects.iter().filter(|object| object.is(CKO_PRIVATE_KEY));
    keys.filter_map(|key| Some((key.spki()?, name(key)))).collect()
}

/// Warns of public keys and certificates whose id does not lead to their private key.
fn note_mismatches(objects: &mut [Object]) {
    let by_public_key = private_keys(objects);
    let keys = objects.iter().filter(|object| object.is(CKO_PRIVATE_KEY));
    let mut by_id: BTreeMap<_, Vec<_>> = BTreeMap::new();
    keys.for_each(|key| by_id.entry(key.bytes(CKA_ID).to_vec()).or_default().push(key.spki()));
    for object in objects {
        let (Some(spki), id) = (object.spki(), object.bytes(CKA_ID)) else { continue };
        let note = match (by_id.get(id), by_public_key.get(&spki)) {
            (Some(keys), _) if keys.contains(&Some(spki)) => continue,
            (_, Some([.., id])) => format!(
                "its private key has another id, 0x{}, so programs won't pair them",
                hex(id)
            ),
            (Some(_), None) if !id.is_empty() => {
                "it does not match the private key with the same id".to_owned()
            }
            _ => continue,
        };
        object.notes.push(note);
    }
}

/// Finds objects of one name in the cluster. Keys may share a name only if they did so in one source.
fn look_up(cluster: &TargetCluster<'_>, namesakes: &mut [&mut ImportStep]) -> Result<()> {
    let Some(first) = namesakes.first().map(|step| &step.object) else { return Ok(()) };
    let kinds = NAME.into_iter().filter(|&kind| kind != CKA_ID || !first.is(CKO_DATA));
    let mut others = cluster
        .find(&kinds.map(|kind| Attribute::new(kind, first.bytes(kind))).collect::<Vec<_>>())?;
    let is_mixed = namesakes.iter().any(|step| step.object.source != first.source);
    for step in namesakes.iter_mut() {
        let mut at = 0;
        while at < others.len() && step.handle.is_none() {
            match unless_deleted(is_present_as(cluster, &mut step.object, others[at]))? {
                Some(false) => at += 1,
                Some(true) => step.handle = Some(others.remove(at)),
                None => _ = others.remove(at),
            }
        }
    }
    for ImportStep { object, .. } in namesakes.iter_mut().filter(|step| step.handle.is_none()) {
        let clash = match others.first() {
            Some(other) => {
                format!("another object in the cluster, {other:#x}, has the same label and id")
            }
            None if is_mixed => {
                "another token or file has an object with the same label and id".to_owned()
            }
            None => continue,
        };
        // A renewed certificate stands beside the old one.
        if object.is(CKO_CERTIFICATE) {
            object.notes.push(clash);
        } else {
            object.refuse(format!(
                "{clash}: rename one of them, or import this one for another user"
            ));
        }
    }
    Ok(())
}

/// Whether an object of the cluster is this one. If so, it notes what differs.
fn is_present_as(cluster: &TargetCluster<'_>, object: &mut Object, handle: u64) -> Result<bool> {
    let comparison = cluster.compare(object, handle)?;
    if matches!(comparison, Comparison::Different) {
        return Ok(false);
    }
    note_other_extractability(cluster, object, handle)?;
    if matches!(comparison, Comparison::Unknown) {
        object.notes.push(
            "the cluster's key has the same name and length; their values can't be compared".into(),
        );
    }
    Ok(true)
}

/// An import never changes a key that is present, so `--extractable` or its absence has no effect on it.
fn note_other_extractability(
    cluster: &TargetCluster<'_>,
    key: &mut Object,
    handle: u64,
) -> Result<()> {
    if key.wrapped.is_some() && !key.bytes(CKA_EXTRACTABLE).is_empty() {
        let is_extractable = cluster.attribute(handle, CKA_EXTRACTABLE)? == [CK_TRUE];
        if is_extractable != key.flag(CKA_EXTRACTABLE) {
            let not = if is_extractable { "" } else { "not " };
            key.notes.push(format!("the cluster's key is {not}extractable, and stays so"));
        }
    }
    Ok(())
}

/// Without its private key, a public key or certificate could pair up with another key of that name.
fn refuse_orphans(steps: &mut [ImportStep]) {
    let public_keys = |refused: bool| -> BTreeSet<_> {
        let keys = steps.iter().map(|step| &step.object).filter(|key| key.is(CKO_PRIVATE_KEY));
        keys.filter(|key| key.refusal.is_some() == refused).filter_map(Object::spki).collect()
    };
    let missing = &public_keys(true) - &public_keys(false);
    for step in steps.iter_mut().filter(|step| step.status() == ImportStatus::New) {
        if step.object.spki().is_some_and(|spki| missing.contains(&spki)) {
            step.object.refuse(WITHOUT_ITS_KEY);
        }
    }
}
