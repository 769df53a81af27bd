//! Calls of a PKCS#11 module with any mechanism, template and attribute, for tests of single mechanisms.

use std::cell::RefCell;
use std::ptr;

use cryptoki_sys::*;

use crate::module::call;
use crate::{Called, Module};

/// A mechanism whose parameter is `structure`, which must outlive the call.
#[must_use]
pub fn with_parameter<T>(kind: CK_MECHANISM_TYPE, structure: &mut T) -> CK_MECHANISM {
    CK_MECHANISM {
        mechanism: kind,
        pParameter: ptr::from_mut(structure).cast(),
        ulParameterLen: size_of::<T>() as CK_ULONG,
    }
}

/// The code of a call, CKR_OK if it succeeded.
#[must_use]
pub fn code<T>(called: &Called<T>) -> CK_RV {
    called.as_ref().err().map_or(CKR_OK, |failed| failed.code)
}

/// Longer than any output of these tests, in bytes.
const ROOM: usize = 64 * 1024;
/// A data object's value.
const VALUE_BYTES_MAX: usize = 1024 * 1024;

/// A function's output, given a buffer and a length pointer.
fn output(function: impl FnOnce(*mut CK_BYTE, &mut CK_ULONG) -> Called) -> Called<Vec<u8>> {
    // Reused between calls, or the benchmarks would measure zeroing it.
    thread_local!(static OUT: RefCell<Vec<u8>> = RefCell::new(vec![0; ROOM]));
    OUT.with_borrow_mut(|out| {
        let mut length = out.len() as CK_ULONG;
        function(out.as_mut_ptr(), &mut length)?;
        Ok(out[..length as usize].to_vec())
    })
}

/// The same in two calls, as programs do it: ask for the length, then allocate exactly that, even 0.
fn asked_for(mut function: impl FnMut(*mut CK_BYTE, &mut CK_ULONG) -> Called) -> Called<Vec<u8>> {
    let mut length = 0;
    function(ptr::null_mut(), &mut length)?;
    let mut out = vec![0; length as usize];
    function(if out.is_empty() { ptr::null_mut() } else { out.as_mut_ptr() }, &mut length)?;
    out.truncate(length as usize);
    Ok(out)
}

impl Module {
    /// C_CreateObject.
    ///
    /// # Errors
    /// The call's return code.
    pub fn create(
        &self,
        session: CK_SESSION_HANDLE,
        template: &[CK_ATTRIBUTE],
    ) -> Called<CK_OBJECT_HANDLE> {
        let mut handle = 0;
        let (start, count) = (template.as_ptr().cast_mut(), template.len() as CK_ULONG);
        call!(self, C_CreateObject(session, start, count, &mut handle))?;
        Ok(handle)
    }

    /// C_GenerateKey.
    ///
    /// # Errors
    /// The call's return code.
    pub fn generate(
        &self,
        session: CK_SESSION_HANDLE,
        mut mechanism: CK_MECHANISM,
        template: &[CK_ATTRIBUTE],
    ) -> Called<CK_OBJECT_HANDLE> {
        let mut handle = 0;
        let (start, count) = (template.as_ptr().cast_mut(), template.len() as CK_ULONG);
        call!(self, C_GenerateKey(session, &mut mechanism, start, count, &mut handle))?;
        Ok(handle)
    }

    /// The value of one attribute.
    ///
    /// # Errors
    /// The code of C_GetAttributeValue.
    pub fn value(
        &self,
        session: CK_SESSION_HANDLE,
        object: CK_OBJECT_HANDLE,
        kind: CK_ATTRIBUTE_TYPE,
    ) -> Called<Vec<u8>> {
        let mut value = vec![0u8; VALUE_BYTES_MAX];
        let mut wanted = CK_ATTRIBUTE {
            type_: kind,
            pValue: value.as_mut_ptr().cast(),
            ulValueLen: value.len() as CK_ULONG,
        };
        call!(self, C_GetAttributeValue(session, object, &mut wanted, 1))?;
        value.truncate(wanted.ulValueLen as usize);
        Ok(value)
    }

