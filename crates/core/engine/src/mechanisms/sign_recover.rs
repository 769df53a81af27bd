//! RSA signatures with message recovery: C_SignRecover and C_VerifyRecover.
//!
//! Signing works as in C_Sign. Both directions have their own permission: CKA_SIGN_RECOVER and CKA_VERIFY_RECOVER.

use cryptoki_sys::*;
use strongroom_vault::AttributeFlags;
use strongroom_wire::message::{Data, Outcome, SignRecover, VerifyRecover};

use crate::audit::uses::KeyOperation;
use crate::connection::Connection;
use crate::error::Error;
use crate::mechanisms::operations::{self, KeyFunction, kind, parameter};
use crate::mechanisms::parameters;

const SIGN: KeyFunction = operations::purpose(CKF_SIGN_RECOVER, AttributeFlags::SIGN_RECOVER);
const VERIFY: KeyFunction = operations::purpose(CKF_VERIFY_RECOVER, AttributeFlags::VERIFY_RECOVER);

impl Connection {
    /// C_SignRecover.
    pub(crate) fn sign_recover(&mut self, request: &SignRecover) -> Result<Outcome, Error> {
        let result = self.sign_recover_unrecorded(request);
        self.record(KeyOperation::Sign, request.handle, kind(request.mechanism.as_ref()), result)
    }

    fn sign_recover_unrecorded(&mut self, request: &SignRecover) -> Result<Outcome, Error> {
        let (mechanism, content) =
            self.key_for(SIGN, request.handle, request.mechanism.as_ref())?;
        let params = parameters::read(mechanism, parameter(request.mechanism.as_ref()))?;
        operations::check_length(&request.data, CKR_DATA_LEN_RANGE)?;
        let data =
            strongroom_crypto::sign(content.key()?, mechanism, &params, &request.data, false)?;
        Ok(Outcome::Signature(Data { data }))
    }

    /// C_VerifyRecover.
    pub(crate) fn verify_recover(&mut self, request: &VerifyRecover) -> Result<Outcome, Error> {
        let result = self.verify_recover_unrecorded(request);
        self.record(KeyOperation::Verify, request.handle, kind(request.mechanism.as_ref()), result)
    }

    fn verify_recover_unrecorded(&mut self, request: &VerifyRecover) -> Result<Outcome, Error> {
        let (mechanism, content) =
            self.key_for(VERIFY, request.handle, request.mechanism.as_ref())?;
        let params = parameters::read(mechanism, parameter(request.mechanism.as_ref()))?;
        let (key, signature) = (content.key()?, &request.signature);
        let data = strongroom_crypto::recover(key, mechanism, &params, signature)?;
        Ok(Outcome::Data(Data { data }))
    }
}
