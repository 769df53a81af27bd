//! Random numbers (PKCS#11 2.40, section 5.14): the HSM's.

use strongroom_client::{Call, UnexpectedReply};
use strongroom_wire::limits::RANDOM_BYTES_MAX;
use strongroom_wire::message::Random;

use crate::abi::raw::OutputArray;
use crate::error::Result;
use crate::session::Session;

/// C_GenerateRandom.
pub(crate) fn generate(session: &Session<'_>, out: &mut OutputArray<'_, u8>) -> Result<()> {
    while out.left() > 0 {
        let length = out.left().min(RANDOM_BYTES_MAX);
        let random = session.hsm().random(Random { bytes: length as u32 })?;
        if random.len() != length {
            return Err(UnexpectedReply("Random").into());
        }
        out.push(&random);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use cryptoki_sys::*;

    use super::*;
    use crate::fake;
    use crate::lock::lock;

    #[test]
    fn more_than_one_request_holds_comes_in_several() {
        let (session, state) = fake::token();
        let mut bytes = vec![0u8; RANDOM_BYTES_MAX + 1];
        let length = bytes.len() as CK_ULONG;
        // SAFETY: a live buffer.
        let mut out = unsafe { OutputArray::new(bytes.as_mut_ptr(), length) }.unwrap();
        generate(&session, &mut out).unwrap();
        assert!(bytes.iter().all(|&byte| byte == 9));
        assert_eq!(lock(&state).asked, ["random"; 2]);
    }
}
