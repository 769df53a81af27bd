//! Objects (PKCS#11 2.40, section 5.7).

use cryptoki_sys::*;
use strongroom_client::{Call, Search};
use strongroom_wire::limits::ATTRIBUTE_TYPES_MAX;
use strongroom_wire::message::{
    self, AttributeReply, CopyObject, CreateObject, DestroyObject, SetAttributes,
};
use strongroom_wire::vendor::CKA_STRONGROOM_DIGEST_INPUT;

use crate::abi::raw::OutputArray;
use crate::abi::template::{OutputTemplate, Template};
use crate::attribute_cache::{self, CacheLookup};
use crate::error::{Ckr, Result};
use crate::module::{narrow, wide};
use crate::operation::{self, StepOutcome};
use crate::profile;
use crate::session::Session;
use crate::template::makes_token_object;

/// Refuses a template that makes a token object in a read-only session; remembers that the session
/// will have an object of its own otherwise.
pub(crate) fn admit(session: &Session<'_>, template: &message::Template) -> Result<()> {
    if makes_token_object(template) {
        session.must_write()
    } else {
        session.made_object();
        Ok(())
    }
}

/// A new object's template in wire form, after [`admit`].
pub(crate) fn admitted(session: &Session<'_>, template: Template<'_>) -> Result<message::Template> {
    let template = template.to_wire()?;
    admit(session, &template).map(|()| template)
}

/// C_CreateObject.
pub(crate) fn create(session: &Session<'_>, template: Template<'_>) -> Result<CK_OBJECT_HANDLE> {
    let template = admitted(session, template)?;
    let request = CreateObject { template: Some(template) };
    session.hsm().create_object(request).map(|it| session.program_handle(it))
}

/// C_CopyObject. A template that says nothing of CKA_TOKEN
/// makes an object of the kind that is copied.
pub(crate) fn copy(
    session: &Session<'_>,
    object: CK_OBJECT_HANDLE,
    template: Template<'_>,
) -> Result<CK_OBJECT_HANDLE> {
    let handle = session.wire_handle(object);
    profile::refuse_change(handle)?;
    let template = template.to_wire()?;
    if template.attributes.iter().any(|attribute| attribute.kind == wide(CKA_TOKEN)) {
        admit(session, &template)?;
    } else {
        may_change(session, handle)?;
        session.made_object();
    }
    let request = CopyObject { handle, template: Some(template) };
    session.hsm().copy_object(request).map(|it| session.program_handle(it))
}

/// C_GetObjectSize. The masked, replicated size is useless to a program, so the answer is CK_UNAVAILABLE_INFORMATION,
/// as in SoftHSM2.
pub(crate) fn size(session: &Session<'_>, object: CK_OBJECT_HANDLE) -> Result<CK_ULONG> {
    if !profile::is(session.wire_handle(object)) {
        session.hsm().get_attributes(session.wire_handle(object), vec![wide(CKA_CLASS)])?;
    }
    Ok(CK_UNAVAILABLE_INFORMATION)
}

/// C_DestroyObject.
pub(crate) fn destroy(session: &Session<'_>, object: CK_OBJECT_HANDLE) -> Result<()> {
    let handle = session.wire_handle(object);
    profile::refuse_change(handle)?;
    may_change(session, handle)?;
    session.module.forget_object(handle);
    let answer = session.hsm().destroy_object(DestroyObject { handle });
    session.module.forget_object(handle);
    answer
}

/// C_SetAttributeValue.
pub(crate) fn set_attributes(
    session: &Session<'_>,
    object: CK_OBJECT_HANDLE,
    template: Template<'_>,
) -> Result<()> {
    let handle = session.wire_handle(object);
    profile::refuse_change(handle)?;
    let template = template.to_wire()?;
    if makes_token_object(&template) {
        session.must_write()?;
    }
    may_change(session, handle)?;
    let request = SetAttributes { handle, template: Some(template) };
    session.module.forget_object(handle);
    let answer = session.hsm().set_attributes(request).map(drop);
    session.module.forget_object(handle);
    answer
}

