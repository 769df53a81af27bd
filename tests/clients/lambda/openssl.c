/* A function on OpenSSL: it reads its key file once, and answers each byte of its input with that byte's signature. */

#include <openssl/pem.h>

#include "../p11.h"

int main(void)
{
    EVP_PKEY *key = PEM_read_bio_PrivateKey(BIO_new_file("/var/task/signer.key", "r"), NULL, NULL, NULL);
    CHECK(key != NULL);
    for (unsigned char event, signature[256]; read(STDIN_FILENO, &event, 1) == 1;) {
        EVP_MD_CTX *context = EVP_MD_CTX_new();
        size_t length = sizeof signature;
        CHECK(EVP_DigestSignInit(context, NULL, EVP_sha256(), NULL, key) == 1);
        CHECK(EVP_DigestSign(context, signature, &length, &event, 1) == 1);
        EVP_MD_CTX_free(context);
        CHECK(write(STDOUT_FILENO, signature, length) > 0);
    }
}
