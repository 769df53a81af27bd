//! Page tokens: only the holder of the key can make one, and it is valid only for the request that got it.

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use subtle::ConstantTimeEq;

/// Room for a tag's key of 128 characters, each of four bytes.
const TOKEN_CHARS_MAX: usize = 1024;
/// The authenticator's length, enough against guessing.
const MAC_BYTES: usize = 16;

/// Makes and reads the tokens of one question.
pub struct PageTokenCodec<'a> {
    /// Authenticates the tokens.
    pub key: &'a [u8; 32],
    /// The caller and the request that a token is bound to.
    pub question: Vec<u8>,
}

impl PageTokenCodec<'_> {
    /// A token that says where the next page begins.
    pub fn seal(&self, place: &str) -> String {
        URL_SAFE_NO_PAD.encode([self.mac(place).as_slice(), place.as_bytes()].concat())
    }

    /// The token's content; `None` if it belongs to another request.
    pub fn open(&self, token: &str) -> Option<String> {
        if token.len() > TOKEN_CHARS_MAX {
            return None;
        }
        let bytes = URL_SAFE_NO_PAD.decode(token).ok()?;
        let (mac, place) = bytes.split_at_checked(MAC_BYTES)?;
        let place = std::str::from_utf8(place).ok()?;
        bool::from(self.mac(place).ct_eq(mac)).then(|| place.to_owned())
    }

    /// Cuts a list down to `size` items. If it had more, returns a token with the place of the page's last item.
    pub fn cut<T>(
        &self,
        items: &mut Vec<T>,
        size: usize,
        place: impl Fn(&T) -> String,
    ) -> Option<String> {
        let more = items.len() > size;
        items.truncate(size);
        items.last().filter(|_| more).map(|last| self.seal(&place(last)))
    }

    fn mac(&self, place: &str) -> Vec<u8> {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.key);
        let mut context = hmac::Context::with_key(&key);
        context.update(&(self.question.len() as u64).to_be_bytes());
        context.update(&self.question);
        context.update(place.as_bytes());
        context.sign().as_ref()[..MAC_BYTES].to_vec()
    }
}
