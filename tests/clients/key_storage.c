/* A program that uses the key storage provider through its table, as ncrypt.dll does.
 *
 *   key_storage LIBRARY walk FOLDER   every function, good and bad; signatures go to FOLDER, for others
 *   key_storage LIBRARY load          for each number that it reads: that many signatures by each of 4 threads
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ncrypt_provider.h"

#ifdef _WIN32
typedef HANDLE Thread;
#define THREAD(name) static DWORD WINAPI name(void *argument)
#define START(thread, function, argument) (thread = CreateThread(NULL, 0, function, argument, 0, NULL))
#define JOIN(thread) WaitForSingleObject(thread, INFINITE)
static void *load_library(const char *path) { return (void *)LoadLibraryA(path); }
static GetKeyStorageInterfaceFn entry(void *library)
{
    return (GetKeyStorageInterfaceFn)(void *)GetProcAddress(library, "GetKeyStorageInterface");
}
#else
#include <dlfcn.h>
#include <pthread.h>
typedef pthread_t Thread;
#define THREAD(name) static void *name(void *argument)
#define START(thread, function, argument) pthread_create(&thread, NULL, function, argument)
#define JOIN(thread) pthread_join(thread, NULL)
static void *load_library(const char *path) { return dlopen(path, RTLD_NOW); }
static GetKeyStorageInterfaceFn entry(void *library)
{
    GetKeyStorageInterfaceFn found;
    void *symbol = dlsym(library, "GetKeyStorageInterface");
    memcpy(&found, &symbol, sizeof found);
    return found;
}
#endif

/* UTF-16 on every system. */
#define T(text) ((LPCWSTR)u##text)
#define PROVIDER T("CloudHSM Key Storage Provider")

static NCRYPT_KEY_STORAGE_FUNCTION_TABLE *table;
static H provider;

static void check(int good, const char *what, int line)
{
    if (!good) {
        printf("line %d: %s\n", line, what);
        exit(1);
    }
}
#define CHECK(condition) check(condition, #condition, __LINE__)

static void expect(SECURITY_STATUS got, SECURITY_STATUS wanted, const char *what, int line)
{
    if (got != wanted) {
        printf("line %d: %s: 0x%08x instead of 0x%08x\n", line, what, (unsigned)got, (unsigned)wanted);
        exit(1);
    }
}
#define EXPECT(wanted, call) expect(call, wanted, #call, __LINE__)
#define OK(call) EXPECT(0, call)

static size_t length16(LPCWSTR text)
{
    size_t units = 0;
    while (text[units]) units++;
    return units;
}

static int same16(LPCWSTR one, LPCWSTR other)
{
    size_t units = length16(one);
    return units == length16(other) && memcmp(one, other, units * 2) == 0;
}

static void save(const char *folder, const char *name, const char *end, const void *data, size_t length)
{
    char path[1024];
    snprintf(path, sizeof path, "%s/%s%s", folder, name, end);
    FILE *file = fopen(path, "wb");
    CHECK(file && fwrite(data, 1, length, file) == length && fclose(file) == 0);
}

/* An INTEGER of DER out of big-endian bytes. */
static size_t der_integer(BYTE *out, const BYTE *number, size_t length)
{
    while (length > 1 && *number == 0) number++, length--;
    size_t zero = *number >> 7;
    out[0] = 2;
    out[1] = (BYTE)(length + zero);
    out[2] = 0;
    memcpy(out + 2 + zero, number, length);
    return 2 + zero + length;
}

/* ECDSA-Sig-Value, which openssl takes, out of r and s. */
static size_t der_signature(BYTE *out, const BYTE *signature, size_t length)
{
    BYTE body[160];
    size_t size = der_integer(body, signature, length / 2);
    size += der_integer(body + size, signature + length / 2, length / 2);
    size_t head = 0;
    out[head++] = 0x30;
    if (size > 127) out[head++] = 0x81;
    out[head++] = (BYTE)size;
    memcpy(out + head, body, size);
    return head + size;
}

