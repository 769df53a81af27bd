//! The one function that the library exports, without an HSM.

use std::ptr::null;

/// NTE_INVALID_PARAMETER.
const INVALID_PARAMETER: u32 = 0x8009_0027;
/// NTE_BAD_FLAGS.
const BAD_FLAGS: u32 = 0x8009_0009;

// The library's symbol, as ncrypt.dll finds it.
unsafe extern "system" {
    fn GetKeyStorageInterface(name: *const u16, table: *mut *const u16, flags: u32) -> u32;
}

fn ask(name: &str, flags: u32) -> (u32, *const u16) {
    let name: Vec<u16> = name.encode_utf16().chain([0]).collect();
    let mut table = null();
    // SAFETY: the name ends with a zero, and there is a place for the table.
    let status = unsafe { GetKeyStorageInterface(name.as_ptr(), &raw mut table, flags) };
    (status, table)
}

#[test]
fn the_table_is_given_under_both_names_and_no_other() {
    for name in strongroom_ksp::NAMES {
        let (status, table) = ask(name, 0);
        assert_eq!(status, 0);
        // SAFETY: a table begins with its version, two numbers of 16 bits.
        assert_eq!(unsafe { (table.read(), table.add(1).read()) }, (1, 0));
    }
    assert_eq!(ask("Microsoft Software Key Storage Provider", 0), (INVALID_PARAMETER, null()));
    assert_eq!(ask(strongroom_ksp::NAMES[0], 1), (BAD_FLAGS, null()));
}
