//! The library between C_Initialize and C_Finalize, one for each process, and the module behind each of its slots.
//! Slots share no token, session or login.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, RwLock};

use cryptoki_sys::*;
use strongroom_client::Call;
use strongroom_client::softhsm2::TokenDirectory;
use strongroom_crypto::mechanism;
use strongroom_wire::message::{MechanismReply, Personality};

use crate::attribute_cache::AttributeCache;
use crate::error::{Ckr, Result};
use crate::fork::PerProcess;
use crate::handle_map::HandleMap;
use crate::hsm::{Hsm, HsmSession};
use crate::key_info::KeyCache;
use crate::lock::{lock, read, write};
use crate::session::{Session, SessionTable};

/// The state of one slot.
pub(crate) struct Module {
    pub(crate) slot: CK_SLOT_ID,
    /// The HSM behind it.
    pub(crate) hsm: Box<dyn Hsm>,
    /// Open sessions and the login.
    pub(crate) sessions: SessionTable,
    /// The key cache.
    pub(crate) keys: KeyCache,
    /// The cache of search results.
    pub(crate) attributes: AttributeCache,
    /// Only in personality `softhsm2`.
    pub(crate) directory: Option<Arc<TokenDirectory>>,
    /// Only personality `softhsm2` uses it.
    pub(crate) handles: HandleMap,
    pub(crate) personality: Personality,
    /// Whether this was the free slot of personality `softhsm2` when the module last looked.
    pub(crate) was_free: AtomicBool,
    mechanisms: OnceLock<Vec<MechanismReply>>,
    /// Each mechanism's place in that list.
    places: OnceLock<mechanism::MechanismIndex<usize>>,
}

impl Module {
    pub(crate) fn new(slot: CK_SLOT_ID, hsm: Box<dyn Hsm>) -> Self {
        Self {
            slot,
            personality: hsm.personality(),
            hsm,
            sessions: SessionTable::default(),
            keys: KeyCache::default(),
            attributes: AttributeCache::default(),
            directory: None,
            handles: HandleMap::default(),
            was_free: AtomicBool::new(false),
            mechanisms: OnceLock::new(),
            places: OnceLock::new(),
        }
    }

    /// The HSM's operations in a session (0 for none).
    pub(crate) fn on(&self, session: u64) -> HsmSession<'_> {
        HsmSession(&*self.hsm, session)
    }

    /// Forgets an object: it is about to change, or has changed.
    pub(crate) fn forget_object(&self, handle: u64) {
        self.keys.remove(handle);
        self.attributes.remove(handle);
    }

    /// Forgets all objects, because the visible set may have changed.
    pub(crate) fn forget_objects(&self) {
        self.keys.clear();
        self.attributes.clear();
    }

    /// Whether the token is for programs written for CloudHSM.
    pub(crate) fn is_cloudhsm(&self) -> bool {
        self.personality == Personality::CloudHsm
    }

    /// Whether the token is for programs written for SoftHSM2.
    pub(crate) fn is_softhsm2(&self) -> bool {
        self.personality == Personality::SoftHsm2
    }

    /// In personality `cloudhsm`, refuses a function that CloudHSM's module lacks.
    pub(crate) fn only_token(&self) -> Result<()> {
        if self.is_cloudhsm() { Err(Ckr(CKR_FUNCTION_NOT_SUPPORTED)) } else { Ok(()) }
    }

    /// The mechanisms that the HSM offers and this library can speak; asked for once.
    pub(crate) fn mechanisms(&self) -> Result<&[MechanismReply]> {
        if let Some(list) = self.mechanisms.get() {
            return Ok(list);
        }
        let mut list = self.on(0).list_mechanisms()?.mechanisms;
        let filter = self.directory.as_ref().map(|directory| &directory.settings().mechanisms);
        list.retain(|offered| {
            mechanism::find_for_softhsm2(offered.kind)
                .is_some_and(|row| filter.is_none_or(|filter| filter.allows(row.name)))
        });
        list.sort_by_key(|offered| {
            filter?.position(mechanism::find_for_softhsm2(offered.kind)?.name)
        });
        Ok(self.mechanisms.get_or_init(|| list))
    }

    /// The HSM's description of a mechanism: CKR_MECHANISM_INVALID if it does not offer it.
    pub(crate) fn mechanism(&self, kind: CK_MECHANISM_TYPE) -> Result<&MechanismReply> {
        let list = self.mechanisms()?;
        let places =
            self.places.get_or_init(|| list.iter().map(|offered| offered.kind).zip(0..).collect());
        places.get(&wide(kind)).map(|place| &list[*place]).ok_or(Ckr(CKR_MECHANISM_INVALID))
    }

    /// Refuses a mechanism that the HSM does not offer for `usage` (one CKF_ flag).
    pub(crate) fn check_offered(&self, kind: CK_MECHANISM_TYPE, usage: CK_FLAGS) -> Result<()> {
        let offered = self.mechanism(kind)?.flags & wide(usage) != 0;
        if offered { Ok(()) } else { Err(Ckr(CKR_MECHANISM_INVALID)) }
    }
}

