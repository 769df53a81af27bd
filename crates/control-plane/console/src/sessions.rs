//! Sign-in codes and sessions. Both are random tokens in memory, so a restart signs everybody out.
//!
//! Times are seconds since 1970: unlike a monotonic clock, they go on while a laptop sleeps.

use std::sync::{Arc, Mutex};

use strongroom_aws::error::ApiError;
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use crate::api::SignedInUser;
use crate::lock;
use crate::settings::OriginUrl;

const CODE_SECONDS: u64 = 60;
/// Codes, and sessions, of one access key. One more ends the oldest.
const PER_KEY_MAX: usize = 32;

/// Who is signed in, and who may sign in.
pub struct SessionStore {
    pub(crate) url: OriginUrl,
    idle_seconds: u64,
    invited: Mutex<Vec<SessionEntry>>,
    signed_in: Mutex<Vec<SessionEntry>>,
}

/// One browser's session.
pub(crate) struct Session {
    pub(crate) viewer: SignedInUser,
    code: SessionToken,
    pub(crate) cookie: SessionToken,
    /// Every form carries this, and other sites can't read it.
    pub(crate) form_token: SessionToken,
    /// The result of the last change, until a page has shown it.
    pub(crate) notice: Mutex<Option<&'static str>>,
}

struct SessionEntry {
    session: Arc<Session>,
    expires: u64,
}

impl SessionEntry {
    /// An entry that was made while the clock was ahead must not last until that time comes again. Requests read the
    /// clock side by side, so a minute more is no sign of that.
    fn is_valid(&self, now: u64, lifetime_seconds: u64) -> bool {
        now < self.expires && self.expires - now <= lifetime_seconds.saturating_add(60)
    }
}

impl SessionStore {
    pub(crate) fn new(url: OriginUrl, idle_seconds: u64) -> Self {
        Self { url, idle_seconds, invited: Mutex::default(), signed_in: Mutex::default() }
    }

    /// A link that signs the viewer in, once and within a minute.
    ///
    /// # Errors
    /// The system's random number generator failed.
    pub fn invite(&self, viewer: SignedInUser, now: u64) -> Result<String, ApiError> {
        let (code, cookie, form_token) =
            (SessionToken::new()?, SessionToken::new()?, SessionToken::new()?);
        let link = format!("{}/sign-in?code={}", self.url, code.text());
        let session =
            Arc::new(Session { viewer, code, cookie, form_token, notice: Mutex::default() });
        add(&mut lock(&self.invited), SessionEntry { session, expires: now + CODE_SECONDS });
        Ok(link)
    }

    /// Spends a code.
    pub(crate) fn sign_in(&self, code: &str, now: u64) -> Option<Arc<Session>> {
        let mut invited = lock(&self.invited);
        invited.retain(|entry| entry.is_valid(now, CODE_SECONDS));
        let at = invited.iter().position(|entry| entry.session.code.is(code))?;
        let session = invited.remove(at).session;
        let expires = now.saturating_add(self.idle_seconds);
        add(&mut lock(&self.signed_in), SessionEntry { session: Arc::clone(&session), expires });
        Some(session)
    }

    /// The session of a cookie. Only a person's request keeps it alive; a live update does not.
    pub(crate) fn find(&self, cookie: &str, is_person: bool, now: u64) -> Option<Arc<Session>> {
        let mut signed_in = lock(&self.signed_in);
        signed_in.retain(|entry| entry.is_valid(now, self.idle_seconds));
        let entry = signed_in.iter_mut().find(|entry| entry.session.cookie.is(cookie))?;
        if is_person {
            entry.expires = now.saturating_add(self.idle_seconds);
        }
        Some(Arc::clone(&entry.session))
    }

    pub(crate) fn sign_out(&self, session: &Arc<Session>) {
        lock(&self.signed_in).retain(|entry| !Arc::ptr_eq(&entry.session, session));
    }
}

fn add(entries: &mut Vec<SessionEntry>, new: SessionEntry) {
    let has_same_key =
        |entry: &SessionEntry| entry.session.viewer.access_key == new.session.viewer.access_key;
    if entries.iter().filter(|entry| has_same_key(entry)).count() >= PER_KEY_MAX
        && let Some(oldest) = entries.iter().position(has_same_key)
    {
        entries.remove(oldest);
    }
    entries.push(new);
}

/// 128 random bits, in hexadecimal.
pub(crate) struct SessionToken(Zeroizing<String>);

impl SessionToken {
    fn new() -> Result<Self, ApiError> {
        let mut bytes = Zeroizing::new([0; 16]);
        aws_lc_rs::rand::fill(&mut *bytes)
            .map_err(|_| ApiError::internal("The system's random number generator failed."))?;
        Ok(Self(strongroom_files::hex(&*bytes).into()))
    }

    pub(crate) fn text(&self) -> &str {
        &self.0
    }

    pub(crate) fn is(&self, given: &str) -> bool {
        self.0.as_bytes().ct_eq(given.as_bytes()).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sessions() -> SessionStore {
        SessionStore::new(OriginUrl::new(false, "127.0.0.1:8554"), 100)
    }

    fn code(sessions: &SessionStore, access_key: &str) -> String {
        let viewer = SignedInUser { access_key: access_key.to_owned(), ..SignedInUser::default() };
        sessions.invite(viewer, 0).unwrap().split_once('=').unwrap().1.to_owned()
    }

    #[test]
    fn a_code_works_once_and_for_a_minute() {
        let sessions = sessions();
        let (first, second) = (code(&sessions, "a"), code(&sessions, "a"));
        assert!(sessions.sign_in("", 0).is_none());
        assert!(sessions.sign_in(&first, 59).is_some());
        assert!(sessions.sign_in(&first, 59).is_none());
        assert!(sessions.find(&first, true, 59).is_none(), "a code is no cookie");
        assert!(sessions.sign_in(&second, 60).is_none());
    }

    #[test]
    fn a_person_keeps_a_session_alive_and_a_live_page_does_not() {
        let sessions = sessions();
        let session = sessions.sign_in(&code(&sessions, "a"), 0).unwrap();
        let cookie = session.cookie.text();
        assert!(sessions.find(cookie, true, 99).is_some());
        assert!(sessions.find(cookie, false, 198).is_some());
        assert!(sessions.find(cookie, true, 199).is_none());
    }

    #[test]
    fn one_key_pushes_out_only_its_own_codes() {
        let sessions = sessions();
        let (other, oldest) = (code(&sessions, "b"), code(&sessions, "a"));
        (0..PER_KEY_MAX).for_each(|_| drop(code(&sessions, "a")));
        assert!(sessions.sign_in(&oldest, 0).is_none());
        assert!(sessions.sign_in(&other, 0).is_some());
    }
}
