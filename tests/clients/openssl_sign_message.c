/* Signs and verifies "a message" in parts, which no command of OpenSSL does. Arguments: ALGORITHM KEY OUTPUT. */
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>

int main(int argc, char **argv)
{
    const unsigned char message[] = "a message";
    unsigned char signature[4627];
    size_t length = sizeof signature;
    if (argc != 4)
        return 2;
    EVP_PKEY *key = PEM_read_bio_PrivateKey(BIO_new_file(argv[2], "r"), NULL, NULL, NULL);
    EVP_SIGNATURE *algorithm = EVP_SIGNATURE_fetch(NULL, argv[1], "provider=cloudhsm");
    EVP_PKEY_CTX *context = EVP_PKEY_CTX_new_from_pkey(NULL, key, NULL);
    int ok = EVP_PKEY_sign_message_init(context, algorithm, NULL) == 1
        && EVP_PKEY_sign_message_update(context, message, 4) == 1
        && EVP_PKEY_sign_message_update(context, message + 4, 5) == 1
        && EVP_PKEY_sign_message_final(context, signature, &length) == 1;
    for (size_t verified = 8; verified <= 9; verified++)
        ok = ok && EVP_PKEY_verify_message_init(context, algorithm, NULL) == 1
            && EVP_PKEY_CTX_set_signature(context, signature, length) == 1
            && EVP_PKEY_verify_message_update(context, message, verified) == 1
            && EVP_PKEY_verify_message_final(context) == (verified == 9);
    ERR_print_errors_fp(stderr);
    FILE *output = fopen(argv[3], "wb");
    return !(ok && output && fwrite(signature, length, 1, output) == 1 && fclose(output) == 0);
}
