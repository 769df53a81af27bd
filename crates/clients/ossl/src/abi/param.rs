//! OSSL_PARAM (OSSL_PARAM(3)): how values pass between OpenSSL and a provider.
//!
//! An array of named values that ends with a null name. [`InputParams`] reads parameters, [`answer`] fills them in, and
//! [`with_values`] builds them.

use std::borrow::Cow;
use std::ffi::{CStr, c_char, c_int, c_uint, c_void};
use std::marker::PhantomData;

/// The data types of parameters.
const INTEGER: c_uint = 1;
const UNSIGNED: c_uint = 2;
const TEXT: c_uint = 4;
const OCTETS: c_uint = 5;
const TEXT_POINTER: c_uint = 6;

/// OSSL_PARAM.
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct Param {
    key: *const c_char,
    data_type: c_uint,
    data: *mut c_void,
    data_size: usize,
    return_size: usize,
}

// SAFETY: only descriptions are shared, and they point only to constant names.
unsafe impl Sync for Param {}

impl Param {
    /// The end of an array.
    pub(super) const END: Self = Self::describe(std::ptr::null(), 0);

    /// A description: there is such a parameter, of this kind.
    const fn describe(key: *const c_char, data_type: c_uint) -> Self {
        Self { key, data_type, data: std::ptr::null_mut(), data_size: 0, return_size: usize::MAX }
    }

    /// Describes a number that fits a machine word.
    pub(super) const fn int(name: &'static CStr) -> Self {
        // Without a size, OpenSSL turns a command's option into as few bytes as hold it.
        Self { data_size: size_of::<c_int>(), ..Self::describe(name.as_ptr(), INTEGER) }
    }

    /// Describes a number of any size.
    pub(super) const fn number(name: &'static CStr) -> Self {
        Self::describe(name.as_ptr(), UNSIGNED)
    }

    /// Describes text.
    pub(super) const fn text(name: &'static CStr) -> Self {
        Self::describe(name.as_ptr(), TEXT)
    }

    /// Describes text that is passed by its address.
    pub(super) const fn text_pointer(name: &'static CStr) -> Self {
        Self::describe(name.as_ptr(), TEXT_POINTER)
    }

    /// Describes bytes.
    pub(super) const fn octets(name: &'static CStr) -> Self {
        Self::describe(name.as_ptr(), OCTETS)
    }
}

impl Param {
    /// A reference: the address that `place` has, which the receiver may take out.
    pub(super) fn reference(place: *mut *mut c_void) -> Self {
        let data_size = size_of::<*mut c_void>();
        Self { data: place.cast(), data_size, ..Self::octets(c"reference") }
    }

    /// Asks for text, whose address comes to `place`.
    pub(super) fn text_for(name: &'static CStr, place: *mut *const c_char) -> Self {
        let data_size = size_of::<*const c_char>();
        Self { data: place.cast(), data_size, ..Self::text_pointer(name) }
    }
}

/// A value to be given to OpenSSL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ParamValue<'a> {
    /// A number that fits a machine word.
    Int(i64),
    /// A number of any size, big-endian.
    Number(Vec<u8>),
    Text(&'static CStr),
    Octets(Cow<'a, [u8]>),
    /// One of a few choices, by its number or its name, as it is asked for.
    Choice(i64, &'static CStr),
}

/// Parameters that OpenSSL gives.
#[derive(Clone, Copy)]
pub(crate) struct InputParams<'a> {
    first: *const Param,
    call: PhantomData<&'a ()>,
}

impl<'a> InputParams<'a> {
    pub(crate) fn nothing() -> Self {
        Self { first: std::ptr::null(), call: PhantomData }
    }

    /// Wraps an array.
    ///
    /// # Safety
    /// `first` is null, or an array with an end, whose values stay as they are during the call.
    pub(super) unsafe fn new(first: *const Param) -> Self {
        Self { first, call: PhantomData }
    }

    fn find(self, name: &CStr) -> Option<&'a Param> {
        let mut at = self.first;
        loop {
            // SAFETY: null, or an entry of the array at or before its end, by the constructor's contract.
            let param = unsafe { at.as_ref() }?;
            if param.key.is_null() {
                return None;
            }
            // SAFETY: each name is a C string.
            if unsafe { CStr::from_ptr(param.key) } == name {
                return Some(param);
            }
            // SAFETY: this was not the end, so there is a next one.
            at = unsafe { at.add(1) };
        }
    }

    /// Whether there is a parameter of this name.
    pub(crate) fn has(self, name: &CStr) -> bool {
        self.find(name).is_some()
    }

    /// Text in UTF-8.
    pub(crate) fn text(self, name: &CStr) -> Option<&'a str> {
        let param = self.find(name).filter(|param| !param.data.is_null())?;
        let bytes = match param.data_type {
            TEXT => param.bytes(),
            TEXT_POINTER => {
                // SAFETY: the value of this kind is the address of a C string, or null.
                let text = unsafe { param.data.cast::<*const c_char>().read_unaligned() };
                if text.is_null() {
                    return None;
                }
                // SAFETY: as above, and not null.
                unsafe { CStr::from_ptr(text) }.to_bytes()
            }
            _ => return None,
        };
        // The length may count the zero at the end, or not.
        std::str::from_utf8(bytes.split(|byte| *byte == 0).next()?).ok()
    }

    /// A number that fits a machine word.
    pub(crate) fn int(self, name: &CStr) -> Option<i64> {
        let param = self.find(name)?;
        let bytes = param.bytes();
        match (param.data_type, bytes.len()) {
            (INTEGER, 4) => Some(i32::from_ne_bytes(bytes.try_into().ok()?).into()),
            (INTEGER, 8) => Some(i64::from_ne_bytes(bytes.try_into().ok()?)),
            (UNSIGNED, 4) => Some(u32::from_ne_bytes(bytes.try_into().ok()?).into()),
            (UNSIGNED, 8) => i64::try_from(u64::from_ne_bytes(bytes.try_into().ok()?)).ok(),
            _ => None,
        }
    }

    /// A number of any size, big-endian.
    pub(crate) fn number(self, name: &CStr) -> Option<Vec<u8>> {
        let param = self.find(name).filter(|param| param.data_type == UNSIGNED)?;
        Some(turned(param.bytes()))
    }

    pub(crate) fn octets(self, name: &CStr) -> Option<&'a [u8]> {
        self.find(name).filter(|param| param.data_type == OCTETS).map(Param::bytes)
    }
}

