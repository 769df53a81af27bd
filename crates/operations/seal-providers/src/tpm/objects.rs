//! The storage key and the sealed data object. Their templates are part of the stored format, and must never change.

use aws_lc_rs::digest::{SHA256, digest};
use tpm2_protocol::basic::{TpmHandle, TpmUint32};
use tpm2_protocol::data::{
    Tpm2bDigest, Tpm2bName, Tpm2bPrivate, TpmAlgId, TpmEccCurve, TpmRcBase, TpmRh, TpmaObject,
    TpmlPcrSelection, TpmsEccParms, TpmsEccPoint, TpmsPcrSelection, TpmtPublic, TpmtSymDef,
    TpmuPublicId, TpmuPublicParms, TpmuSymKeyBits, TpmuSymMode,
};
use tpm2_protocol::frame::TpmCreatePrimaryCommand;
use tpm2_protocol::{TpmMarshal as _, TpmResult};

use super::device::{TpmDevice, TpmFailure, TpmReader, empty_password, marshal};

/// A P-256 primary key in the owner hierarchy.
pub(super) struct StorageKey {
    pub handle: TpmHandle,
    pub point: TpmsEccPoint,
    /// Computed from `point`, not taken from the bus.
    pub name: Tpm2bName,
}

impl StorageKey {
    pub(super) fn create(tpm: &mut TpmDevice) -> Result<Self, TpmFailure> {
        let command = TpmCreatePrimaryCommand {
            handles: [TpmRh::Owner.value().into()],
            in_sensitive: Default::default(),
            in_public: Self::public(TpmsEccPoint::default()).into(),
            outside_info: Default::default(),
            creation_pcr: Default::default(),
        };
        let (handle, response) = tpm.run_for_handle(&command, Some(empty_password())).map_err(|error| {
            let problem = match error.code() {
                Some(TpmRcBase::BadAuth | TpmRcBase::AuthFail) => {
                    "its owner hierarchy has a password: remove it with `tpm2_changeauth -c owner -p PASSWORD`"
                }
                Some(TpmRcBase::Hierarchy) => "its storage hierarchy is disabled: enable it in the firmware's settings",
                Some(TpmRcBase::Type | TpmRcBase::Asymmetric | TpmRcBase::Curve) => "it has no P-256 keys, which this seal needs: choose another seal",
                _ => return error,
            };
            TpmFailure::Other(problem.to_owned())
        })?;
        let point = storage_key_point(&response)?;
        Ok(Self { handle, point, name: name(&Self::public(point))? })
    }

    fn public(point: TpmsEccPoint) -> TpmtPublic {
        TpmtPublic {
            object_type: TpmAlgId::Ecc,
            name_alg: TpmAlgId::Sha256,
            object_attributes: common_attributes()
                | TpmaObject::SENSITIVE_DATA_ORIGIN
                | TpmaObject::USER_WITH_AUTH
                | TpmaObject::RESTRICTED
                | TpmaObject::DECRYPT,
            auth_policy: Tpm2bDigest::default(),
            parameters: TpmuPublicParms::Ecc(TpmsEccParms {
                symmetric: aes_128_cfb(),
                curve_id: TpmEccCurve::NistP256,
                ..Default::default()
            }),
            unique: TpmuPublicId::Ecc(point),
        }
    }
}

/// The public key in the response to TPM2_CreatePrimary, after its handle.
pub(super) fn storage_key_point(response: &[u8]) -> Result<TpmsEccPoint, TpmFailure> {
    let mut reader = TpmReader(response);
    let _parameter_size = reader.number()?;
    let mut unique = unique_field(reader.sized()?, StorageKey::public(TpmsEccPoint::default()))?;
    Ok(TpmsEccPoint { x: unique.buffer()?, y: unique.buffer()? })
}

/// What the sealed file keeps. `docs/spec/log.md` has its format.
#[derive(Default)]
pub(super) struct SealedObject {
    pub pcrs: u32,
    pub parent_name: Tpm2bName,
    pub policy: Tpm2bDigest,
    pub unique: Tpm2bDigest,
    pub private: Tpm2bPrivate,
}