/// A read-only session changes session objects only. The HSM doesn't know of read-only sessions,
/// so it is asked what the object is.
fn may_change(session: &Session<'_>, handle: u64) -> Result<()> {
    if session.read_write {
        return Ok(());
    }
    let answer = session.hsm().get_attributes(handle, vec![wide(CKA_TOKEN)])?;
    let token = answer.iter().any(|reply| reply.value.first().is_some_and(|&on| on != 0));
    if token { session.must_write() } else { Ok(()) }
}

/// C_GetAttributeValue: one request at most, whatever the template's size.
pub(crate) fn get_attributes(
    session: &Session<'_>,
    object: CK_OBJECT_HANDLE,
    wanted: &mut OutputTemplate<'_>,
) -> Result<()> {
    let mut kinds = wanted.kinds();
    // This one is for C_DigestKey alone. A program gets the answer for an unknown attribute.
    for kind in kinds.iter_mut().filter(|kind| **kind == wide(CKA_STRONGROOM_DIGEST_INPUT)) {
        *kind = wide(CKA_VENDOR_DEFINED);
    }
    if kinds.is_empty() {
        return Ok(());
    }
    let answers = match profile::attributes(session.wire_handle(object), &kinds) {
        Some(answers) => answers,
        None => attributes(session, session.wire_handle(object), kinds)?,
    };
    let mut failures = Vec::new();
    for (index, answer) in answers.iter().enumerate() {
        match CK_RV::try_from(answer.status) {
            Ok(CKR_OK) => failures.extend(wanted.give(index, &answer.value).err()),
            status => {
                wanted.withhold(index);
                failures.push(Ckr(status.unwrap_or(CKR_DEVICE_ERROR)));
            }
        }
    }
    failures.into_iter().max_by_key(precedence).map_or(Ok(()), Err)
}

/// Answers each of `kinds`, from the cache or the HSM.
fn attributes(
    session: &Session<'_>,
    handle: u64,
    mut kinds: Vec<u64>,
) -> Result<Vec<AttributeReply>> {
    let asked = session.module.attributes.begin_request();
    match session.module.attributes.read(handle, &kinds, asked.at()) {
        CacheLookup::All(answers) => return Ok(answers),
        CacheLookup::None => return session.hsm().get_attributes(handle, kinds),
        CacheLookup::Expired => {}
    }
    // The program is walking through an older search result, and will read more of this object.
    let wanted = kinds.len();
    kinds.extend(attribute_cache::metadata_kinds());
    if kinds.len() > ATTRIBUTE_TYPES_MAX {
        kinds.truncate(wanted);
        return session.hsm().get_attributes(handle, kinds);
    }
    let mut answers = session.hsm().get_attributes(handle, kinds).inspect_err(|_| {
        session.module.attributes.remove(handle);
    })?;
    session.module.attributes.insert(asked, [(handle, attribute_cache::as_found(&answers))]);
    answers.truncate(wanted);
    Ok(answers)
}

/// Ranks the failed entries for the call's return code: "If more than one case applies to the call … then the call may
/// return any of the error codes" (section 5.7). Permanent errors win over a short buffer.
fn precedence(failure: &Ckr) -> u8 {
    match failure.0 {
        CKR_ATTRIBUTE_SENSITIVE => 2,
        CKR_BUFFER_TOO_SMALL => 0,
        _ => 1,
    }
}

/// A search in progress.
pub(crate) struct FindOperation {
    /// `None` if the module has answered the search itself.
    search: Option<Search>,
    /// Found and not yet returned, the next one last.
    found: Vec<CK_OBJECT_HANDLE>,
    /// The number of objects whose attributes it has cached.
    cached: usize,
    /// The cache's hit count at the last page.
    hits: u64,
}