#ifdef _WIN32
/* The signature is good for BCrypt too, with the public key as it is exported. */
static void verify_by_bcrypt(LPCWSTR algorithm, LPCWSTR kind, BYTE *blob, DWORD blob_length, void *padding,
                             BYTE *hash, DWORD hash_length, BYTE *signature, DWORD length, DWORD flags)
{
    BCRYPT_ALG_HANDLE handle;
    BCRYPT_KEY_HANDLE key;
    /* Wine 8 has no P-521. */
    if (BCryptOpenAlgorithmProvider(&handle, algorithm, NULL, 0) == (NTSTATUS)0xC0000002) return;
    OK(BCryptImportKeyPair(handle, NULL, kind, &key, blob, blob_length, 0));
    OK(BCryptVerifySignature(key, padding, hash, hash_length, signature, length, flags));
    signature[length - 1] ^= 1;
    CHECK(BCryptVerifySignature(key, padding, hash, hash_length, signature, length, flags) != 0);
    signature[length - 1] ^= 1;
    BCryptDestroyKey(key);
    BCryptCloseAlgorithmProvider(handle, 0);
}
#endif

static DWORD number_of(H key, LPCWSTR property)
{
    DWORD value = 0, count = 0;
    OK(table->GetKeyProperty(provider, key, property, (BYTE *)&value, sizeof value, &count, 0));
    CHECK(count == sizeof value);
    return value;
}

static void set_number(H key, LPCWSTR property, DWORD value, SECURITY_STATUS wanted)
{
    EXPECT(wanted, table->SetKeyProperty(provider, key, property, (BYTE *)&value, sizeof value, 0));
}

/* A signature over a hash: made, checked here and by BCrypt, refused where altered, saved for openssl. */
static void sign(H key, LPCWSTR algorithm, const char *folder, const char *name, void *padding, DWORD flags,
                 DWORD hash_length)
{
    BYTE hash[64], signature[512], blob[1024], der[200];
    DWORD length = 0, count = 0, blob_length = 0;
    for (DWORD i = 0; i < hash_length; i++) hash[i] = (BYTE)(i * 7 + hash_length);
    OK(table->SignHash(provider, key, padding, hash, hash_length, NULL, 0, &length, flags));
    EXPECT(NTE_BUFFER_TOO_SMALL,
           table->SignHash(provider, key, padding, hash, hash_length, signature, length - 1, &count, flags));
    CHECK(count == length);
    OK(table->SignHash(provider, key, padding, hash, hash_length, signature, sizeof signature, &count, flags));
    CHECK(count == length);
    OK(table->VerifySignature(provider, key, padding, hash, hash_length, signature, length, flags));
    hash[0] ^= 1;
    EXPECT(NTE_BAD_SIGNATURE,
           table->VerifySignature(provider, key, padding, hash, hash_length, signature, length, flags));
    hash[0] ^= 1;
    EXPECT(NTE_BAD_SIGNATURE,
           table->VerifySignature(provider, key, padding, hash, hash_length, signature, length - 1, flags));
    int rsa = same16(algorithm, T("RSA"));
    LPCWSTR kind = rsa ? T("RSAPUBLICBLOB") : T("ECCPUBLICBLOB");
    OK(table->ExportKey(provider, key, 0, kind, NULL, blob, sizeof blob, &blob_length, 0));
#ifdef _WIN32
    verify_by_bcrypt(algorithm, kind, blob, blob_length, padding, hash, hash_length, signature, length, flags);
#endif
    save(folder, name, ".hash", hash, hash_length);
    if (rsa) save(folder, name, ".signature", signature, length);
    else save(folder, name, ".signature", der, der_signature(der, signature, length));
}