    /// C_CopyObject.
    ///
    /// # Errors
    /// The call's return code.
    pub fn copy(
        &self,
        session: CK_SESSION_HANDLE,
        object: CK_OBJECT_HANDLE,
        template: &[CK_ATTRIBUTE],
    ) -> Called<CK_OBJECT_HANDLE> {
        let mut handle = 0;
        let (start, count) = (template.as_ptr().cast_mut(), template.len() as CK_ULONG);
        call!(self, C_CopyObject(session, object, start, count, &mut handle))?;
        Ok(handle)
    }

    /// C_SetAttributeValue.
    ///
    /// # Errors
    /// The call's return code.
    pub fn set(
        &self,
        session: CK_SESSION_HANDLE,
        object: CK_OBJECT_HANDLE,
        template: &[CK_ATTRIBUTE],
    ) -> Called {
        let (start, count) = (template.as_ptr().cast_mut(), template.len() as CK_ULONG);
        call!(self, C_SetAttributeValue(session, object, start, count))
    }

    /// C_FindObjectsInit and C_FindObjectsFinal: whether a template can be searched by.
    ///
    /// # Errors
    /// The failed call's return code.
    pub fn find_by(&self, session: CK_SESSION_HANDLE, template: &[CK_ATTRIBUTE]) -> Called {
        let (start, count) = (template.as_ptr().cast_mut(), template.len() as CK_ULONG);
        call!(self, C_FindObjectsInit(session, start, count))?;
        call!(self, C_FindObjectsFinal(session))
    }

    /// C_GetMechanismList and C_GetMechanismInfo: each mechanism with its flags.
    ///
    /// # Errors
    /// The failed call's return code.
    pub fn mechanisms(&self) -> Called<Vec<(CK_MECHANISM_TYPE, CK_FLAGS)>> {
        let mut kinds = [0; 1024];
        let mut count = kinds.len() as CK_ULONG;
        call!(self, C_GetMechanismList(self.slot(), kinds.as_mut_ptr(), &mut count))?;
        let mut all = Vec::new();
        for kind in &kinds[..count as usize] {
            let mut info = CK_MECHANISM_INFO::default();
            call!(self, C_GetMechanismInfo(self.slot(), *kind, &mut info))?;
            all.push((*kind, info.flags));
        }
        Ok(all)
    }

    /// C_DeriveKey.
    ///
    /// # Errors
    /// The call's return code.
    pub fn derive(
        &self,
        session: CK_SESSION_HANDLE,
        mut mechanism: CK_MECHANISM,
        base: CK_OBJECT_HANDLE,
        template: &[CK_ATTRIBUTE],
    ) -> Called<CK_OBJECT_HANDLE> {
        let mut handle = 0;
        let (start, count) = (template.as_ptr().cast_mut(), template.len() as CK_ULONG);
        call!(self, C_DeriveKey(session, &mut mechanism, base, start, count, &mut handle))?;
        Ok(handle)
    }

    /// C_WrapKey.
    ///
    /// # Errors
    /// The call's return code.
    pub fn wrap(
        &self,
        session: CK_SESSION_HANDLE,
        mut mechanism: CK_MECHANISM,
        wrapping: CK_OBJECT_HANDLE,
        key: CK_OBJECT_HANDLE,
    ) -> Called<Vec<u8>> {
        asked_for(|out, length| {
            call!(self, C_WrapKey(session, &mut mechanism, wrapping, key, out, length))
        })
    }

    /// C_UnwrapKey.
    ///
    /// # Errors
    /// The call's return code.
    pub fn unwrap(
        &self,
        session: CK_SESSION_HANDLE,
        mut mechanism: CK_MECHANISM,
        unwrapping: CK_OBJECT_HANDLE,
        wrapped: &[u8],
        template: &[CK_ATTRIBUTE],
    ) -> Called<CK_OBJECT_HANDLE> {
        let mut handle = 0;
        call!(
            self,
            C_UnwrapKey(
                session,
                &mut mechanism,
                unwrapping,
                wrapped.as_ptr().cast_mut(),
                wrapped.len() as CK_ULONG,
                template.as_ptr().cast_mut(),
                template.len() as CK_ULONG,
                &mut handle,
            )
        )?;
        Ok(handle)
    }

