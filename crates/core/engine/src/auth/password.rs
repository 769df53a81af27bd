//! Passwords: which are allowed, and their memory-hard verifiers.
//!
//! Argon2id (RFC 9106) at the cost that [`PasswordCost`] says, in one lane; in FIPS mode PBKDF2 with HMAC-SHA-512 (SP
//! 800-132). A verifier is a PHC string, so a later change of parameters leaves old ones readable. Logins must not take
//! the cores from signatures: at most [`HASHES_AT_ONCE`] hashes run at a time, each on a low-priority thread.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use argon2::password_hash::phc::{Ident, Output, ParamsString, PasswordHash, Salt};
use argon2::{Algorithm, Argon2, Block, Params, Version};
use cryptoki_sys::*;
use strongroom_crypto::constant_time;
use strongroom_crypto::{Hash, pbkdf2};
use strongroom_vault::{PasswordVerifier, Personality, User, UserId};
use strongroom_wire::limits;
use zeroize::Zeroizing;

use crate::error::{Error, bail};
use crate::options::PasswordCost;
use crate::shares::fair_queue::{FairQueue, QueuePermit};
use crate::shares::low_priority::{LowPriority, SlowWorkPriority};

/// Bytes of a salt.
const SALT_BYTES: usize = 16;
/// Bytes of a hash.
const HASH_BYTES: usize = 32;
/// Hashes that run at the same time on one HSM.
const HASHES_AT_ONCE: usize = 1;
/// How long a login waits for its turn.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(20);
/// Limits on what a stored verifier may ask for.
const STORED_MEMORY_KIB_MAX: u32 = 256 * 1024;
const STORED_PASSES_MAX: u32 = 16;
const STORED_LANES_MAX: u32 = 16;
const STORED_ITERATIONS_MAX: u32 = 2_000_000;
/// PBKDF2's name in a PHC string, and of its cost.
const PBKDF2: Ident = Ident::new_unwrap("pbkdf2-sha512");
const ITERATIONS: Ident = Ident::new_unwrap("i");

/// Checks a new password against the personality's rules.
///
/// # Errors
/// CKR_PIN_LEN_RANGE, or CKR_PIN_INVALID if it has a forbidden character.
pub(crate) fn check_rules(personality: Personality, password: &[u8]) -> Result<(), Error> {
    match personality {
        Personality::CloudHsm => {
            let text = std::str::from_utf8(password)
                .map_err(|_| Error::caller(CKR_PIN_INVALID, "the password is not valid UTF-8"))?;
            let characters = text.chars().count();
            let (min, max) = (limits::PASSWORD_CHARS_MIN, limits::PASSWORD_CHARS_MAX);
            if !(min..=max).contains(&characters) {
                bail!(CKR_PIN_LEN_RANGE, "the password must have {min} to {max} characters");
            }
            if text.chars().any(char::is_control) {
                bail!(CKR_PIN_INVALID, "a password must not contain control characters");
            }
        }
        Personality::Token | Personality::SoftHsm2 => {
            let (min, max) = (limits::PIN_BYTES_MIN, limits::PIN_BYTES_MAX);
            if !(min..=max).contains(&password.len()) {
                bail!(CKR_PIN_LEN_RANGE, "the PIN must have {min} to {max} bytes");
            }
        }
    }
    Ok(())
}

/// Makes and checks verifiers, a bounded number at a time.
pub(crate) struct PasswordHasher {
    cost: PasswordCost,
    fips_mode: bool,
    priority: LowPriority,
    turns: FairQueue,
    /// How many passwords were checked by their hash.
    pub(crate) checks: AtomicU64,
}

/// Which of a user's passwords an attempt gave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PasswordMatch {
    Current,
    /// The one that a rotation has replaced, valid or expired.
    Previous,
    Neither,
}

/// The right to compute one hash.
pub(crate) struct HashPermit<'a> {
    hasher: &'a PasswordHasher,
    _turn: QueuePermit<'a>,
}

/// A verifier for a password that a restore sets, before there is an engine; `None` if the hash fails.
#[must_use]
pub fn password_verifier(password: &[u8], fips_mode: bool) -> Option<PasswordVerifier> {
    let hasher = PasswordHasher::new(PasswordCost::default(), fips_mode, LowPriority::default());
    hasher.permit(UserId(0)).ok()?.verifier(password).ok()
}

impl PasswordHasher {
    pub(crate) fn new(cost: PasswordCost, fips_mode: bool, priority: LowPriority) -> Self {
        Self {
            cost,
            fips_mode,
            priority,
            turns: FairQueue::new(HASHES_AT_ONCE, false),
            checks: AtomicU64::new(0),
        }
    }