impl Param {
    fn bytes(&self) -> &[u8] {
        if self.data.is_null() || self.data_size == 0 {
            return &[];
        }
        // SAFETY: a parameter's value has its size, by the contract of `Given::new`.
        unsafe { std::slice::from_raw_parts(self.data.cast(), self.data_size) }
    }

    /// Writes a value to OpenSSL's buffer, or only its size if there is none. Returns `false` if it does not fit.
    fn write(&mut self, value: &ParamValue<'_>) -> bool {
        match (self.data_type, value) {
            (INTEGER | UNSIGNED, ParamValue::Int(number) | ParamValue::Choice(number, _)) => {
                let size = if self.data.is_null() { 8 } else { self.data_size };
                match size {
                    4 => i32::try_from(*number).is_ok_and(|it| self.put(&it.to_ne_bytes(), false)),
                    8 => self.put(&number.to_ne_bytes(), false),
                    _ => false,
                }
            }
            (UNSIGNED, ParamValue::Number(number)) => {
                let mut bytes = turned(number);
                if !self.data.is_null() && bytes.len() < self.data_size {
                    let zero = if cfg!(target_endian = "little") { bytes.len() } else { 0 };
                    let more = self.data_size - bytes.len();
                    bytes.splice(zero..zero, std::iter::repeat_n(0, more));
                }
                self.put(&bytes, false)
            }
            (TEXT, ParamValue::Text(text) | ParamValue::Choice(_, text)) => {
                self.put(text.to_bytes(), true)
            }
            (TEXT, ParamValue::Int(number)) => self.put(number.to_string().as_bytes(), true),
            (TEXT_POINTER, ParamValue::Text(text)) => {
                self.return_size = text.to_bytes().len();
                if !self.data.is_null() {
                    // SAFETY: the destination holds a pointer.
                    unsafe { self.data.cast::<*const c_char>().write_unaligned(text.as_ptr()) };
                }
                true
            }
            (OCTETS, ParamValue::Octets(bytes)) => self.put(bytes, false),
            _ => false,
        }
    }

    fn put(&mut self, bytes: &[u8], text: bool) -> bool {
        self.return_size = bytes.len();
        if self.data.is_null() {
            return true;
        }
        if bytes.len() > self.data_size {
            return false;
        }
        let place = self.data.cast::<u8>();
        // SAFETY: the place has `data_size` bytes, which is enough, and is not ours.
        unsafe { std::ptr::copy_nonoverlapping(bytes.as_ptr(), place, bytes.len()) };
        if text && bytes.len() < self.data_size {
            // SAFETY: the buffer has one more byte.
            unsafe { place.add(bytes.len()).write(0) };
        }
        true
    }
}

/// Converts between native and big-endian byte order.
fn turned(bytes: &[u8]) -> Vec<u8> {
    let mut turned = bytes.to_vec();
    if cfg!(target_endian = "little") {
        turned.reverse();
    }
    turned
}

/// Answers each parameter of an array that `tell` knows; 0 if one does not fit its place.
///
/// # Safety
/// `first` is null, or an array with an end, each value of which has a place of its size or none.
pub(super) unsafe fn answer<'v>(
    first: *mut Param,
    tell: impl Fn(&CStr) -> Option<ParamValue<'v>>,
) -> c_int {
    let mut at = first;
    loop {
        // SAFETY: null, or an entry of the array at or before its end, by this function's contract.
        let Some(param) = (unsafe { at.as_mut() }).filter(|param| !param.key.is_null()) else {
            return 1;
        };
        // SAFETY: each name is a C string.
        let name = unsafe { CStr::from_ptr(param.key) };
        if let Some(value) = tell(name)
            && !param.write(&value)
        {
            return 0;
        }
        // SAFETY: this was not the end, so there is a next one.
        at = unsafe { at.add(1) };
    }
}

