//! Pure ML-DSA (FIPS 204), with the parameters of EVP_SIGNATURE-ML-DSA(7).

use std::ffi::CStr;

use cryptoki_sys::{CKH_HEDGE_PREFERRED, CKM_ML_DSA};
use strongroom_client::Call as _;
use strongroom_crypto::mechanism::{self, CKM_CLOUDHSM_EXT_MU_ML_DSA};
use strongroom_crypto::{Params, Scheme, ml_dsa_mu};
use strongroom_wire::limits::DATA_BYTES_MAX;
use strongroom_wire::message::{Mechanism, Parameter, Sign, SigningContextParameter};

use crate::abi::param::InputParams;
use crate::choices::number;
use crate::error::{Result, bail};
use crate::hsm::Hsm;
use crate::key::Key;

/// The first OpenSSL that can encode ML-DSA's public keys, and use them in certificates and TLS.
pub(crate) const OPENSSL_MIN: (u32, u32) = (3, 5);
const CONTEXT_BYTES_MAX: usize = 255;
const MU_BYTES: usize = 64;

/// A parameter set.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MlDsaSet {
    pub(crate) scheme: Scheme,
    /// OpenSSL's name of the keys and of their signatures.
    pub(crate) name: &'static CStr,
    /// The object identifier of both (RFC 9881, section 2).
    pub(crate) oid: &'static str,
    pub(crate) security_bits: i64,
    /// NIST's security category.
    pub(crate) category: i64,
}

pub(crate) static SETS: [MlDsaSet; 3] = [
    MlDsaSet {
        scheme: Scheme::MlDsa44,
        name: c"ML-DSA-44",
        oid: "2.16.840.1.101.3.4.3.17",
        security_bits: 128,
        category: 2,
    },
    MlDsaSet {
        scheme: Scheme::MlDsa65,
        name: c"ML-DSA-65",
        oid: "2.16.840.1.101.3.4.3.18",
        security_bits: 192,
        category: 3,
    },
    MlDsaSet {
        scheme: Scheme::MlDsa87,
        name: c"ML-DSA-87",
        oid: "2.16.840.1.101.3.4.3.19",
        security_bits: 256,
        category: 5,
    },
];

/// The state that only an ML-DSA signature has.
#[derive(Clone, Default)]
pub(crate) struct MlDsaOperation {
    context: Vec<u8>,
    /// Whether the data is mu, which already covers the key and the context.
    data_is_mu: bool,
    /// The parts of a message so far.
    pub(crate) message: Vec<u8>,
    /// The signature to verify after the last part.
    pub(crate) signature: Vec<u8>,
}

impl MlDsaOperation {
    /// Starts another message. The context stays, as in OpenSSL's own provider.
    pub(crate) fn restart(&mut self) {
        *self = Self { context: std::mem::take(&mut self.context), ..Self::default() };
    }

    /// Takes parameters.
    pub(crate) fn set(&mut self, given: InputParams<'_>, verifies: bool) -> Result<()> {
        let flag = |name: &CStr| match number(given, name) {
            None if given.has(name) => Err(format!("invalid {name:?}: expected the int 0 or 1")),
            value => Ok(value.map(|value| value != 0)),
        };
        if !verifies && (flag(c"deterministic")? == Some(true) || given.has(c"test-entropy")) {
            bail!(
                "the HSM randomises every ML-DSA signature: remove deterministic and test-entropy"
            );
        }
        if flag(c"message-encoding")? == Some(false) {
            bail!("the HSM encodes the ML-DSA message itself: remove message-encoding, or give mu");
        }
        if given.has(c"context-string") {
            let context = given.octets(c"context-string");
            self.context = context
                .filter(|context| context.len() <= CONTEXT_BYTES_MAX)
                .ok_or("invalid context-string: expected an octet string of at most 255 bytes")?
                .to_vec();
        }
        if let Some(signature) = given.octets(c"signature") {
            self.signature = signature.to_vec();
        }
        self.data_is_mu = flag(c"mu")?.unwrap_or(self.data_is_mu);
        Ok(())
    }

    /// Signs in the HSM. A message travels whole if it fits, because a key may allow only CKM_ML_DSA.
    pub(crate) fn sign(&self, key: &Key, data: &[u8]) -> Result<Vec<u8>> {
        let (kind, parameter, data) = if self.data_is_mu || data.len() > DATA_BYTES_MAX {
            (CKM_CLOUDHSM_EXT_MU_ML_DSA, None, self.mu(key, data)?)
        } else {
            let context = self.context.clone();
            let parameter =
                SigningContextParameter { hedge: CKH_HEDGE_PREFERRED, context, hash: 0 };
            (CKM_ML_DSA, Some(Parameter::SigningContext(parameter)), data.to_vec())
        };
        let mechanism = Some(Mechanism { kind, parameter });
        Hsm.sign(Sign { handle: key.private()?, mechanism, data, prehashed: false })
    }

    /// Verifies locally.
    pub(crate) fn verify(&self, key: &Key, data: &[u8], signature: &[u8]) -> Result<bool> {
        let row = mechanism::find(CKM_CLOUDHSM_EXT_MU_ML_DSA).ok_or("this build has no ML-DSA")?;
        let mu = self.mu(key, data)?;
        Ok(strongroom_crypto::verify(key.public(), row, &Params::None, &mu, false, signature)
            .is_ok())
    }

    fn mu(&self, key: &Key, data: &[u8]) -> Result<Vec<u8>> {
        if !self.data_is_mu {
            return Ok(ml_dsa_mu(key.public(), &self.context, data)?);
        }
        if data.len() != MU_BYTES {
            bail!("wrong length of mu: expected {MU_BYTES} bytes, but got {}", data.len());
        }
        Ok(data.to_vec())
    }
}