static void interface_and_provider(GetKeyStorageInterfaceFn get)
{
    EXPECT(NTE_INVALID_PARAMETER, get(T("Other Provider"), &table, 0));
    EXPECT(NTE_INVALID_PARAMETER, get(NULL, &table, 0));
    EXPECT(NTE_INVALID_PARAMETER, get(PROVIDER, NULL, 0));
    OK(get(T("Cavium Key Storage Provider"), &table, 0));
    OK(get(PROVIDER, &table, 0));
    CHECK(table->MajorVersion == 1 && table->MinorVersion == 0);
    void **functions = (void **)&table->OpenProvider;
    for (int i = 0; i < 26; i++) CHECK(functions[i] != NULL);

    EXPECT(NTE_INVALID_PARAMETER, table->OpenProvider(&provider, T("Other Provider"), 0));
    EXPECT(NTE_INVALID_PARAMETER, table->OpenProvider(NULL, PROVIDER, 0));
    EXPECT(NTE_BAD_FLAGS, table->OpenProvider(&provider, PROVIDER, 1));
    OK(table->OpenProvider(&provider, PROVIDER, 0));

    BYTE value[256];
    DWORD count = 0, number = 0;
    OK(table->GetProviderProperty(provider, T("Name"), NULL, 0, &count, 0));
    CHECK(count == 2 * length16(PROVIDER) + 2);
    EXPECT(NTE_BUFFER_TOO_SMALL, table->GetProviderProperty(provider, T("Name"), value, 4, &count, 0));
    OK(table->GetProviderProperty(provider, T("Name"), value, sizeof value, &count, 0));
    CHECK(same16((LPCWSTR)value, PROVIDER));
    LPCWSTR numbers[] = {T("Impl Type"), T("Max Name Length"), T("Version"), T("Security Descr Support")};
    for (int i = 0; i < 4; i++) {
        OK(table->GetProviderProperty(provider, numbers[i], (BYTE *)&number, 4, &count, 0));
        CHECK(count == 4);
    }
    OK(table->SetProviderProperty(provider, T("Use Context"), (BYTE *)u"a test", 14, 0));
    OK(table->GetProviderProperty(provider, T("Use Context"), value, sizeof value, &count, 0));
    CHECK(count == 14 && same16((LPCWSTR)value, T("a test")));
    EXPECT(NTE_NOT_SUPPORTED, table->GetProviderProperty(provider, T("Colour"), value, 4, &count, 0));
    EXPECT(NTE_NOT_SUPPORTED, table->SetProviderProperty(provider, T("Name"), value, 4, 0));
    EXPECT(NTE_INVALID_PARAMETER, table->GetProviderProperty(provider, NULL, value, 4, &count, 0));
    EXPECT(NTE_INVALID_HANDLE, table->GetProviderProperty(provider + 2, T("Name"), value, 4, &count, 0));
}

static void algorithms(void)
{
    NCryptAlgorithmName *list = NULL;
    DWORD count = 0;
    OK(table->EnumAlgorithms(provider, 0, &count, &list, 0));
    CHECK(count == 7 && same16(list[0].pszName, T("RSA")) && same16(list[3].pszName, T("ECDSA_P521")));
    for (DWORD i = 0; i < count; i++) OK(table->IsAlgSupported(provider, list[i].pszName, 0));
    OK(table->FreeBuffer(list));
    EXPECT(NTE_INVALID_PARAMETER, table->FreeBuffer(list));
    EXPECT(NTE_INVALID_PARAMETER, table->FreeBuffer(&count));
    OK(table->EnumAlgorithms(provider, NCRYPT_SIGNATURE_OPERATION, &count, &list, 0));
    CHECK(count == 4);
    OK(table->FreeBuffer(list));
    OK(table->EnumAlgorithms(provider, NCRYPT_ASYMMETRIC_ENCRYPTION_OPERATION, &count, &list, 0));
    CHECK(count == 1);
    OK(table->FreeBuffer(list));
    OK(table->EnumAlgorithms(provider, NCRYPT_SECRET_AGREEMENT_OPERATION, &count, &list, 0));
    CHECK(count == 3 && same16(list[0].pszName, T("ECDH_P256")));
    OK(table->FreeBuffer(list));
    EXPECT(NTE_NOT_SUPPORTED, table->EnumAlgorithms(provider, NCRYPT_CIPHER_OPERATION, &count, &list, 0));
    EXPECT(NTE_INVALID_PARAMETER, table->EnumAlgorithms(provider, 0, NULL, &list, 0));
    EXPECT(NTE_NOT_SUPPORTED, table->IsAlgSupported(provider, T("DSA"), 0));
    EXPECT(NTE_INVALID_PARAMETER, table->IsAlgSupported(provider, NULL, 0));
}

