//! Sessions (PKCS#11 2.40, section 5.6).
//!
//! Sessions are the library's own: opening one costs no request, and one survives a reconnection.

use std::collections::HashMap;
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, RwLock};

use cryptoki_sys::*;
use strongroom_client::Call;
use strongroom_wire::limits::SESSIONS_MAX;
use strongroom_wire::message::Role;

use crate::error::{Ckr, Result};
use crate::hsm::HsmSession;
use crate::lock::{lock, read, write};
use crate::module::{Module, narrow, wide};
use crate::operation::ActiveOperations;
use crate::sign_batch::SessionPipelines;

/// The next session's handle: never used twice in a process, not even after C_Finalize.
static NEXT_HANDLE: AtomicU64 = AtomicU64::new(1);

/// An open session with its slot's module, for the length of one call.
pub(crate) struct Session<'a> {
    pub(crate) module: &'a Module,
    state: Arc<SessionState>,
}

impl<'a> Session<'a> {
    /// The session of a handle, if it is one of this module's.
    pub(crate) fn find(module: &'a Module, handle: CK_SESSION_HANDLE) -> Option<Self> {
        let state = read(&module.sessions.table).get(&wide(handle)).cloned()?;
        Some(Self { module, state })
    }

    /// The HSM's operations in this session.
    pub(crate) fn hsm(&self) -> HsmSession<'a> {
        self.module.on(self.handle)
    }

    /// The HSM's handle of an object that the program names.
    pub(crate) fn wire_handle(&self, object: CK_OBJECT_HANDLE) -> u64 {
        self.module.handles.restore(wide(object))
    }

    /// The program's handle of one of the HSM's objects.
    pub(crate) fn program_handle(&self, object: u64) -> CK_OBJECT_HANDLE {
        narrow(if self.module.is_softhsm2() { self.module.handles.shorten(object) } else { object })
    }
}

impl Deref for Session<'_> {
    type Target = SessionState;

    fn deref(&self) -> &SessionState {
        &self.state
    }
}

/// What a session keeps between calls.
pub(crate) struct SessionState {
    /// Its handle, and its number at the HSM.
    pub(crate) handle: u64,
    /// CKF_RW_SESSION.
    pub(crate) read_write: bool,
    operations: Mutex<ActiveOperations>,
    pub(crate) pipelines: Mutex<SessionPipelines>,
    made_objects: AtomicBool,
}

impl SessionState {
    /// The session's operations, for the length of one call.
    pub(crate) fn operations(&self) -> MutexGuard<'_, ActiveOperations> {
        lock(&self.operations)
    }

    /// Remembers that the session made a session object, which dies with it.
    pub(crate) fn made_object(&self) {
        self.made_objects.store(true, Ordering::Relaxed);
    }

    /// Refuses a change of token objects in a read-only session.
    pub(crate) fn must_write(&self) -> Result<()> {
        if self.read_write { Ok(()) } else { Err(Ckr(CKR_SESSION_READ_ONLY)) }
    }
}

#[derive(Default)]
pub(crate) struct SessionTable {
    table: RwLock<HashMap<u64, Arc<SessionState>>>,
    /// Held while sessions open or close and while the login changes: their rules depend on each other.
    order: Mutex<()>,
}

impl SessionTable {
    /// How many are open, and how many of these are read/write.
    pub(crate) fn count(&self) -> (usize, usize) {
        let table = read(&self.table);
        let read_write = table.values().filter(|session| session.read_write).count();
        (table.len(), read_write)
    }

    /// Whether one is read-only.
    pub(crate) fn any_read_only(&self) -> bool {
        read(&self.table).values().any(|session| !session.read_write)
    }

    /// Ends all operations that use objects.
    pub(crate) fn end_uses_of_objects(&self) {
        for session in read(&self.table).values() {
            session.operations().end_uses_of_objects();
        }
    }

    /// While you hold this, no session opens or closes and nobody logs in or out.
    pub(crate) fn in_order(&self) -> MutexGuard<'_, ()> {
        lock(&self.order)
    }

    /// Runs `change` while no session opens or closes and nobody logs in or out, but only if no session is open
    /// (C_InitToken).
    pub(crate) fn while_none<T>(&self, change: impl FnOnce() -> Result<T>) -> Result<T> {
        let _order = self.in_order();
        if read(&self.table).is_empty() { change() } else { Err(Ckr(CKR_SESSION_EXISTS)) }
    }
}

/// C_OpenSession.
pub(crate) fn open(module: &Module, flags: CK_FLAGS) -> Result<CK_SESSION_HANDLE> {
    if flags & CKF_SERIAL_SESSION == 0 {
        return Err(Ckr(CKR_SESSION_PARALLEL_NOT_SUPPORTED));
    }
    if flags & CKF_ASYNC_SESSION != 0 {
        return Err(Ckr(CKR_SESSION_ASYNC_NOT_SUPPORTED));
    }
    module.hsm.connect()?;
    crate::softhsm2::check_initialized(module)?;
    let read_write = flags & CKF_RW_SESSION != 0;
    let sessions = &module.sessions;
    let _order = sessions.in_order();
    if !read_write && module.hsm.role() == Some(Role::Admin) {
        return Err(Ckr(CKR_SESSION_READ_WRITE_SO_EXISTS));
    }
    let mut table = write(&sessions.table);
    if table.len() >= SESSIONS_MAX {
        tracing::error!(
            "cannot open a session: the limit of {SESSIONS_MAX} is reached; close some first"
        );
        return Err(Ckr(CKR_SESSION_COUNT));
    }
    let handle = NEXT_HANDLE.fetch_add(1, Ordering::Relaxed);
    let session = SessionState {
        handle,
        read_write,
        operations: Mutex::default(),
        pipelines: Mutex::default(),
        made_objects: AtomicBool::new(false),
    };
    table.insert(handle, Arc::new(session));
    Ok(narrow(handle))
}

