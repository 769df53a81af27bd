/* A stand-in for ncrypt.dll between a program and a key storage provider: the functions of Microsoft's public API,
 * each by the provider's table. KEY_STORAGE_PROVIDER names its library; Windows has that in its registry. */
#include <stdlib.h>

#include "ncrypt_provider.h"

#ifdef _WIN32
static void *interface_of(const char *path)
{
    HMODULE library = LoadLibraryA(path);
    return library ? (void *)GetProcAddress(library, "GetKeyStorageInterface") : NULL;
}
#else
#include <dlfcn.h>
static void *interface_of(const char *path)
{
    void *library = dlopen(path, RTLD_NOW);
    return library ? dlsym(library, "GetKeyStorageInterface") : NULL;
}
#endif

/* The object behind a program's handle. */
typedef struct {
    enum { FREED, PROVIDER, KEY, SECRET } kind;
    H provider, own;
} Object;

static NCRYPT_KEY_STORAGE_FUNCTION_TABLE *table;

static Object *object(H handle, int kind)
{
    Object *found = (Object *)handle;
    return found && (int)found->kind == kind ? found : NULL;
}

static SECURITY_STATUS give(SECURITY_STATUS status, int kind, H provider, H own, H *out)
{
    if (status != 0) return status;
    Object *made = malloc(sizeof *made);
    if (!made) abort();
    made->kind = kind;
    made->provider = kind == PROVIDER ? own : provider;
    made->own = own;
    *out = (H)made;
    return 0;
}

static SECURITY_STATUS gone(SECURITY_STATUS status, Object *freed)
{
    if (status == 0) freed->kind = FREED;
    return status;
}

#define OBJECT(name, handle, kind) \
    Object *name = object(handle, kind); \
    if (!name) return NTE_INVALID_HANDLE

SECURITY_STATUS WINAPI NCryptOpenStorageProvider(NCRYPT_PROV_HANDLE *out, LPCWSTR name, DWORD flags)
{
    union { void *symbol; GetKeyStorageInterfaceFn get; } entry = {interface_of(getenv("KEY_STORAGE_PROVIDER"))};
    H own = 0;
    if (!out || !entry.symbol) return NTE_INVALID_PARAMETER;
    SECURITY_STATUS status = entry.get(name, &table, 0);
    if (status == 0) status = table->OpenProvider(&own, name, flags);
    return give(status, PROVIDER, 0, own, out);
}

SECURITY_STATUS WINAPI NCryptEnumAlgorithms(NCRYPT_PROV_HANDLE provider, DWORD operations, DWORD *count,
                                            NCryptAlgorithmName **list, DWORD flags)
{
    OBJECT(of, provider, PROVIDER);
    return table->EnumAlgorithms(of->own, operations, count, list, flags);
}

SECURITY_STATUS WINAPI NCryptIsAlgSupported(NCRYPT_PROV_HANDLE provider, LPCWSTR algorithm, DWORD flags)
{
    OBJECT(of, provider, PROVIDER);
    return table->IsAlgSupported(of->own, algorithm, flags);
}

SECURITY_STATUS WINAPI NCryptEnumKeys(NCRYPT_PROV_HANDLE provider, LPCWSTR scope, NCryptKeyName **name, PVOID *state,
                                      DWORD flags)
{
    OBJECT(of, provider, PROVIDER);
    return table->EnumKeys(of->own, scope, name, state, flags);
}

SECURITY_STATUS WINAPI NCryptFreeBuffer(PVOID buffer) { return table->FreeBuffer(buffer); }

SECURITY_STATUS WINAPI NCryptOpenKey(NCRYPT_PROV_HANDLE provider, NCRYPT_KEY_HANDLE *key, LPCWSTR name, DWORD legacy,
                                     DWORD flags)
{
    OBJECT(of, provider, PROVIDER);
    H own = 0;
    SECURITY_STATUS status = table->OpenKey(of->own, &own, name, legacy, flags);
    return give(status, KEY, of->own, own, key);
}

SECURITY_STATUS WINAPI NCryptCreatePersistedKey(NCRYPT_PROV_HANDLE provider, NCRYPT_KEY_HANDLE *key, LPCWSTR algorithm,
                                                LPCWSTR name, DWORD legacy, DWORD flags)
{
    OBJECT(of, provider, PROVIDER);
    H own = 0;
    SECURITY_STATUS status = table->CreatePersistedKey(of->own, &own, algorithm, name, legacy, flags);
    return give(status, KEY, of->own, own, key);
}

SECURITY_STATUS WINAPI NCryptGetProperty(NCRYPT_HANDLE handle, LPCWSTR property, PBYTE out, DWORD length, DWORD *count,
                                         DWORD flags)
{
    Object *key = object(handle, KEY);
    if (key) return table->GetKeyProperty(key->provider, key->own, property, out, length, count, flags);
    OBJECT(of, handle, PROVIDER);
    return table->GetProviderProperty(of->own, property, out, length, count, flags);
}