/* From a name to a key that signs. */
static H make(LPCWSTR algorithm, LPCWSTR name, DWORD bits, DWORD flags)
{
    H key = 0;
    BYTE buffer[64];
    DWORD count = 0;
    OK(table->CreatePersistedKey(provider, &key, algorithm, name, 0, flags));
    EXPECT(NTE_BAD_KEY_STATE,
           table->ExportKey(provider, key, 0, T("RSAPUBLICBLOB"), NULL, buffer, 64, &count, 0));
    EXPECT(NTE_BAD_KEY_STATE, table->SignHash(provider, key, NULL, buffer, 32, buffer, 64, &count, 0));
    set_number(key, T("Length"), bits - 1, NTE_BAD_DATA);
    set_number(key, T("Length"), bits, 0);
    set_number(key, T("Key Usage"), 4, NTE_BAD_DATA);
    set_number(key, T("Export Policy"), 2, NTE_BAD_DATA);
    EXPECT(NTE_BAD_DATA, table->SetKeyProperty(provider, key, T("Length"), buffer, 3, 0));
    EXPECT(NTE_NOT_SUPPORTED, table->SetKeyProperty(provider, key, T("Colour"), buffer, 4, 0));
    EXPECT(NTE_BAD_FLAGS, table->FinalizeKey(provider, key, 1));
    OK(table->FinalizeKey(provider, key, NCRYPT_SILENT_FLAG));
    EXPECT(NTE_BAD_KEY_STATE, table->FinalizeKey(provider, key, 0));
    set_number(key, T("Length"), bits, NTE_BAD_KEY_STATE);
    CHECK(number_of(key, T("Length")) == bits);
    return key;
}

static void rsa(const char *folder)
{
    H key = make(T("RSA"), T("ksp-rsa"), 2048, NCRYPT_MACHINE_KEY_FLAG), other = 0;
    CHECK(number_of(key, T("Key Usage")) == 3 && number_of(key, T("Export Policy")) == 0);
    CHECK(number_of(key, T("Block Length")) == 256);
    BCRYPT_PKCS1_PADDING_INFO pkcs1 = {T("SHA256")}, unknown = {T("MD5")}, bare = {NULL};
    BCRYPT_PSS_PADDING_INFO pss = {T("SHA384"), 48};
    sign(key, T("RSA"), folder, "ksp-rsa.pkcs1", &pkcs1, BCRYPT_PAD_PKCS1, 32);
    sign(key, T("RSA"), folder, "ksp-rsa.pss", &pss, BCRYPT_PAD_PSS, 48);
    BYTE data[300] = {1}, buffer[512], plain[512];
    DWORD count = 0, encrypted = 0;
    OK(table->SignHash(provider, key, &bare, data, 36, buffer, 512, &count, BCRYPT_PAD_PKCS1));
    EXPECT(NTE_NOT_SUPPORTED,
           table->SignHash(provider, key, &unknown, data, 16, buffer, 512, &count, BCRYPT_PAD_PKCS1));
    EXPECT(NTE_INVALID_PARAMETER,
           table->SignHash(provider, key, &pkcs1, data, 20, buffer, 512, &count, BCRYPT_PAD_PKCS1));
    EXPECT(NTE_INVALID_PARAMETER, table->SignHash(provider, key, NULL, data, 32, buffer, 512, &count, 0));
    EXPECT(NTE_INVALID_PARAMETER,
           table->SignHash(provider, key, NULL, data, 32, buffer, 512, &count, BCRYPT_PAD_PSS));
    EXPECT(NTE_BAD_FLAGS, table->SignHash(provider, key, &pkcs1, data, 32, buffer, 512, &count, 0x1000));
    EXPECT(NTE_INVALID_PARAMETER,
           table->SignHash(provider, key, &pkcs1, NULL, 32, buffer, 512, &count, BCRYPT_PAD_PKCS1));
    EXPECT(NTE_INVALID_PARAMETER,
           table->SignHash(provider, key, &pkcs1, data, 32, buffer, 512, NULL, BCRYPT_PAD_PKCS1));

    BCRYPT_OAEP_PADDING_INFO oaep = {T("SHA256"), data, 5};
    OK(table->Encrypt(provider, key, data, 100, &oaep, buffer, 512, &encrypted, BCRYPT_PAD_OAEP));
    OK(table->Decrypt(provider, key, buffer, encrypted, &oaep, plain, 512, &count, BCRYPT_PAD_OAEP));
    CHECK(encrypted == 256 && count == 100 && memcmp(plain, data, 100) == 0);

    EXPECT(NTE_EXISTS, table->CreatePersistedKey(provider, &other, T("RSA"), T("ksp-rsa"), 0, 0));
    EXPECT(NTE_NOT_SUPPORTED, table->CreatePersistedKey(provider, &other, T("DSA"), T("x"), 0, 0));
    EXPECT(NTE_BAD_FLAGS, table->CreatePersistedKey(provider, &other, T("RSA"), T("x"), 0, 1));
    EXPECT(NTE_INVALID_PARAMETER, table->CreatePersistedKey(provider, &other, T("RSA"), T(""), 0, 0));
    EXPECT(NTE_INVALID_PARAMETER, table->CreatePersistedKey(provider, NULL, T("RSA"), T("x"), 0, 0));
    EXPECT(NTE_INVALID_HANDLE, table->CreatePersistedKey(key, &other, T("RSA"), T("x"), 0, 0));
    EXPECT(NTE_NOT_SUPPORTED,
           table->ExportKey(provider, key, 0, T("RSAPRIVATEBLOB"), NULL, buffer, 512, &count, 0));
    EXPECT(NTE_NOT_SUPPORTED,
           table->ExportKey(provider, key, 0, T("ECCPUBLICBLOB"), NULL, buffer, 512, &count, 0));
    EXPECT(NTE_NOT_SUPPORTED, table->ImportKey(provider, 0, T("RSAPUBLICBLOB"), NULL, &other, data, 4, 0));
    EXPECT(NTE_NOT_SUPPORTED, table->ImportKey(provider, 0, T("RSAPRIVATEBLOB"), NULL, &other, data, 4, 0));
    EXPECT(NTE_INVALID_PARAMETER, table->SecretAgreement(provider, key, key, &other, 0));
    BYTE descriptor[128];
    OK(table->GetKeyProperty(provider, key, T("Security Descr"), descriptor, 128, &count, 4));
#ifdef _WIN32
    CHECK(IsValidSecurityDescriptor(descriptor) && GetSecurityDescriptorLength(descriptor) == count);
#endif
    OK(table->FreeKey(provider, key));
    EXPECT(NTE_INVALID_HANDLE, table->FreeKey(provider, key));
}