impl FindOperation {
    /// Fetches the next page. Returns false if there is none.
    fn next_page(&mut self, session: &Session<'_>) -> Result<bool> {
        let Some(search) = &mut self.search else { return Ok(false) };
        // Stop fetching attributes if the program has found many objects and read none.
        let hits = session.module.attributes.hits();
        let reads = hits != self.hits || self.cached < attribute_cache::OBJECTS_MAX;
        self.hits = hits;
        search.kinds = if reads { attribute_cache::kinds() } else { Vec::new() };
        let asked = session.module.attributes.begin_request();
        let Some(page) = search.next_page(session.hsm())? else { return Ok(false) };
        self.cached += page.objects.len();
        session.module.attributes.insert(asked, page.handles.iter().copied().zip(page.objects));
        self.found = page.handles.into_iter().rev().map(|it| session.program_handle(it)).collect();
        Ok(true)
    }
}

/// C_FindObjectsInit: the first page is fetched at once, so that errors come here.
pub(crate) fn find_init(session: &Session<'_>, template: Template<'_>) -> Result<()> {
    operation::begin(&mut session.operations().search, || {
        let template = template.to_wire()?;
        let hits = session.module.attributes.hits();
        let mut find = FindOperation { search: None, found: Vec::new(), cached: 0, hits };
        match profile::find(&template.attributes) {
            Some(profiles) => {
                find.found =
                    profiles.into_iter().rev().map(|it| session.program_handle(it)).collect()
            }
            None => find.search = Some(Search::new(template)),
        }
        find.next_page(session)?;
        Ok(find)
    })
}

/// C_FindObjects.
pub(crate) fn find(
    session: &Session<'_>,
    out: &mut OutputArray<'_, CK_OBJECT_HANDLE>,
) -> Result<CK_ULONG> {
    let mut given = 0;
    operation::step(&mut session.operations().search, |search| {
        while out.left() > 0 {
            if search.found.is_empty() && !search.next_page(session)? {
                break;
            }
            let count = out.left().min(search.found.len());
            let mut batch = search.found.split_off(search.found.len() - count);
            batch.reverse();
            given += out.push(&batch);
        }
        Ok(StepOutcome::GoesOn)
    })?;
    Ok(narrow(given as u64))
}