/// Runs `body` with these values as an array.
pub(super) fn with_values<T>(
    values: &[(&'static CStr, ParamValue<'_>)],
    body: impl FnOnce(*const Param) -> T,
) -> T {
    with_values_and(values, Param::END, body)
}

/// As [`with_values`], with one more parameter at the end.
pub(super) fn with_values_and<T>(
    values: &[(&'static CStr, ParamValue<'_>)],
    last: Param,
    body: impl FnOnce(*const Param) -> T,
) -> T {
    let laid_out: Vec<(c_uint, Cow<'_, [u8]>)> = values
        .iter()
        .map(|(_, value)| match value {
            ParamValue::Int(number) | ParamValue::Choice(number, _) => {
                (INTEGER, number.to_ne_bytes().to_vec().into())
            }
            ParamValue::Number(number) => (UNSIGNED, turned(number).into()),
            ParamValue::Text(text) => (TEXT, text.to_bytes_with_nul().into()),
            ParamValue::Octets(bytes) => (OCTETS, Cow::Borrowed(&**bytes)),
        })
        .collect();
    let mut array: Vec<Param> = values
        .iter()
        .zip(&laid_out)
        .map(|((name, _), (data_type, bytes))| Param {
            data: bytes.as_ptr().cast_mut().cast(),
            // The zero at the end of a text does not count.
            data_size: bytes.len() - usize::from(*data_type == TEXT),
            ..Param::describe(name.as_ptr(), *data_type)
        })
        .collect();
    array.extend([last, Param::END]);
    body(array.as_ptr())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Runs `body` as if OpenSSL had given these values.
    pub(crate) fn with_given<T>(
        values: &[(&'static CStr, ParamValue<'_>)],
        body: impl FnOnce(InputParams<'_>) -> T,
    ) -> T {
        // SAFETY: a live array with an end.
        with_values(values, |first| body(unsafe { InputParams::new(first) }))
    }

    #[test]
    fn what_goes_out_comes_in_again() {
        let values = [
            (c"int", ParamValue::Int(-3)),
            (c"number", ParamValue::Number(vec![1, 2, 3])),
            (c"text", ParamValue::Text(c"words")),
            (c"octets", ParamValue::Octets(b"bytes".into())),
        ];
        with_given(&values, |given| {
            assert_eq!(given.int(c"int"), Some(-3));
            assert_eq!(given.number(c"number"), Some(vec![1, 2, 3]));
            assert_eq!(given.text(c"text"), Some("words"));
            assert_eq!(given.octets(c"octets"), Some(&b"bytes"[..]));
            assert_eq!((given.int(c"text"), given.text(c"int")), (None, None));
            assert!(!given.has(c"other") && !InputParams::nothing().has(c"int"));
        });
    }

    #[test]
    fn answers_fit_their_places_or_are_refused() {
        let mut place = [0xff_u8; 8];
        let mut ask = |data_type, size: usize, value: ParamValue<'static>| {
            place = [0xff; 8];
            let key = c"key".as_ptr();
            let data = if size == 0 { std::ptr::null_mut() } else { place.as_mut_ptr().cast() };
            let asked = Param { data, data_size: size, ..Param::describe(key, data_type) };
            let mut array = [asked, Param::END];
            // SAFETY: a live array with an end, whose value has a place of at least its size.
            let result = unsafe { answer(array.as_mut_ptr(), |_| Some(value.clone())) };
            (result, array[0].return_size, place)
        };
        let number = || ParamValue::Number(vec![1, 2]);
        assert_eq!(ask(UNSIGNED, 0, number()).1, 2);
        assert_eq!(ask(UNSIGNED, 1, number()).0, 0);
        let (result, size, place) = ask(UNSIGNED, 4, number());
        assert_eq!((result, size), (1, 4));
        assert_eq!(u32::from_ne_bytes(place[..4].try_into().unwrap()), 0x0102);
        assert_eq!(ask(INTEGER, 4, ParamValue::Int(7)).2[..4], 7_i32.to_ne_bytes());
        assert_eq!(ask(INTEGER, 4, ParamValue::Int(1 << 40)).0, 0);
        assert_eq!(&ask(TEXT, 8, ParamValue::Choice(6, c"pss")).2[..4], b"pss\0");
        assert_eq!(ask(INTEGER, 4, ParamValue::Choice(6, c"pss")).2[..4], 6_i32.to_ne_bytes());
        assert_eq!(&ask(TEXT, 8, ParamValue::Int(32)).2[..3], b"32\0");
        assert_eq!(ask(OCTETS, 4, ParamValue::Int(1)).0, 0);
    }
}