/// The state of one initialisation.
pub(crate) struct Library {
    /// Never empty.
    modules: ModuleList,
    /// Held while a slot is added.
    adding: Mutex<()>,
    /// Whether C_Finalize has taken it out.
    ended: AtomicBool,
    /// Whether C_GetInfo answers as SoftHSM2.
    pub(crate) has_softhsm2_names: bool,
}

/// A list that can grow while other threads use its modules.
struct ModuleList {
    modules: Vec<Module>,
    added: OnceLock<Box<ModuleList>>,
}

impl Library {
    pub(crate) fn new(modules: Vec<Module>) -> Self {
        let modules = ModuleList { modules, added: OnceLock::new() };
        Self {
            modules,
            adding: Mutex::new(()),
            ended: AtomicBool::new(false),
            has_softhsm2_names: false,
        }
    }

    /// The modules, in the order of C_GetSlotList.
    pub(crate) fn modules(&self) -> impl Iterator<Item = &Module> {
        self.parts().flat_map(|part| &part.modules)
    }

    fn parts(&self) -> impl Iterator<Item = &ModuleList> {
        std::iter::successors(Some(&self.modules), |part| part.added.get().map(|next| &**next))
    }

    /// Appends the module that `make` returns. It gets the last one so far.
    pub(crate) fn add_module(
        &self,
        make: impl FnOnce(&Module) -> Result<Option<Module>>,
    ) -> Result<()> {
        let _one_at_a_time = lock(&self.adding);
        let tail = self.parts().last().unwrap_or(&self.modules);
        if let Some(module) = tail.modules.last().map_or(Ok(None), make)? {
            let part = ModuleList { modules: vec![module], added: OnceLock::new() };
            tail.added.get_or_init(|| Box::new(part));
        }
        Ok(())
    }

    /// The error to return from a failed call. If C_Finalize ran meanwhile, that is the real cause of a missing login
    /// or object.
    pub(crate) fn failure(&self, error: Ckr) -> Ckr {
        if self.ended.load(Ordering::Acquire) { Ckr(CKR_CRYPTOKI_NOT_INITIALIZED) } else { error }
    }

    /// The module of a slot.
    pub(crate) fn slot(&self, slot: CK_SLOT_ID) -> Result<&Module> {
        let module = self.modules().find(|module| module.slot == slot);
        module.ok_or(Ckr(CKR_SLOT_ID_INVALID))
    }

    /// The session of a handle. Handles are unique across slots.
    pub(crate) fn session(&self, handle: CK_SESSION_HANDLE) -> Result<Session<'_>> {
        let session = self.modules().find_map(|module| Session::find(module, handle));
        session.ok_or(Ckr(CKR_SESSION_HANDLE_INVALID))
    }
}

/// A CK_ULONG in wire form.
#[allow(clippy::useless_conversion)] // CK_ULONG is 32 bits wide on some targets.
pub(crate) fn wide(value: CK_ULONG) -> u64 {
    u64::from(value)
}

