//! Requests that travel together (docs/spec/wire.md, "Batches").

use prost::Enumeration;

use super::Operation;

/// How a client waits for a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Pace {
    /// It sleeps until the reply comes.
    Plain = 0,
    /// Other requests wait behind this one. The HSM runs it only if it is short, and may send the replies together.
    Batched = 1,
    /// It does not sleep, and will probably ask again at once.
    Spinning = 2,
}

impl Operation {
    /// The mechanism, if this may be short: a key use, or the generation of a session key.
    #[must_use]
    pub fn short_mechanism(&self) -> Option<u64> {
        const CKA_TOKEN: u64 = 1;
        let Self::GenerateKey(generate) = self else { return self.batchable_mechanism() };
        let mut attributes = generate.template.iter().flat_map(|it| &it.attributes);
        let is_token = attributes.any(|it| it.kind == CKA_TOKEN && it.value != [0]);
        generate.mechanism.as_ref().filter(|_| !is_token).map(|mechanism| mechanism.kind)
    }

    /// The mechanism, if this is a key use that may be short.
    #[must_use]
    pub fn batchable_mechanism(&self) -> Option<u64> {
        const CKM_AES_GCM: u64 = 0x1087;
        let mechanism = match self {
            Self::Sign(m) => &m.mechanism,
            Self::Verify(m) => &m.mechanism,
            Self::Encrypt(m) => &m.mechanism,
            Self::Decrypt(m) => &m.mechanism,
            Self::SaltedEncrypt(m) => return m.pair.is_none().then_some(CKM_AES_GCM),
            Self::SaltedDecrypt(_) => return Some(CKM_AES_GCM),
            _ => return None,
        };
        mechanism.as_ref().map(|mechanism| mechanism.kind)
    }
}