SECURITY_STATUS WINAPI NCryptSetProperty(NCRYPT_HANDLE handle, LPCWSTR property, PBYTE value, DWORD length, DWORD flags)
{
    Object *key = object(handle, KEY);
    if (key) return table->SetKeyProperty(key->provider, key->own, property, value, length, flags);
    OBJECT(of, handle, PROVIDER);
    return table->SetProviderProperty(of->own, property, value, length, flags);
}

SECURITY_STATUS WINAPI NCryptFinalizeKey(NCRYPT_KEY_HANDLE handle, DWORD flags)
{
    OBJECT(key, handle, KEY);
    return table->FinalizeKey(key->provider, key->own, flags);
}

SECURITY_STATUS WINAPI NCryptEncrypt(NCRYPT_KEY_HANDLE handle, PBYTE data, DWORD length, void *padding, PBYTE out,
                                     DWORD size, DWORD *count, DWORD flags)
{
    OBJECT(key, handle, KEY);
    return table->Encrypt(key->provider, key->own, data, length, padding, out, size, count, flags);
}

SECURITY_STATUS WINAPI NCryptDecrypt(NCRYPT_KEY_HANDLE handle, PBYTE data, DWORD length, void *padding, PBYTE out,
                                     DWORD size, DWORD *count, DWORD flags)
{
    OBJECT(key, handle, KEY);
    return table->Decrypt(key->provider, key->own, data, length, padding, out, size, count, flags);
}

SECURITY_STATUS WINAPI NCryptImportKey(NCRYPT_PROV_HANDLE provider, NCRYPT_KEY_HANDLE under, LPCWSTR kind,
                                       NCryptBufferDesc *parameters, NCRYPT_KEY_HANDLE *out, PBYTE data, DWORD length,
                                       DWORD flags)
{
    OBJECT(of, provider, PROVIDER);
    Object *key = object(under, KEY);
    H own = 0;
    SECURITY_STATUS status =
        table->ImportKey(of->own, key ? key->own : 0, kind, parameters, &own, data, length, flags);
    return give(status, KEY, of->own, own, out);
}

SECURITY_STATUS WINAPI NCryptExportKey(NCRYPT_KEY_HANDLE handle, NCRYPT_KEY_HANDLE under, LPCWSTR kind,
                                       NCryptBufferDesc *parameters, PBYTE out, DWORD size, DWORD *count, DWORD flags)
{
    OBJECT(key, handle, KEY);
    Object *other = object(under, KEY);
    return table->ExportKey(key->provider, key->own, other ? other->own : 0, kind, parameters, out, size, count, flags);
}

SECURITY_STATUS WINAPI NCryptSignHash(NCRYPT_KEY_HANDLE handle, void *padding, PBYTE hash, DWORD length, PBYTE signature,
                                      DWORD size, DWORD *count, DWORD flags)
{
    OBJECT(key, handle, KEY);
    return table->SignHash(key->provider, key->own, padding, hash, length, signature, size, count, flags);
}

SECURITY_STATUS WINAPI NCryptVerifySignature(NCRYPT_KEY_HANDLE handle, void *padding, PBYTE hash, DWORD length,
                                             PBYTE signature, DWORD size, DWORD flags)
{
    OBJECT(key, handle, KEY);
    return table->VerifySignature(key->provider, key->own, padding, hash, length, signature, size, flags);
}

SECURITY_STATUS WINAPI NCryptDeleteKey(NCRYPT_KEY_HANDLE handle, DWORD flags)
{
    OBJECT(key, handle, KEY);
    return gone(table->DeleteKey(key->provider, key->own, flags), key);
}

SECURITY_STATUS WINAPI NCryptSecretAgreement(NCRYPT_KEY_HANDLE own, NCRYPT_KEY_HANDLE peer, NCRYPT_SECRET_HANDLE *out,
                                             DWORD flags)
{
    OBJECT(key, own, KEY);
    OBJECT(other, peer, KEY);
    H secret = 0;
    SECURITY_STATUS status = table->SecretAgreement(key->provider, key->own, other->own, &secret, flags);
    return give(status, SECRET, key->provider, secret, out);
}

SECURITY_STATUS WINAPI NCryptDeriveKey(NCRYPT_SECRET_HANDLE handle, LPCWSTR function, NCryptBufferDesc *parameters,
                                       PBYTE out, DWORD size, DWORD *count, DWORD flags)
{
    OBJECT(secret, handle, SECRET);
    return table->DeriveKey(secret->provider, secret->own, function, parameters, out, size, count, flags);
}

SECURITY_STATUS WINAPI NCryptFreeObject(NCRYPT_HANDLE handle)
{
    Object *found = (Object *)handle;
    switch (found ? found->kind : FREED) {
    case PROVIDER: return gone(table->FreeProvider(found->own), found);
    case KEY: return gone(table->FreeKey(found->provider, found->own), found);
    case SECRET: return gone(table->FreeSecret(found->provider, found->own), found);
    default: return NTE_INVALID_HANDLE;
    }
}
