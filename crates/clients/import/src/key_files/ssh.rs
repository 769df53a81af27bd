//! Private keys of OpenSSH (its file PROTOCOL.key), and the unencrypted ones of ssh.com that `ssh-keygen -i` reads.

use aws_lc_rs::aead::chacha20_poly1305_openssh::OpeningKey;
use cryptoki_sys::{CKK_AES, CKK_CHACHA20, CKM_AES_GCM, CKM_CHACHA20};
use strongroom_crypto::{Curve, Key, Params, Scheme, SecretBytes};
use strongroom_files::pem;
use zeroize::Zeroizing;

use super::ber::DAMAGED;
use super::cipher::FileCipher;
use super::cursor::ByteCursor;
use super::private_key::{self, DAMAGED_KEY};
use super::{KeyFileReader, printable, unsupported_algorithm};
use crate::{Error, Result, decrypt};

const OPENSSH_MAGIC: &[u8] = b"openssh-key-v1\0";
const SSH_COM_BEGIN: &str = "---- BEGIN SSH2 ENCRYPTED PRIVATE KEY ----";
const SSH_COM_MAGIC: u32 = 0x3f6f_f9eb;
const TAG_BYTES: usize = 16;

#[derive(Clone, Copy)]
enum SshKeyType {
    Rsa,
    Ecdsa(Curve),
    Ed25519,
}

#[derive(Clone, Copy)]
enum SshCipher {
    Unauthenticated(FileCipher),
    AesGcm { key_bytes: usize },
    ChaCha20Poly1305,
}

impl KeyFileReader<'_> {
    pub(super) fn openssh(&mut self, file: &[u8]) -> Result<()> {
        let mut file = ByteCursor(file.strip_prefix(OPENSSH_MAGIC).ok_or(DAMAGED)?);
        let (cipher, kdf, mut kdf_options) =
            (file.string()?, file.string()?, ByteCursor(file.string()?));
        if file.u32()? != 1 {
            return Err(DAMAGED.into());
        }
        // The public key is not encrypted, so nobody has to type a password for a key that can't be imported.
        let key_type = SshKeyType::parse(ByteCursor(file.string()?).string()?)?;
        let private = file.string()?;
        let plain = match (cipher, kdf) {
            (b"none", _) => SecretBytes::copied(private),
            (_, b"bcrypt") => {
                let cipher = SshCipher::parse(cipher)?;
                let (salt, rounds) = (kdf_options.string()?, kdf_options.u32()?);
                self.budget.bcrypt_rounds(rounds)?;
                let tag = file.take(cipher.tag_bytes())?;
                self.passwords.unlock(&self.source, |password| {
                    let plain = cipher.decrypt(password, salt, rounds, private, tag);
                    Ok(plain.filter(|plain| after_check_numbers(plain.as_bytes()).is_some()))
                })?
            }
            _ => return Err(unsupported_algorithm(&String::from_utf8_lossy(kdf))),
        };
        let key = key_type.read(after_check_numbers(plain.as_bytes()).ok_or(DAMAGED)?)?;
        self.private_key(key.into(), None)
    }
}

/// The same random number stands twice at the start, to show that the password was right.
fn after_check_numbers(plain: &[u8]) -> Option<ByteCursor<'_>> {
    let mut rest = ByteCursor(plain);
    (rest.u32().ok()? == rest.u32().ok()?).then_some(rest)
}

impl SshKeyType {
    fn parse(name: &[u8]) -> Result<Self> {
        Ok(match name {
            b"ssh-rsa" => Self::Rsa,
            b"ecdsa-sha2-nistp256" => Self::Ecdsa(Curve::P256),
            b"ecdsa-sha2-nistp384" => Self::Ecdsa(Curve::P384),
            b"ecdsa-sha2-nistp521" => Self::Ecdsa(Curve::P521),
            b"ssh-ed25519" => Self::Ed25519,
            b"ssh-dss" => return Err(private_key::unsupported("DSA keys")),
            [b's', b'k', b'-', ..] => {
                return Err("it is an OpenSSH handle of a FIDO key, which can't leave its device: generate a new key instead".into());
            }
            _ => {
                let name = String::from_utf8_lossy(name);
                return Err(private_key::unsupported(&format!(
                    "OpenSSH keys of type {}",
                    printable(&name)
                )));
            }
        })
    }

    /// Most of the ciphers detect no change, so the private key must match the public one beside it.
    fn read(self, mut fields: ByteCursor<'_>) -> Result<Key> {
        let _type = fields.string()?;
        let mut next = || fields.string();
        let key = match self {
            Self::Rsa => {
                let [n, e, d, _q_inverse, p, q] =
                    [next()?, next()?, next()?, next()?, next()?, next()?];
                return private_key::rsa([n, e, d, p, q], None);
            }
            Self::Ecdsa(curve) => {
                let [_curve, point, scalar] = [next()?, next()?, next()?];
                let key = Key::from_ec_private(curve, scalar).ok();
                key.filter(|key| key.ec_point().as_deref() == Some(point))
            }
            Self::Ed25519 => {
                let [public, seed_and_public] = [next()?, next()?];
                let seed = seed_and_public.strip_suffix(public).ok_or(DAMAGED_KEY)?;
                let key = Key::from_scheme_seed(Scheme::Ed25519, seed).ok();
                key.filter(|key| key.scheme_public() == Some(public))
            }
        };
        Ok(key.ok_or(DAMAGED_KEY)?)
    }
}