    /// Waits for `user`'s turn. A login holds it until its charge is settled. So each HSM has at most one open charge, and
    /// the hash's cost bounds the rate of wrong attempts and of their log entries.
    ///
    /// # Errors
    /// [`Error::Busy`] if too many others wait.
    pub(crate) fn permit(&self, user: UserId) -> Result<HashPermit<'_>, Error> {
        Ok(HashPermit {
            hasher: self,
            _turn: self.turns.acquire(user, QUEUE_TIMEOUT).ok_or(Error::Busy)?,
        })
    }
}

impl HashPermit<'_> {
    /// A verifier for a new password.
    ///
    /// # Errors
    /// If the random generator or the hash fails.
    pub(crate) fn verifier(&self, password: &[u8]) -> Result<PasswordVerifier, Error> {
        self.salted_verifier(password, &crate::random::<SALT_BYTES>()?)
    }

    /// A verifier for the password that follows `present` in a rotation. It has the same salt, so that one hash checks
    /// both passwords: a wrong password then takes as long as an unknown user. A plain change makes a new salt.
    ///
    /// # Errors
    /// If `present` can't be read, or the hash fails.
    pub(crate) fn next_verifier(
        &self,
        password: &[u8],
        present: &PasswordVerifier,
    ) -> Result<PasswordVerifier, Error> {
        self.salted_verifier(password, &ParsedVerifier::parse(present)?.salt)
    }

    fn salted_verifier(&self, password: &[u8], salt: &[u8]) -> Result<PasswordVerifier, Error> {
        let PasswordHasher { cost, fips_mode, priority, .. } = *self.hasher;
        let function = match fips_mode {
            true => HashAlgorithm::Pbkdf2 { iterations: cost.iterations },
            false => Params::new(cost.memory_kib, cost.passes, 1, Some(HASH_BYTES))
                .map(HashAlgorithm::Argon2id)
                .map_err(|_| Error::Bug("argon2 parameters"))?,
        };
        let hash =
            priority.call("password", SlowWorkPriority::Low, || function.hash(password, salt))?;
        let salt = Salt::new(salt).map_err(|_| Error::Bug("salt"))?;
        let (algorithm, version, params) = function.described()?;
        let text = PasswordHash {
            algorithm,
            version,
            params,
            salt: Some(salt),
            hash: Some(Output::new(&hash[..]).map_err(|_| Error::Bug("hash"))?),
        }
        .to_string();
        Ok(PasswordVerifier(text.into_bytes()))
    }

    /// Whether a verifier is of this password.
    pub(crate) fn matches(
        &self,
        password: &[u8],
        verifier: &PasswordVerifier,
    ) -> Result<bool, Error> {
        Ok(self
            .hasher
            .priority
            .call("password", SlowWorkPriority::Low, || compare(password, verifier, None))?
            != PasswordMatch::Neither)
    }

    /// Compares `password` with a user's. Without a user, or for one without a password, it does the same work.
    ///
    /// # Errors
    /// [`Error::Damaged`] if a verifier can't be read.
    pub(crate) fn check(
        &self,
        password: &[u8],
        user: Option<&User>,
    ) -> Result<PasswordMatch, Error> {
        self.hasher.checks.fetch_add(1, Ordering::Relaxed);
        let previous =
            user.and_then(|user| user.previous.as_ref()).map(|previous| &previous.verifier);
        match user.and_then(|user| user.verifier.as_ref()) {
            Some(current) => self
                .hasher
                .priority
                .call("password", SlowWorkPriority::Low, || compare(password, current, previous)),
            None => self.verifier(password).map(|_| PasswordMatch::Neither),
        }
    }
}

fn compare(
    password: &[u8],
    current: &PasswordVerifier,
    previous: Option<&PasswordVerifier>,
) -> Result<PasswordMatch, Error> {
    let current = ParsedVerifier::parse(current)?;
    let mut found = current.function.hash(password, &current.salt)?;
    if current.has_hash(&found) {
        return Ok(PasswordMatch::Current);
    }
    let Some(previous) = previous.map(ParsedVerifier::parse).transpose()? else {
        return Ok(PasswordMatch::Neither);
    };
    // They differ if the cost has changed since the previous password was set.
    if (&previous.function, &previous.salt) != (&current.function, &current.salt) {
        found = previous.function.hash(password, &previous.salt)?;
    }
    Ok(if previous.has_hash(&found) { PasswordMatch::Previous } else { PasswordMatch::Neither })
}