/// C_CloseSession.
pub(crate) fn close(session: &Session<'_>) -> Result<()> {
    let sessions = &session.module.sessions;
    let _order = sessions.in_order();
    // Another thread may have closed it meanwhile.
    let closed = write(&sessions.table).remove(&session.handle);
    end(session.module, &*closed.ok_or(Ckr(CKR_SESSION_HANDLE_INVALID))?);
    public_when_last(session.module);
    Ok(())
}

/// C_CloseAllSessions.
pub(crate) fn close_all(module: &Module) -> Result<()> {
    let _order = module.sessions.in_order();
    let closed = std::mem::take(&mut *write(&module.sessions.table));
    for state in closed.values() {
        end(module, state);
    }
    public_when_last(module);
    Ok(())
}

/// Frees the HSM's state for a closed session.
fn end(module: &Module, closed: &SessionState) {
    if closed.made_objects.load(Ordering::Relaxed) {
        // The session is closed to the application whether or not the HSM could be told; it drops
        // session objects with their client too.
        if let Err(error) = module.on(closed.handle).close_session() {
            tracing::warn!("cannot close the session at the HSM: {error:?}");
        }
        module.forget_objects();
    }
}

/// PKCS#11 2.40, section 5.6, C_CloseSession: "If this function is successful and it closes the
/// last session between the application and the token, the login state of the token for the
/// application returns to public sessions."
fn public_when_last(module: &Module) {
    if read(&module.sessions.table).is_empty() && module.hsm.role().is_some() {
        module.forget_objects();
        if let Err(error) = module.hsm.logout() {
            tracing::warn!("cannot log out at the HSM: {error:?}");
        }
    }
}

/// C_GetSessionInfo.
pub(crate) fn info(session: &Session<'_>) -> CK_SESSION_INFO {
    let state = match (session.module.hsm.role(), session.read_write) {
        (Some(Role::Admin), _) => CKS_RW_SO_FUNCTIONS,
        (Some(_), true) => CKS_RW_USER_FUNCTIONS,
        (Some(_), false) => CKS_RO_USER_FUNCTIONS,
        (None, true) => CKS_RW_PUBLIC_SESSION,
        (None, false) => CKS_RO_PUBLIC_SESSION,
    };
    let read_write = if session.read_write { CKF_RW_SESSION } else { 0 };
    CK_SESSION_INFO {
        slotID: session.module.slot,
        state,
        flags: CKF_SERIAL_SESSION | read_write,
        ulDeviceError: 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake;
    use strongroom_wire::message::Personality;

    const RO: CK_FLAGS = CKF_SERIAL_SESSION;
    const RW: CK_FLAGS = CKF_SERIAL_SESSION | CKF_RW_SESSION;

    #[test]
    fn a_session_is_serial() {
        let (module, _) = fake::module(Personality::Token);
        assert_eq!(
            fake::open(&module, CKF_RW_SESSION),
            Err(Ckr(CKR_SESSION_PARALLEL_NOT_SUPPORTED))
        );
        let asynchronous = fake::open(&module, RW | CKF_ASYNC_SESSION);
        assert_eq!(asynchronous, Err(Ckr(CKR_SESSION_ASYNC_NOT_SUPPORTED)));
        let session = fake::session(&module, RW);
        assert_eq!(close(&session), Ok(()));
        assert_eq!(close(&session), Err(Ckr(CKR_SESSION_HANDLE_INVALID)));
    }

    #[test]
    fn handles_are_never_used_twice() {
        let (module, _) = fake::module(Personality::Token);
        let first = fake::session(&module, RO);
        close(&first).unwrap();
        let (module, _) = fake::module(Personality::Token);
        assert_ne!(fake::session(&module, RO).handle, first.handle);
        assert!(Session::find(&module, narrow(first.handle)).is_none());
    }

    #[test]
    fn sessions_are_counted() {
        let (module, _) = fake::module(Personality::Token);
        for _ in 0..SESSIONS_MAX {
            fake::open(&module, RO).unwrap();
        }
        assert_eq!(fake::open(&module, RO), Err(Ckr(CKR_SESSION_COUNT)));
        assert_eq!(module.sessions.count(), (SESSIONS_MAX, 0));
        close_all(&module).unwrap();
        assert_eq!(module.sessions.count(), (0, 0));
    }

    #[test]
    fn the_hsm_hears_of_a_closed_session_only_where_it_has_objects_of_it() {
        let (module, fake) = fake::module(Personality::Token);
        let (with, without) = (fake::session(&module, RO), fake::session(&module, RO));
        with.made_object();
        close(&without).unwrap();
        assert!(lock(&fake).asked.is_empty());
        close(&with).unwrap();
        assert_eq!(lock(&fake).asked, ["close"]);
    }
}
