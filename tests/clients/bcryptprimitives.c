/* Windows 10's bcryptprimitives.dll, as far as Rust's library needs it. Wine 8 has none, so it goes beside
 * the test's program there. */
#include <windows.h>
#include <ntsecapi.h>

BOOL WINAPI ProcessPrng(BYTE *data, SIZE_T length)
{
    return RtlGenRandom(data, (ULONG)length);
}