impl SshCipher {
    fn parse(name: &[u8]) -> Result<Self> {
        let name = String::from_utf8_lossy(name);
        let openssl_name = match &*name {
            "aes128-gcm@openssh.com" => return Ok(Self::AesGcm { key_bytes: 16 }),
            "aes256-gcm@openssh.com" => return Ok(Self::AesGcm { key_bytes: 32 }),
            "chacha20-poly1305@openssh.com" => return Ok(Self::ChaCha20Poly1305),
            "3des-cbc" => "DES-EDE3-CBC".to_owned(),
            other => {
                other.strip_prefix("aes").map(|rest| format!("AES-{rest}")).unwrap_or_default()
            }
        };
        FileCipher::find(&openssl_name)
            .map(Self::Unauthenticated)
            .ok_or_else(|| unsupported_algorithm(&name))
    }

    fn tag_bytes(self) -> usize {
        if matches!(self, Self::Unauthenticated(_)) { 0 } else { TAG_BYTES }
    }

    fn decrypt(
        self,
        password: &[u8],
        salt: &[u8],
        rounds: u32,
        data: &[u8],
        tag: &[u8],
    ) -> Option<SecretBytes> {
        let (key_bytes, iv_bytes) = match self {
            Self::Unauthenticated(cipher) => (cipher.key_bytes, cipher.iv_bytes),
            Self::AesGcm { key_bytes } => (key_bytes, 12),
            Self::ChaCha20Poly1305 => (64, 0),
        };
        let mut derived = SecretBytes::zeroed(key_bytes + iv_bytes);
        bcrypt_pbkdf::bcrypt_pbkdf(password, salt, rounds, derived.as_mut_bytes()).ok()?;
        let (key, iv) = derived.as_bytes().split_at(key_bytes);
        match self {
            Self::Unauthenticated(cipher) => cipher.decrypt(key, iv, data),
            Self::AesGcm { .. } => {
                let params = Params::Gcm { iv, aad: &[], tag_bits: 128 };
                decrypt(CKK_AES, key, CKM_AES_GCM, &params, &[data, tag].concat())
            }
            Self::ChaCha20Poly1305 => {
                // aws-lc takes the first four bytes for a packet's length, which a key file lacks. So it can check the
                // tag, but its plaintext is wrong.
                let mut packet = SecretBytes::copied(Some(data).filter(|data| data.len() >= 4)?);
                let opening_key = OpeningKey::new(key.try_into().ok()?);
                opening_key.open_in_place(0, packet.as_mut_bytes(), tag.try_into().ok()?).ok()?;
                let counter_and_nonce = 1_u128.to_le_bytes();
                decrypt(
                    CKK_CHACHA20,
                    &key[..32],
                    CKM_CHACHA20,
                    &Params::Iv(&counter_and_nonce),
                    data,
                )
            }
        }
    }
}

/// The key in a file of ssh.com; `None` for other files. Its label says "encrypted" even if it is not.
pub(super) fn ssh_com_key(file: &[u8]) -> Option<Result<Key>> {
    let text = strongroom_files::text::decode(file).ok()?;
    let rest = text.trim_start().strip_prefix(SSH_COM_BEGIN)?;
    let (body, after) = rest.split_once(&SSH_COM_BEGIN.replace("BEGIN", "END"))?;
    if !after.trim().is_empty() {
        return None;
    }
    // A backslash continues a header on the next line (RFC 4716).
    let unfolded = Zeroizing::new(body.replace("\\\n", ""));
    let digits =
        Zeroizing::new(unfolded.lines().filter(|line| !line.contains(':')).collect::<String>());
    Some(pem::base64(&digits).ok_or(Error::from(DAMAGED)).and_then(|blob| ssh_com_blob(&blob)))
}

fn ssh_com_blob(blob: &[u8]) -> Result<Key> {
    let mut blob = ByteCursor(blob);
    let (magic, _length, key_type, cipher) =
        (blob.u32()?, blob.u32()?, blob.string()?, blob.string()?);
    if magic != SSH_COM_MAGIC {
        return Err(DAMAGED.into());
    }
    if !key_type.starts_with(b"if-modn{sign{rsa") {
        return Err(private_key::unsupported("ssh.com keys other than RSA"));
    }
    if cipher != b"none" {
        return Err("it is an encrypted ssh.com key: convert it with `puttygen FILE -O private-openssh -o KEY.pem`".into());
    }
    let mut numbers = ByteCursor(ByteCursor(blob.string()?).string()?);
    let mut next = || {
        let bits = numbers.u32()?;
        numbers.take(bits.div_ceil(8) as usize)
    };
    let [e, d, n, _inverse, q, p] = [next()?, next()?, next()?, next()?, next()?, next()?];
    private_key::rsa([n, e, d, p, q], None)
}