    /// C_SignInit and C_Sign.
    ///
    /// # Errors
    /// The failed call's return code.
    pub fn sign_by(
        &self,
        session: CK_SESSION_HANDLE,
        mut mechanism: CK_MECHANISM,
        key: CK_OBJECT_HANDLE,
        data: &[u8],
    ) -> Called<Vec<u8>> {
        call!(self, C_SignInit(session, &mut mechanism, key))?;
        let (start, count) = (data.as_ptr().cast_mut(), data.len() as CK_ULONG);
        output(|out, length| call!(self, C_Sign(session, start, count, out, length)))
    }

    /// C_VerifyInit and C_Verify.
    ///
    /// # Errors
    /// The failed call's return code.
    pub fn verify_by(
        &self,
        session: CK_SESSION_HANDLE,
        mut mechanism: CK_MECHANISM,
        key: CK_OBJECT_HANDLE,
        data: &[u8],
        signature: &[u8],
    ) -> Called {
        call!(self, C_VerifyInit(session, &mut mechanism, key))?;
        let (start, count) = (data.as_ptr().cast_mut(), data.len() as CK_ULONG);
        let (signed, length) = (signature.as_ptr().cast_mut(), signature.len() as CK_ULONG);
        call!(self, C_Verify(session, start, count, signed, length))
    }

    /// C_EncryptInit and C_Encrypt.
    ///
    /// # Errors
    /// The failed call's return code.
    pub fn encrypt_by(
        &self,
        session: CK_SESSION_HANDLE,
        mut mechanism: CK_MECHANISM,
        key: CK_OBJECT_HANDLE,
        data: &[u8],
    ) -> Called<Vec<u8>> {
        call!(self, C_EncryptInit(session, &mut mechanism, key))?;
        let (start, count) = (data.as_ptr().cast_mut(), data.len() as CK_ULONG);
        output(|out, length| call!(self, C_Encrypt(session, start, count, out, length)))
    }

    /// C_DecryptInit and C_Decrypt.
    ///
    /// # Errors
    /// The failed call's return code.
    pub fn decrypt_by(
        &self,
        session: CK_SESSION_HANDLE,
        mut mechanism: CK_MECHANISM,
        key: CK_OBJECT_HANDLE,
        data: &[u8],
    ) -> Called<Vec<u8>> {
        call!(self, C_DecryptInit(session, &mut mechanism, key))?;
        let (start, count) = (data.as_ptr().cast_mut(), data.len() as CK_ULONG);
        output(|out, length| call!(self, C_Decrypt(session, start, count, out, length)))
    }

    /// C_EncapsulateKey: the new key and the ciphertext.
    ///
    /// # Errors
    /// The code of C_GetInterface or C_EncapsulateKey.
    ///
    /// # Panics
    /// If the list lacks the function.
    pub fn encapsulate(
        &self,
        session: CK_SESSION_HANDLE,
        kind: CK_MECHANISM_TYPE,
        public: CK_OBJECT_HANDLE,
        template: &[CK_ATTRIBUTE],
    ) -> Called<(CK_OBJECT_HANDLE, Vec<u8>)> {
        let function = self.functions_3_2()?.C_EncapsulateKey.expect("C_EncapsulateKey");
        let mut mechanism = crate::plain(kind);
        let mut call = |out: *mut CK_BYTE, length: &mut CK_ULONG, key: *mut CK_OBJECT_HANDLE| {
            let (start, count) = (template.as_ptr().cast_mut(), template.len() as CK_ULONG);
            // SAFETY: each pointer is valid for its length throughout the call.
            let code = unsafe {
                function(session, &mut mechanism, public, start, count, out, length, key)
            };
            if code == CKR_OK {
                Ok(())
            } else {
                Err(crate::Failed { function: "C_EncapsulateKey", code })
            }
        };
        let mut length = 0;
        call(ptr::null_mut(), &mut length, ptr::null_mut())?;
        let mut ciphertext = vec![0; length as usize];
        let mut key = 0;
        call(ciphertext.as_mut_ptr(), &mut length, &mut key)?;
        ciphertext.truncate(length as usize);
        Ok((key, ciphertext))
    }

