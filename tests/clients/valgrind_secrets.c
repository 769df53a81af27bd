/* Preloaded under Valgrind's memcheck. It replaces two Rust functions that do nothing. "Za" is Valgrind's wildcard. */

#include <stddef.h>
#include <valgrind/memcheck.h>

void I_REPLACE_SONAME_FNNAME_ZZ(NONE, Zaconstant_timeZamark_secretZa)(void *bytes, size_t length) {
    VALGRIND_MAKE_MEM_UNDEFINED(bytes, length);
}

size_t I_REPLACE_SONAME_FNNAME_ZZ(NONE, Zaconstant_timeZadeclassifiedZa)(size_t number) {
    VALGRIND_MAKE_MEM_DEFINED(&number, sizeof number);
    return number;
}
