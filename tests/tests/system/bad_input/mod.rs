//! Bad input over the whole API: every function with every pointer null, with lengths that no memory
//! has, and in every wrong state; every attribute twice, of a wrong size, unknown; every mechanism with
//! a wrong parameter, function or key. Each row says the code that the standard names.

use std::ptr;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use cryptoki_sys::*;

use crate::abi::Abi;

mod functions;
mod mechanisms;
mod operations;
mod states;
mod templates;

use functions::{Argument, Function, Needs, functions};

/// The one token of these tests, with one session, logged in as the user. The module has one state for
/// the process, so one test uses it at a time.
struct Subject {
    module: Abi,
}

static SUBJECT: OnceLock<Mutex<Subject>> = OnceLock::new();

fn subject() -> MutexGuard<'static, Subject> {
    let subject = SUBJECT.get_or_init(|| Mutex::new(Subject { module: Abi::open() }));
    let subject = subject.lock().unwrap_or_else(PoisonError::into_inner);
    // Clear the previous test's state.
    let _ = subject.module.finalize();
    subject.module.initialize().expect("C_Initialize");
    subject
}

impl Subject {
    fn functions(&self) -> Vec<Function> {
        functions(self.module.functions_3_2().expect("the list of 3.2"))
    }

    /// A session, logged in.
    fn logged_in(&self) -> CK_SESSION_HANDLE {
        let session = self.module.session().expect("a session");
        self.module.login(session, &self.module.pin).expect("a login");
        session
    }

    /// The names of the functions that the module does not support.
    fn missing(&self, session: CK_SESSION_HANDLE) -> Vec<&'static str> {
        let functions = self.functions();
        let candidates =
            functions.iter().filter(|function| MAY_BE_MISSING.contains(&function.name));
        candidates
            .filter(|function| {
                function.call(session, self.module.slot()).make() == CKR_FUNCTION_NOT_SUPPORTED
            })
            .map(|function| function.name)
            .collect()
    }
}

/// The functions that may answer CKR_FUNCTION_NOT_SUPPORTED: docs/manual/use/clients.md says why.
const MAY_BE_MISSING: &[&str] = &["C_AsyncComplete", "C_AsyncGetID", "C_AsyncJoin"];

/// Collects wrong codes, so that one run shows them all.
#[derive(Default)]
struct Findings(Vec<String>);

impl Findings {
    fn expect(&mut self, what: impl std::fmt::Display, code: CK_RV, right: &[CK_RV]) {
        if !right.contains(&code) {
            self.0.push(format!("{what}: {code:#x} instead of {right:#x?}"));
        }
    }

    fn check(self) {
        assert!(self.0.is_empty(), "{} wrong:\n{}", self.0.len(), self.0.join("\n"));
    }
}

#[test]
fn every_pointer_that_must_not_be_null_is_refused_where_it_is() {
    let subject = subject();
    let session = subject.logged_in();
    let missing = subject.missing(session);
    let mut findings = Findings::default();
    for function in subject.functions() {
        if missing.contains(&function.name) {
            continue;
        }
        for (index, argument) in function.arguments.iter().enumerate() {
            let mut call = function.call(session, subject.module.slot());
            let words = call.argument(index);
            match argument {
                Argument::Reserved => words[0] = 1,
                Argument::Output => words[1] = 0,
                Argument::Session | Argument::Slot | Argument::Number | Argument::Ignored => {
                    continue;
                }
                _ => words[0] = 0,
            }
            let right = right_for(&function, CKR_ARGUMENTS_BAD);
            findings.expect(format!("{} argument {index}", function.name), call.make(), &right);
        }
    }
    findings.check();
}