    /// C_DecapsulateKey.
    ///
    /// # Errors
    /// The code of C_GetInterface or C_DecapsulateKey.
    ///
    /// # Panics
    /// If the list lacks the function.
    pub fn decapsulate(
        &self,
        session: CK_SESSION_HANDLE,
        kind: CK_MECHANISM_TYPE,
        private: CK_OBJECT_HANDLE,
        ciphertext: &[u8],
        template: &[CK_ATTRIBUTE],
    ) -> Called<CK_OBJECT_HANDLE> {
        let function = self.functions_3_2()?.C_DecapsulateKey.expect("C_DecapsulateKey");
        let mut mechanism = crate::plain(kind);
        let mut key = 0;
        // SAFETY: each pointer is valid for its length throughout the call.
        let code = unsafe {
            function(
                session,
                &mut mechanism,
                private,
                template.as_ptr().cast_mut(),
                template.len() as CK_ULONG,
                ciphertext.as_ptr().cast_mut(),
                ciphertext.len() as CK_ULONG,
                &mut key,
            )
        };
        if code == CKR_OK {
            Ok(key)
        } else {
            Err(crate::Failed { function: "C_DecapsulateKey", code })
        }
    }

    /// C_Digest.
    ///
    /// # Errors
    /// The code of C_DigestInit or C_Digest.
    pub fn digest(
        &self,
        session: CK_SESSION_HANDLE,
        mut mechanism: CK_MECHANISM,
        data: &[u8],
    ) -> Called<Vec<u8>> {
        call!(self, C_DigestInit(session, &mut mechanism))?;
        let (start, count) = (data.as_ptr().cast_mut(), data.len() as CK_ULONG);
        output(|out, length| call!(self, C_Digest(session, start, count, out, length)))
    }

    /// C_EncryptInit, C_EncryptUpdate for each piece, C_EncryptFinal.
    ///
    /// # Errors
    /// The failed call's return code.
    pub fn encrypt_in_parts(
        &self,
        session: CK_SESSION_HANDLE,
        mut mechanism: CK_MECHANISM,
        key: CK_OBJECT_HANDLE,
        pieces: &[&[u8]],
    ) -> Called<Vec<u8>> {
        call!(self, C_EncryptInit(session, &mut mechanism, key))?;
        let mut all = Vec::new();
        for piece in pieces {
            let (start, count) = (piece.as_ptr().cast_mut(), piece.len() as CK_ULONG);
            all.extend(asked_for(|out, length| {
                call!(self, C_EncryptUpdate(session, start, count, out, length))
            })?);
        }
        all.extend(output(|out, length| call!(self, C_EncryptFinal(session, out, length)))?);
        Ok(all)
    }

    /// C_DecryptInit, C_DecryptUpdate for each piece, C_DecryptFinal.
    ///
    /// # Errors
    /// The failed call's return code.
    pub fn decrypt_in_parts(
        &self,
        session: CK_SESSION_HANDLE,
        mut mechanism: CK_MECHANISM,
        key: CK_OBJECT_HANDLE,
        pieces: &[&[u8]],
    ) -> Called<Vec<u8>> {
        call!(self, C_DecryptInit(session, &mut mechanism, key))?;
        let mut all = Vec::new();
        for piece in pieces {
            let (start, count) = (piece.as_ptr().cast_mut(), piece.len() as CK_ULONG);
            all.extend(asked_for(|out, length| {
                call!(self, C_DecryptUpdate(session, start, count, out, length))
            })?);
        }
        all.extend(output(|out, length| call!(self, C_DecryptFinal(session, out, length)))?);
        Ok(all)
    }
}