/// A wire number as a CK_ULONG. All our handles, numbers and sizes fit.
pub(crate) fn narrow(value: u64) -> CK_ULONG {
    CK_ULONG::try_from(value).unwrap_or(CK_UNAVAILABLE_INFORMATION)
}

/// Holds this process's library, once it is initialised.
pub(crate) struct LibraryCell {
    /// Held while C_Initialize or C_Finalize runs.
    lifecycle: Mutex<()>,
    library: RwLock<Option<Arc<Library>>>,
}

static GATE: PerProcess<LibraryCell> = PerProcess::new(
    || LibraryCell { lifecycle: Mutex::new(()), library: RwLock::new(None) },
    |parents| {
        // If the parent held the lock at the fork, its sockets stay open, unused, until this child ends.
        if let Ok(library) = parents.library.try_read()
            && let Some(library) = library.as_ref()
        {
            library.modules().for_each(|module| module.hsm.forget());
        }
    },
);

/// The initialised library, or CKR_CRYPTOKI_NOT_INITIALIZED.
pub(crate) fn current() -> Result<Arc<Library>> {
    read(&GATE.get().library).clone().ok_or(Ckr(CKR_CRYPTOKI_NOT_INITIALIZED))
}

/// Installs the library that `make` returns.
///
/// # Errors
/// CKR_CRYPTOKI_ALREADY_INITIALIZED, or `make`'s.
pub(crate) fn initialize(make: impl FnOnce() -> Result<Library>) -> Result<()> {
    let gate = GATE.get();
    let _one_at_a_time = lock(&gate.lifecycle);
    if read(&gate.library).is_some() {
        return Err(Ckr(CKR_CRYPTOKI_ALREADY_INITIALIZED));
    }
    let library = Arc::new(make()?);
    *write(&gate.library) = Some(library);
    Ok(())
}

/// Takes the library out. Calls that other threads are in end with their answers, or with
/// CKR_CRYPTOKI_NOT_INITIALIZED.
pub(crate) fn finalize() -> Result<Arc<Library>> {
    let gate = GATE.get();
    let _one_at_a_time = lock(&gate.lifecycle);
    let library = write(&gate.library).take().ok_or(Ckr(CKR_CRYPTOKI_NOT_INITIALIZED))?;
    library.ended.store(true, Ordering::Release);
    Ok(library)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake;

    #[test]
    fn a_call_that_fails_beside_c_finalize_finds_no_module() {
        initialize(|| Ok(Library::new(vec![fake::module(Personality::Token).0]))).unwrap();
        let library = current().unwrap();
        let missed = Ckr(CKR_USER_NOT_LOGGED_IN);
        assert_eq!(library.failure(missed), missed);
        finalize().unwrap();
        assert_eq!(library.failure(missed), Ckr(CKR_CRYPTOKI_NOT_INITIALIZED));
        assert_eq!(current().err(), Some(Ckr(CKR_CRYPTOKI_NOT_INITIALIZED)));
    }

    #[test]
    fn a_session_is_of_the_slot_that_it_was_opened_in() {
        let module = |slot| Module { slot, ..fake::module(Personality::Token).0 };
        let library = Library::new(vec![module(0), module(1)]);
        assert_eq!(library.slot(2).err(), Some(Ckr(CKR_SLOT_ID_INVALID)));
        for slot in [1, 0] {
            let session = fake::open(library.slot(slot).unwrap(), CKF_SERIAL_SESSION).unwrap();
            let session = library.session(session).unwrap();
            let module = session.module;
            let info = crate::session::info(&session);
            assert_eq!((module.slot, info.slotID, info.state), (slot, slot, CKS_RO_PUBLIC_SESSION));
            // The other slot's application is not logged in by it.
            crate::login::login(&session, CKU_USER, None, fake::PASSWORD).unwrap();
        }
        assert_eq!(library.session(0).err(), Some(Ckr(CKR_SESSION_HANDLE_INVALID)));
    }
}