static void elliptic_curves(const char *folder)
{
    struct { LPCWSTR algorithm, name; const char *file; DWORD bits, hash; } all[] = {
        {T("ECDSA_P256"), T("ksp-p256"), "ksp-p256", 256, 32},
        {T("ECDSA_P384"), T("ksp-p384"), "ksp-p384", 384, 48},
        {T("ECDSA_P521"), T("ksp-p521"), "ksp-p521", 521, 64},
    };
    for (int i = 0; i < 3; i++) {
        H key = make(all[i].algorithm, all[i].name, all[i].bits, 0);
        BYTE text[128], buffer[256];
        DWORD count = 0;
        OK(table->GetKeyProperty(provider, key, T("Algorithm Name"), text, 128, &count, 0));
        CHECK(same16((LPCWSTR)text, all[i].algorithm));
        OK(table->GetKeyProperty(provider, key, T("Unique Name"), text, 128, &count, 0));
        CHECK(same16((LPCWSTR)text, all[i].name));
        sign(key, all[i].algorithm, folder, all[i].file, NULL, 0, all[i].hash);
        BCRYPT_PKCS1_PADDING_INFO padding = {T("SHA256")};
        EXPECT(NTE_INVALID_PARAMETER,
               table->SignHash(provider, key, &padding, buffer, 32, buffer, 256, &count, BCRYPT_PAD_PKCS1));
        EXPECT(NTE_NOT_SUPPORTED, table->Encrypt(provider, key, text, 8, NULL, buffer, 256, &count, 0));
        OK(table->FreeKey(provider, key));
    }
}