impl SealedObject {
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, TpmFailure> {
        let mut reader = TpmReader(bytes);
        Ok(Self {
            pcrs: reader.number()?,
            parent_name: reader.buffer()?,
            policy: reader.buffer()?,
            unique: reader.buffer()?,
            private: reader.buffer()?,
        })
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>, TpmFailure> {
        let bytes = marshal(|writer| {
            TpmUint32::from(self.pcrs).marshal(writer)?;
            self.parent_name.marshal(writer)?;
            self.policy.marshal(writer)?;
            self.unique.marshal(writer)?;
            self.private.marshal(writer)
        })?;
        Ok(bytes.to_vec())
    }

    /// Takes the parts that TPM2_Create has made from the parameters of its response.
    pub(super) fn complete(&mut self, parameters: &[u8]) -> Result<(), TpmFailure> {
        let mut reader = TpmReader(parameters);
        self.private = reader.buffer()?;
        self.unique = unique_field(reader.sized()?, self.public())?.buffer()?;
        Ok(())
    }

    pub(super) fn public(&self) -> TpmtPublic {
        // With PCRs, the empty password must allow nothing.
        let access =
            if self.pcrs == 0 { TpmaObject::USER_WITH_AUTH } else { TpmaObject::ADMIN_WITH_POLICY };
        TpmtPublic {
            object_type: TpmAlgId::KeyedHash,
            name_alg: TpmAlgId::Sha256,
            object_attributes: common_attributes() | access,
            auth_policy: self.policy,
            parameters: TpmuPublicParms::KeyedHash(Default::default()),
            unique: TpmuPublicId::KeyedHash(self.unique),
        }
    }
}

fn common_attributes() -> TpmaObject {
    TpmaObject::FIXED_TPM | TpmaObject::FIXED_PARENT | TpmaObject::NO_DA
}

/// The last field of a public area, whose other fields must be those of `template`.
pub(super) fn unique_field(
    public: &[u8],
    template: TpmtPublic,
) -> Result<TpmReader<'_>, TpmFailure> {
    let whole = marshal(|writer| template.marshal(writer))?;
    let unique = marshal(|writer| template.unique.marshal(writer))?;
    let fixed = whole.strip_suffix(&unique[..]);
    let rest = fixed.and_then(|fixed| public.strip_prefix(fixed)).map(TpmReader);
    rest.ok_or_else(|| {
        TpmFailure::Other("it made an object with other attributes than were requested".into())
    })
}

/// An object's name (section 16).
pub(super) fn name(public: &TpmtPublic) -> TpmResult<Tpm2bName> {
    let hash = digest(&SHA256, &marshal(|writer| public.marshal(writer))?);
    [&TpmAlgId::Sha256.value().to_be_bytes(), hash.as_ref()].concat()[..].try_into()
}

/// The cipher that every TPM for PCs has.
pub(super) fn aes_128_cfb() -> TpmtSymDef {
    TpmtSymDef {
        algorithm: TpmAlgId::Aes,
        key_bits: TpmuSymKeyBits::Aes(128.into()),
        mode: TpmuSymMode::Aes(TpmAlgId::Cfb),
    }
}

/// These PCRs of the SHA-256 bank.
pub(super) fn pcr_selection(pcrs: u32) -> TpmResult<TpmlPcrSelection> {
    let mut selection = TpmlPcrSelection::new();
    selection.try_push(TpmsPcrSelection {
        hash: TpmAlgId::Sha256,
        pcr_select: pcrs.to_le_bytes()[..3].try_into()?,
    })?;
    Ok(selection)
}

/// The first value in the response to TPM2_PCR_Read; empty if there is none.
pub(super) fn first_pcr_value(response: &[u8]) -> TpmResult<&[u8]> {
    let mut reader = TpmReader(response);
    let _update_counter = reader.number()?;
    reader.field::<TpmlPcrSelection>()?;
    if reader.number()? == 0 { Ok(&[]) } else { reader.sized() }
}
