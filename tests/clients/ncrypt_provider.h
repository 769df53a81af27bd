/* A key storage provider's interface to ncrypt.dll: the table of Microsoft's ncrypt_provider.h, which mingw
 * does not have. */
#ifndef NCRYPT_PROVIDER_H
#define NCRYPT_PROVIDER_H

#ifdef _WIN32
#include <windows.h>
#include <bcrypt.h>
#endif
#include <ncrypt.h>

typedef NCRYPT_HANDLE H;

typedef struct {
    USHORT MajorVersion, MinorVersion;
    SECURITY_STATUS (WINAPI *OpenProvider)(H *, LPCWSTR, DWORD);
    SECURITY_STATUS (WINAPI *OpenKey)(H, H *, LPCWSTR, DWORD, DWORD);
    SECURITY_STATUS (WINAPI *CreatePersistedKey)(H, H *, LPCWSTR, LPCWSTR, DWORD, DWORD);
    SECURITY_STATUS (WINAPI *GetProviderProperty)(H, LPCWSTR, BYTE *, DWORD, DWORD *, DWORD);
    SECURITY_STATUS (WINAPI *GetKeyProperty)(H, H, LPCWSTR, BYTE *, DWORD, DWORD *, DWORD);
    SECURITY_STATUS (WINAPI *SetProviderProperty)(H, LPCWSTR, BYTE *, DWORD, DWORD);
    SECURITY_STATUS (WINAPI *SetKeyProperty)(H, H, LPCWSTR, BYTE *, DWORD, DWORD);
    SECURITY_STATUS (WINAPI *FinalizeKey)(H, H, DWORD);
    SECURITY_STATUS (WINAPI *DeleteKey)(H, H, DWORD);
    SECURITY_STATUS (WINAPI *FreeProvider)(H);
    SECURITY_STATUS (WINAPI *FreeKey)(H, H);
    SECURITY_STATUS (WINAPI *FreeBuffer)(void *);
    SECURITY_STATUS (WINAPI *Encrypt)(H, H, BYTE *, DWORD, void *, BYTE *, DWORD, DWORD *, DWORD);
    SECURITY_STATUS (WINAPI *Decrypt)(H, H, BYTE *, DWORD, void *, BYTE *, DWORD, DWORD *, DWORD);
    SECURITY_STATUS (WINAPI *IsAlgSupported)(H, LPCWSTR, DWORD);
    SECURITY_STATUS (WINAPI *EnumAlgorithms)(H, DWORD, DWORD *, NCryptAlgorithmName **, DWORD);
    SECURITY_STATUS (WINAPI *EnumKeys)(H, LPCWSTR, NCryptKeyName **, void **, DWORD);
    SECURITY_STATUS (WINAPI *ImportKey)(H, H, LPCWSTR, void *, H *, BYTE *, DWORD, DWORD);
    SECURITY_STATUS (WINAPI *ExportKey)(H, H, H, LPCWSTR, void *, BYTE *, DWORD, DWORD *, DWORD);
    SECURITY_STATUS (WINAPI *SignHash)(H, H, void *, BYTE *, DWORD, BYTE *, DWORD, DWORD *, DWORD);
    SECURITY_STATUS (WINAPI *VerifySignature)(H, H, void *, BYTE *, DWORD, BYTE *, DWORD, DWORD);
    SECURITY_STATUS (WINAPI *PromptUser)(H, H, LPCWSTR, DWORD);
    SECURITY_STATUS (WINAPI *NotifyChangeKey)(H, void **, DWORD);
    SECURITY_STATUS (WINAPI *SecretAgreement)(H, H, H, H *, DWORD);
    SECURITY_STATUS (WINAPI *DeriveKey)(H, H, LPCWSTR, void *, BYTE *, DWORD, DWORD *, DWORD);
    SECURITY_STATUS (WINAPI *FreeSecret)(H, H);
} NCRYPT_KEY_STORAGE_FUNCTION_TABLE;

typedef SECURITY_STATUS (WINAPI *GetKeyStorageInterfaceFn)(
    LPCWSTR, NCRYPT_KEY_STORAGE_FUNCTION_TABLE **, DWORD);

#endif