/* Agrees on a secret with the point in FOLDER/peer.xy. openssl checks the result. */
static void agreement(const char *folder)
{
    BYTE blob[72] = "ECK1\x20", own[72], secret[32], turned[32], hashed[32];
    char path[1024];
    H key = 0, peer = 0, agreed = 0;
    DWORD count = 0;
    snprintf(path, sizeof path, "%s/peer.xy", folder);
    FILE *file = fopen(path, "rb");
    CHECK(file && fread(blob + 8, 1, 64, file) == 64 && fclose(file) == 0);
    OK(table->CreatePersistedKey(provider, &key, T("ECDH_P256"), T("ksp-ecdh"), 0, 0));
    OK(table->FinalizeKey(provider, key, 0));
    CHECK(number_of(key, T("Key Usage")) == 4);
    EXPECT(NTE_PERM, table->SignHash(provider, key, NULL, secret, 32, own, 72, &count, 0));
    OK(table->FreeKey(provider, key));
    OK(table->OpenKey(provider, &key, T("ksp-ecdh"), 0, 0));
    OK(table->ExportKey(provider, key, 0, T("ECCPUBLICBLOB"), NULL, own, 72, &count, 0));
    CHECK(count == 72 && memcmp(own, blob, 8) == 0);

    EXPECT(NTE_BAD_DATA, table->ImportKey(provider, 0, T("ECCPUBLICBLOB"), NULL, &peer, blob, 71, 0));
    OK(table->ImportKey(provider, 0, T("ECCPUBLICBLOB"), NULL, &peer, blob, 72, 0));
    EXPECT(NTE_NO_KEY, table->SecretAgreement(provider, peer, key, &agreed, 0));
    EXPECT(NTE_INVALID_PARAMETER, table->SecretAgreement(provider, key, peer, NULL, 0));
    OK(table->SecretAgreement(provider, key, peer, &agreed, 0));
    OK(table->DeriveKey(provider, agreed, T("TRUNCATE"), NULL, NULL, 0, &count, 0));
    CHECK(count == 32);
    OK(table->DeriveKey(provider, agreed, T("TRUNCATE"), NULL, secret, 32, &count, 0));
    for (int i = 0; i < 32; i++) turned[i] = secret[31 - i];
    save(folder, "ksp-ecdh", ".secret", turned, 32);
    BCryptBuffer buffer = {14, KDF_HASH_ALGORITHM, (void *)u"SHA256"};
    BCryptBufferDesc parameters = {0, 1, &buffer};
    OK(table->DeriveKey(provider, agreed, T("HASH"), &parameters, hashed, 32, &count, 0));
    save(folder, "ksp-ecdh", ".sha256", hashed, 32);
    EXPECT(NTE_NOT_SUPPORTED, table->DeriveKey(provider, agreed, T("TLS_PRF"), NULL, secret, 32, &count, 0));
    EXPECT(NTE_INVALID_HANDLE, table->DeriveKey(provider, key, T("HASH"), NULL, secret, 32, &count, 0));
    OK(table->FreeSecret(provider, agreed));
    EXPECT(NTE_INVALID_HANDLE, table->FreeSecret(provider, agreed));
    OK(table->FreeKey(provider, peer));
    OK(table->FreeKey(provider, key));
}