/// A password hash function with its cost.
#[derive(PartialEq)]
enum HashAlgorithm {
    Argon2id(Params),
    /// PBKDF2 with HMAC-SHA-512.
    Pbkdf2 {
        iterations: u32,
    },
}

impl HashAlgorithm {
    /// Its name and parameters in a PHC string.
    fn described(&self) -> Result<(Ident, Option<u32>, ParamsString), Error> {
        match self {
            Self::Argon2id(params) => {
                let version = Some(Version::V0x13.into());
                let params = params.try_into().map_err(|_| Error::Bug("argon2 parameters"))?;
                Ok((Algorithm::Argon2id.ident(), version, params))
            }
            Self::Pbkdf2 { iterations } => {
                let mut params = ParamsString::new();
                let added = params.add_decimal(ITERATIONS, *iterations);
                added.map_err(|_| Error::Bug("PBKDF2 parameters"))?;
                Ok((PBKDF2, None, params))
            }
        }
    }

    fn hash(&self, password: &[u8], salt: &[u8]) -> Result<Zeroizing<[u8; HASH_BYTES]>, Error> {
        let mut out = Zeroizing::new([0; HASH_BYTES]);
        match self {
            Self::Argon2id(params) => {
                let mut memory = vec![Block::default(); params.block_count()];
                let done = Argon2::new(Algorithm::Argon2id, Version::V0x13, params.clone())
                    .hash_password_into_with_memory(password, salt, &mut out[..], &mut memory);
                memory.fill(Block::default());
                // This keeps the compiler from leaving the wiping out.
                std::hint::black_box(&memory);
                done.map_err(|_| Error::Bug("argon2"))?;
            }
            Self::Pbkdf2 { iterations } => {
                let hash = pbkdf2(Hash::Sha512, password, salt, *iterations, HASH_BYTES)?;
                out.copy_from_slice(hash.as_bytes());
            }
        }
        Ok(out)
    }
}

/// A verifier taken apart, within the limits on its cost.
pub(crate) struct ParsedVerifier {
    function: HashAlgorithm,
    salt: Vec<u8>,
    hash: Output,
}

impl ParsedVerifier {
    /// Reads a verifier that an earlier build may have made, with other parameters.
    ///
    /// # Errors
    /// [`Error::Damaged`].
    pub(crate) fn parse(verifier: &PasswordVerifier) -> Result<Self, Error> {
        let damaged = || Error::Damaged("a password's verifier");
        let text = std::str::from_utf8(&verifier.0).map_err(|_| damaged())?;
        let stored = PasswordHash::new(text).map_err(|_| damaged())?;
        let function = match stored.algorithm {
            PBKDF2 => pbkdf2_of(&stored),
            _ => argon2id_of(&stored),
        };
        let (Some(function), Some(salt), Some(hash)) = (function, stored.salt, stored.hash) else {
            return Err(damaged());
        };
        if salt.len() < argon2::MIN_SALT_LEN || hash.len() != HASH_BYTES {
            return Err(damaged());
        }
        Ok(Self { function, salt: salt.to_vec(), hash })
    }

    fn has_hash(&self, hash: &[u8; HASH_BYTES]) -> bool {
        constant_time::equal(hash, self.hash.as_bytes())
    }

    /// A check's cost: KiB of memory times passes over them, or iterations.
    pub(crate) fn cost(&self) -> u64 {
        match &self.function {
            HashAlgorithm::Argon2id(params) => {
                u64::from(params.m_cost()) * u64::from(params.t_cost())
            }
            HashAlgorithm::Pbkdf2 { iterations } => u64::from(*iterations),
        }
    }
}

fn pbkdf2_of(stored: &PasswordHash) -> Option<HashAlgorithm> {
    let iterations = stored.params.get_decimal(ITERATIONS)?;
    let is_known = stored.version.is_none() && (1..=STORED_ITERATIONS_MAX).contains(&iterations);
    is_known.then_some(HashAlgorithm::Pbkdf2 { iterations })
}