/// C_FindObjectsFinal.
pub(crate) fn find_final(session: &Session<'_>) -> Result<()> {
    operation::step(&mut session.operations().search, |_| Ok(StepOutcome::Done))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::{self, AES, EC_PUBLIC, GENERIC};
    use crate::lock::lock;

    fn template<T>(attributes: &mut [CK_ATTRIBUTE], body: impl FnOnce(Template<'_>) -> T) -> T {
        let count = attributes.len() as CK_ULONG;
        // SAFETY: live attributes with live values.
        body(unsafe { Template::new(attributes.as_ptr(), count) }.unwrap())
    }

    #[test]
    fn a_search_gives_all_pages_in_any_portions() {
        let (session, state) = fake::token();
        lock(&state).findable = (1..=8).collect();
        template(&mut [], |none| find_init(&session, none)).unwrap();
        let again = template(&mut [], |none| find_init(&session, none));
        assert_eq!(again, Err(Ckr(CKR_OPERATION_ACTIVE)));
        let mut all = Vec::new();
        loop {
            let mut places = [0; 5];
            // SAFETY: live places.
            let mut out = unsafe { OutputArray::new(places.as_mut_ptr(), 5) }.unwrap();
            let count = find(&session, &mut out).unwrap() as usize;
            all.extend_from_slice(&places[..count]);
            if count == 0 {
                break;
            }
        }
        assert_eq!(all, (1..=8).collect::<Vec<CK_OBJECT_HANDLE>>());
        assert_eq!(lock(&state).asked, ["find"; 3]);
        find_final(&session).unwrap();
        assert_eq!(find_final(&session), Err(Ckr(CKR_OPERATION_NOT_INITIALIZED)));
    }

    #[test]
    fn every_entry_is_filled_whatever_happens_to_the_others() {
        let (session, state) = fake::token();
        let mut class: CK_ULONG = 0;
        let mut small = [0u8; 1];
        let entry = |kind, value: *mut u8, length: usize| CK_ATTRIBUTE {
            type_: kind,
            pValue: value.cast(),
            ulValueLen: length as CK_ULONG,
        };
        let size = size_of::<CK_ULONG>();
        let mut entries = [
            entry(CKA_VALUE, small.as_mut_ptr(), 1),
            entry(0x8765_4321, std::ptr::null_mut(), 0),
            entry(CKA_KEY_TYPE, small.as_mut_ptr(), 1),
            entry(CKA_CLASS, (&raw mut class).cast(), size),
            entry(CKA_KEY_TYPE, std::ptr::null_mut(), 0),
        ];
        let read = |entries: &mut [CK_ATTRIBUTE]| {
            let count = entries.len() as CK_ULONG;
            // SAFETY: live entries with live values.
            let mut wanted = unsafe { OutputTemplate::new(entries.as_mut_ptr(), count) }.unwrap();
            get_attributes(&session, AES, &mut wanted)
        };
        assert_eq!(read(&mut entries), Err(Ckr(CKR_ATTRIBUTE_SENSITIVE)));
        let none = CK_UNAVAILABLE_INFORMATION;
        let size = size as CK_ULONG;
        assert_eq!(entries.map(|e| e.ulValueLen), [none, none, none, size, size]);
        assert_eq!(class, CKO_SECRET_KEY);
        assert_eq!(lock(&state).asked, ["attributes"]);
        assert_eq!(read(&mut entries[1..2]), Err(Ckr(CKR_ATTRIBUTE_TYPE_INVALID)));
        entries[2].ulValueLen = 1;
        assert_eq!(read(&mut entries[2..3]), Err(Ckr(CKR_BUFFER_TOO_SMALL)));
    }

    /// Reads one attribute, and gives the call's result and the value's length.
    fn length(
        session: &Session<'_>,
        object: CK_OBJECT_HANDLE,
        kind: CK_ATTRIBUTE_TYPE,
    ) -> (Result<()>, CK_ULONG) {
        let mut entry = [CK_ATTRIBUTE { type_: kind, pValue: std::ptr::null_mut(), ulValueLen: 0 }];
        // SAFETY: a live entry without a value.
        let mut wanted = unsafe { OutputTemplate::new(entry.as_mut_ptr(), 1) }.unwrap();
        let result = get_attributes(session, object, &mut wanted);
        (result, entry[0].ulValueLen)
    }

    #[test]
    fn attributes_of_what_was_found_are_read_without_a_request() {
        let (session, state) = fake::token();
        lock(&state).findable = vec![wide(AES), wide(EC_PUBLIC)];
        template(&mut [], |none| find_init(&session, none)).unwrap();
        let asked = || lock(&state).asked.clone();
        for _ in 0..3 {
            for kind in [CKA_CLASS, CKA_KEY_TYPE, CKA_SIGN, CKA_TOKEN] {
                assert_eq!(length(&session, AES, kind).0, Ok(()));
                assert_eq!(length(&session, EC_PUBLIC, kind).0, Ok(()));
            }
            let none = (Err(Ckr(CKR_ATTRIBUTE_TYPE_INVALID)), CK_UNAVAILABLE_INFORMATION);
            assert_eq!(length(&session, AES, CKA_LABEL), none);
            let sensitive = (Err(Ckr(CKR_ATTRIBUTE_SENSITIVE)), CK_UNAVAILABLE_INFORMATION);
            assert_eq!(length(&session, AES, CKA_VALUE), sensitive);
        }
        assert_eq!(asked(), ["find"]);
        // Cache misses go to the HSM.
        assert!(length(&session, EC_PUBLIC, CKA_EC_PARAMS).0.is_ok());
        assert!(length(&session, GENERIC, CKA_CLASS).0.is_ok());
        assert_eq!(asked(), ["find", "attributes", "attributes"]);
    }

    #[test]
    fn a_process_reads_its_own_change_of_what_it_found() {
        let (session, state) = fake::token();
        lock(&state).findable = vec![wide(AES), wide(GENERIC)];
        template(&mut [], |none| find_init(&session, none)).unwrap();
        let mut off = CK_FALSE;
        let mut sign =
            [CK_ATTRIBUTE { type_: CKA_SIGN, pValue: (&raw mut off).cast(), ulValueLen: 1 }];
        template(&mut sign, |sign| set_attributes(&session, AES, sign)).unwrap();
        assert!(length(&session, AES, CKA_SIGN).0.is_ok());
        assert!(length(&session, GENERIC, CKA_SIGN).0.is_ok());
        assert_eq!(lock(&state).asked, ["find", "set", "attributes"]);
        destroy(&session, GENERIC).unwrap();
        assert!(length(&session, GENERIC, CKA_SIGN).0.is_ok(), "the fake keeps it");
        assert_eq!(lock(&state).asked[3..], ["destroy", "attributes"]);
    }

    #[test]
    fn nothing_is_known_of_objects_after_a_logout() {
        let (session, state) = fake::token();
        let module = session.module;
        lock(&state).findable = vec![wide(AES)];
        let pin = fake::PASSWORD;
        crate::login::login(&session, CKU_USER, None, pin).unwrap();
        template(&mut [], |none| find_init(&session, none)).unwrap();
        crate::login::logout(module).unwrap();
        assert!(length(&session, AES, CKA_CLASS).0.is_ok());
        assert_eq!(lock(&state).asked, ["find", "logout", "attributes"]);
    }

    #[test]
    fn a_read_only_session_leaves_token_objects_as_they_are() {
        let (session, state) = fake::token();
        let module = session.module;
        let reader = fake::open(module, CKF_SERIAL_SESSION).unwrap();
        let reader = Session::find(module, reader).unwrap();
        let refused = Err(Ckr(CKR_SESSION_READ_ONLY));
        assert_eq!(destroy(&reader, AES), refused);
        let mut on = CK_TRUE;
        let mut token =
            [CK_ATTRIBUTE { type_: CKA_TOKEN, pValue: (&raw mut on).cast(), ulValueLen: 1 }];
        let made = template(&mut token, |token| create(&reader, token));
        assert_eq!(made.map(drop), refused);
        let copied = template(&mut token, |token| copy(&reader, AES, token));
        assert_eq!(copied.map(drop), refused);
        let copied = template(&mut [], |none| copy(&reader, AES, none));
        assert_eq!(copied.map(drop), refused, "the copy of a token object is one");
        // To the fake, an object whose CKA_TOKEN is "forbidden" is a session object.
        lock(&state).forbidden.push(wide(CKA_TOKEN));
        assert_eq!(destroy(&reader, AES), Ok(()));
        let copied = template(&mut [], |none| copy(&reader, AES, none));
        assert_eq!(copied, Ok(fake::COPY));
    }

    #[test]
    fn a_read_only_session_copies_a_token_object_to_one_of_its_own_which_goes_with_it() {
        let (session, state) = fake::token();
        let module = session.module;
        let reader = fake::open(module, CKF_SERIAL_SESSION).unwrap();
        let session = Session::find(module, reader).unwrap();
        let mut off = CK_FALSE;
        let mut own =
            [CK_ATTRIBUTE { type_: CKA_TOKEN, pValue: (&raw mut off).cast(), ulValueLen: 1 }];
        let copied = template(&mut own, |own| copy(&session, AES, own));
        assert_eq!(copied, Ok(fake::COPY));
        let none = template(&mut own, |own| copy(&session, 1, own));
        assert_eq!(none, Err(Ckr(CKR_OBJECT_HANDLE_INVALID)));
        crate::session::close(&Session::find(module, reader).unwrap()).unwrap();
        assert_eq!(lock(&state).asked, ["copy", "close"]);
    }

    #[test]
    fn an_objects_size_is_told_as_unknown_where_there_is_one() {
        let (session, _) = fake::token();
        assert_eq!(size(&session, AES), Ok(CK_UNAVAILABLE_INFORMATION));
        assert_eq!(size(&session, 1), Err(Ckr(CKR_OBJECT_HANDLE_INVALID)));
    }
}