/* Names: all that were made are found, opened again, deleted, and not found any more. */
static void names(const char *folder)
{
    LPCWSTR own[] = {T("ksp-rsa"), T("ksp-p256"), T("ksp-p384"), T("ksp-p521")};
    int found[4] = {0};
    void *state = NULL;
    NCryptKeyName *name = NULL;
    SECURITY_STATUS status;
    EXPECT(NTE_INVALID_PARAMETER, table->EnumKeys(provider, T("scope"), &name, &state, 0));
    while ((status = table->EnumKeys(provider, NULL, &name, &state, 0)) == 0) {
        for (int i = 0; i < 4; i++) found[i] += same16(name->pszName, own[i]);
        OK(table->IsAlgSupported(provider, name->pszAlgid, 0));
        OK(table->FreeBuffer(name));
    }
    EXPECT(NTE_NO_MORE_ITEMS, status);
    OK(table->FreeBuffer(state));
    for (int i = 0; i < 4; i++) CHECK(found[i] == 1);

    H key = 0, old = 0;
    OK(table->OpenKey(provider, &key, T("ksp-p256"), 0, NCRYPT_MACHINE_KEY_FLAG | NCRYPT_SILENT_FLAG));
    sign(key, T("ECDSA_P256"), folder, "ksp-p256.again", NULL, 0, 32);
    OK(table->FreeKey(provider, key));
    EXPECT(NTE_BAD_KEYSET, table->OpenKey(provider, &key, T("nobody's"), 0, 0));
    /* The test has made two keys of this name, by other means. */
    EXPECT(NTE_BAD_KEYSET, table->OpenKey(provider, &key, T("twice"), 0, 0));
    EXPECT(NTE_INVALID_PARAMETER, table->OpenKey(provider, &key, NULL, 0, 0));
    EXPECT(NTE_BAD_FLAGS, table->OpenKey(provider, &key, T("ksp-p256"), 0, 1));
    EXPECT(NTE_INVALID_HANDLE, table->OpenKey(0, &key, T("ksp-p256"), 0, 0));

    /* A new key takes an old one's name; the old one is gone. */
    old = make(T("ECDSA_P384"), T("ksp-replaced"), 384, 0);
    key = make(T("ECDSA_P256"), T("ksp-replaced"), 256, NCRYPT_OVERWRITE_KEY_FLAG);
    BYTE buffer[256] = {0};
    DWORD count = 0;
    EXPECT(NTE_BAD_KEYSET, table->SignHash(provider, old, NULL, buffer, 32, buffer, 256, &count, 0));
    OK(table->FreeKey(provider, old));
    OK(table->DeleteKey(provider, key, 0));
    EXPECT(NTE_INVALID_HANDLE, table->DeleteKey(provider, key, 0));
    EXPECT(NTE_BAD_KEYSET, table->OpenKey(provider, &key, T("ksp-replaced"), 0, 0));

    /* Without a name a key lives as long as its handle. */
    key = make(T("ECDSA_P256"), NULL, 256, 0);
    OK(table->SignHash(provider, key, NULL, buffer, 32, buffer, 256, &count, 0));
    EXPECT(NTE_NOT_SUPPORTED, table->GetKeyProperty(provider, key, T("Name"), buffer, 256, &count, 0));
    OK(table->FreeKey(provider, key));
}

static H shared;
static int failures[4];
static long rounds;

THREAD(signer)
{
    int *failed = argument;
    BYTE hash[32] = {7}, signature[64];
    DWORD count = 0;
    for (long i = 0; i < rounds; i++) {
        memcpy(hash, &i, sizeof i);
        *failed += table->SignHash(provider, shared, NULL, hash, 32, signature, 64, &count, 0) != 0
                   || table->VerifySignature(provider, shared, NULL, hash, 32, signature, 64, 0) != 0;
    }
    return 0;
}

/* One key handle for all threads. Gives how many rounds failed. */
static int from_all_threads(void)
{
    Thread threads[4];
    int failed = 0;
    for (int i = 0; i < 4; i++) START(threads[i], signer, &failures[i]);
    for (int i = 0; i < 4; i++) {
        JOIN(threads[i]);
        failed += failures[i];
    }
    return failed;
}

int main(int argc, char **argv)
{
    CHECK(argc >= 3);
    void *library = load_library(argv[1]);
    CHECK(library != NULL);
    GetKeyStorageInterfaceFn get = entry(library);
    CHECK(get != NULL);
    setvbuf(stdout, NULL, _IONBF, 0);
    if (strcmp(argv[2], "walk") == 0) {
        CHECK(argc == 4);
        interface_and_provider(get);
        algorithms();
        rsa(argv[3]);
        elliptic_curves(argv[3]);
        agreement(argv[3]);
        names(argv[3]);
    } else {
        OK(get(PROVIDER, &table, 0));
        OK(table->OpenProvider(&provider, PROVIDER, 0));
        OK(table->OpenKey(provider, &shared, T("ksp-p256"), 0, 0));
        char line[32];
        while (fgets(line, sizeof line, stdin)) {
            rounds = atol(line);
            printf("begin\n");
            int failed = from_all_threads();
            printf("%d failed\n", failed);
        }
        OK(table->FreeKey(provider, shared));
    }
    OK(table->FreeProvider(provider));
    EXPECT(NTE_INVALID_HANDLE, table->FreeProvider(provider));
    printf("all of it\n");
    return 0;
}
