//! `libstrongroom_softhsm2.so`: the PKCS#11 module, fixed to personality `softhsm2`.
//!
//! It is a file of its own and not a link. So a copy under any name keeps the personality, and one program can load
//! both modules.

// SAFETY: the loader calls each pointer in this section once, before dlopen returns. The function only sets a flag.
#[unsafe(link_section = ".init_array")]
#[used]
static ON_LOAD: extern "C" fn() = select_personality;

extern "C" fn select_personality() {
    strongroom_pkcs11::select_softhsm2();
}