fn argon2id_of(stored: &PasswordHash) -> Option<HashAlgorithm> {
    // Looked at first: argon2 multiplies each of them by 8.
    let mut lanes = stored.params.iter().filter(|(name, _)| name.as_str() == "p");
    if lanes.any(|(_, value)| value.decimal().is_ok_and(|lanes| lanes > STORED_LANES_MAX)) {
        return None;
    }
    let params = Params::try_from(stored).ok()?;
    let is_known = stored.algorithm == Algorithm::Argon2id.ident()
        && stored.version == Some(Version::V0x13.into())
        && params.m_cost() <= STORED_MEMORY_KIB_MAX
        && params.t_cost() <= STORED_PASSES_MAX;
    is_known.then_some(HashAlgorithm::Argon2id(params))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verifier_accepts_its_password_and_no_other() {
        let passwords = PasswordHasher::new(PasswordCost::default(), false, LowPriority::default());
        let permit = passwords.permit(UserId(0)).unwrap();
        let verifier = permit.verifier(b"correct horse").unwrap();
        assert!(verifier.0.starts_with(b"$argon2id$v=19$m=19456,t=2,p=1$"));
        let check = |password: &[u8]| compare(password, &verifier, None).unwrap();
        assert_eq!(check(b"correct horse"), PasswordMatch::Current);
        assert_eq!([check(b"correct horsf"), check(b"")], [PasswordMatch::Neither; 2]);
        assert_eq!(permit.check(b"correct horse", None).unwrap(), PasswordMatch::Neither);
    }

    #[test]
    fn one_hash_checks_both_passwords_of_a_rotation() {
        let passwords = PasswordHasher::new(PasswordCost::CHEAPEST, false, LowPriority::default());
        let permit = passwords.permit(UserId(0)).unwrap();
        let first = permit.verifier(b"correct horse").unwrap();
        let next = permit.next_verifier(b"battery staple", &first).unwrap();
        let [first, next] = [first, next].map(|verifier| ParsedVerifier::parse(&verifier).unwrap());
        assert!(
            first.function == next.function && first.salt == next.salt && first.hash != next.hash
        );
    }

    #[test]
    fn fips_mode_has_a_function_of_its_own_and_reads_the_other_one() {
        let [fips, other] = [true, false].map(|fips_mode| {
            PasswordHasher::new(PasswordCost::default(), fips_mode, LowPriority::default())
        });
        for (maker, checker) in [(&fips, &other), (&other, &fips)] {
            let verifier = maker.permit(UserId(0)).unwrap().verifier(b"correct horse").unwrap();
            let is_pbkdf2 = verifier.0.starts_with(b"$pbkdf2-sha512$i=210000$");
            assert_eq!(is_pbkdf2, maker.fips_mode);
            let next = checker
                .permit(UserId(0))
                .unwrap()
                .next_verifier(b"battery staple", &verifier)
                .unwrap();
            let check = |password| compare(password, &next, Some(&verifier)).unwrap();
            assert_eq!(check(b"correct horse"), PasswordMatch::Previous);
            assert_eq!(check(b"correct horsf"), PasswordMatch::Neither);
        }
    }

    #[test]
    fn a_verifier_that_is_no_phc_string_is_damage() {
        for text in [
            &b"\xff"[..],
            b"",
            b"$argon2id$v=19$m=19456,t=2,p=1$c2FsdHNhbHQ",
            b"$argon2i$v=19$m=19456,t=2,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
            b"$argon2id$v=19$m=19456,t=2,p=1$c2FsdA$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
            b"$argon2id$v=19$m=19456,t=2,p=1194119456$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
            b"$pbkdf2-sha512$i=0$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
            b"$pbkdf2-sha512$i=4294967295$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
            b"$pbkdf2-sha512$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
            b"$argon2id$v=19$m=4294967295,t=2,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
        ] {
            let verifier = PasswordVerifier(text.to_vec());
            assert!(matches!(compare(b"x", &verifier, None), Err(Error::Damaged(_))));
        }
    }

    #[test]
    fn rules_differ_by_personality() {
        let code = |personality, password: &[u8]| {
            check_rules(personality, password).err().map(|e| e.ckr())
        };
        assert_eq!(code(Personality::CloudHsm, b"1234567"), Some(CKR_PIN_LEN_RANGE));
        assert_eq!(code(Personality::CloudHsm, b"12345678"), None);
        assert_eq!(code(Personality::CloudHsm, "pässwörter".as_bytes()), None);
        assert_eq!(code(Personality::CloudHsm, &[b'x'; 33]), Some(CKR_PIN_LEN_RANGE));
        assert_eq!(
            code(Personality::CloudHsm, b"\xff\xff\xff\xff\xff\xff\xff\xff"),
            Some(CKR_PIN_INVALID)
        );
        assert_eq!(code(Personality::CloudHsm, b"1234567\n"), Some(CKR_PIN_INVALID));
        assert_eq!(code(Personality::Token, b"123"), Some(CKR_PIN_LEN_RANGE));
        assert_eq!(code(Personality::Token, b"1234"), None);
        assert_eq!(code(Personality::Token, &[0; 256]), Some(CKR_PIN_LEN_RANGE));
    }
}
