//! The types of the functions that several dispatch tables have.

use std::ffi::{c_int, c_void};

use super::param::Param;

pub(super) type ContextParamListFn = unsafe extern "C" fn(*mut c_void, *mut c_void) -> *const Param;
pub(super) type FinalFn = unsafe extern "C" fn(*mut c_void, *mut u8, *mut usize, usize) -> c_int;
pub(super) type FreeFn = unsafe extern "C" fn(*mut c_void);
pub(super) type GetParams = unsafe extern "C" fn(*mut c_void, *mut Param) -> c_int;
pub(super) type GettableParamsFn = unsafe extern "C" fn(*mut c_void) -> *const Param;
pub(super) type InitFn = unsafe extern "C" fn(*mut c_void, *mut c_void, *const Param) -> c_int;
pub(super) type NewContextFn = unsafe extern "C" fn(*mut c_void) -> *mut c_void;
pub(super) type SetParams = unsafe extern "C" fn(*mut c_void, *const Param) -> c_int;