#[test]
fn a_search_without_a_place_for_handles_finds_none_and_goes_on() {
    let subject = subject();
    let session = subject.logged_in();
    subject.module.aes_key(session, false).expect("a key");
    let list = subject.module.functions_3_2().expect("the list of 3.2");
    let (begin, find) = (list.C_FindObjectsInit.expect("it"), list.C_FindObjects.expect("it"));
    let end = list.C_FindObjectsFinal.expect("it");
    let (mut handle, mut count) = (0, 7);
    // SAFETY: null with a count of no attributes, and live places.
    unsafe {
        assert_eq!(begin(session, ptr::null_mut(), 0), CKR_OK);
        assert_eq!(find(session, ptr::null_mut(), 10, &mut count), CKR_OK);
        assert_eq!(count, 0);
        assert_eq!(find(session, &mut handle, 1, &mut count), CKR_OK);
        assert_eq!(count, 1);
        assert_eq!(end(session), CKR_OK);
    }
}

#[test]
fn a_length_that_no_memory_has_is_refused_unread() {
    let subject = subject();
    let session = subject.logged_in();
    let missing = subject.missing(session);
    let mut findings = Findings::default();
    for function in subject.functions() {
        if missing.contains(&function.name) {
            continue;
        }
        for (index, argument) in function.arguments.iter().enumerate() {
            for length in [usize::MAX, usize::MAX - 4096, usize::MAX / 2 + 2] {
                let mut call = function.call(session, subject.module.slot());
                match argument {
                    Argument::Data | Argument::Pin | Argument::Array | Argument::Template => {
                        call.argument(index)[1] = length;
                    }
                    Argument::Output => call.set_length(index, length as CK_ULONG),
                    _ => continue,
                }
                let right = right_for(&function, CKR_ARGUMENTS_BAD);
                let what = format!("{} argument {index} of {length:#x}", function.name);
                findings.expect(what, call.make(), &right);
            }
        }
    }
    findings.check();
}

/// The code itself, or the one for a missing operation if that applies too. A message's parameter may be told as a
/// mechanism's.
fn right_for(function: &Function, code: CK_RV) -> Vec<CK_RV> {
    let mut right = vec![code];
    if function.needs == Needs::Operation {
        right.push(CKR_OPERATION_NOT_INITIALIZED);
    }
    if function.name.contains("Message") {
        right.push(CKR_MECHANISM_PARAM_INVALID);
    }
    right
}

#[test]
fn what_hands_out_the_lists_takes_null_for_no_wish_and_refuses_it_elsewhere() {
    let subject = subject();
    let list = subject.module.functions_3_2().expect("the list of 3.2");
    let interfaces = list.C_GetInterfaceList.expect("C_GetInterfaceList");
    let interface = list.C_GetInterface.expect("C_GetInterface");
    let functions = list.C_GetFunctionList.expect("C_GetFunctionList");
    let mut count: CK_ULONG = 0;
    let mut room = [CK_INTERFACE {
        pInterfaceName: ptr::null_mut(),
        pFunctionList: ptr::null_mut(),
        flags: 0,
    }; 8];
    let mut found = ptr::null_mut();
    let mut other = *b"PKCS 12\0";
    // SAFETY: each pointer is null, or leads to a live place.
    unsafe {
        assert_eq!(functions(ptr::null_mut()), CKR_ARGUMENTS_BAD);
        assert_eq!(interfaces(ptr::null_mut(), ptr::null_mut()), CKR_ARGUMENTS_BAD);
        assert_eq!(interfaces(ptr::null_mut(), &mut count), CKR_OK);
        assert!(count >= 3, "{count} interfaces");
        count -= 1;
        assert_eq!(interfaces(room.as_mut_ptr(), &mut count), CKR_BUFFER_TOO_SMALL);
        assert_eq!(interfaces(room.as_mut_ptr(), &mut count), CKR_OK);
        assert_eq!(
            interface(ptr::null_mut(), ptr::null_mut(), ptr::null_mut(), 0),
            CKR_ARGUMENTS_BAD
        );
        assert_eq!(interface(ptr::null_mut(), ptr::null_mut(), &mut found, 0), CKR_OK);
        assert_eq!(
            interface(other.as_mut_ptr(), ptr::null_mut(), &mut found, 0),
            CKR_FUNCTION_FAILED
        );
    }
}
