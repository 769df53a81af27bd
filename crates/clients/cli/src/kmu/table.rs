//! The commands of `key_mgmt_util`. Their usages are their grammar.

use super::{KeyMgmtUtil, Options, exit, generate, help, keys, sign, transfer, users, wrap};
use crate::error::Result;
use crate::legacy::table::{Command, commands};

/// The head of the tool's help.
pub(crate) const HEAD: &str = "\
key_mgmt_util
key_mgmt_util singlecmd [loginHSM -u <user-type> -s <user-name> -p <password>] COMMAND …

Creates, finds, wraps and uses keys, interactively or as a single command. It uses the usual client
configuration.
";

const NEW_KEY: &str = "\
    -l        label
    -id       identifier
    -nex      the key never leaves the HSM, not even wrapped
    -sess     the key is deleted when the program exits
    -u        ids of other users who may use the key, such as 4,5
    -m_value  how many of its users must approve each use: 0 to 8
    -min_srv  fail if the cluster has fewer servers; every server gets the key
    -timeout  no effect: the key is stored when the command returns";

const MECHANISM: &str = "\
    -m        4 AES key wrap with PKCS#5 padding, 5 AES key wrap without padding, 6 AES key wrap with
              zero padding, 7 RSA AES, 8 RSA OAEP, 11 AES-GCM with the IV in front, 12 RSA PKCS #1 v1.5
    -t        hash function of 7 and 8: 2 SHA-1, 3 SHA-256, 4 SHA-384, 5 SHA-512, 6 SHA-224 (default: 3)
    -noheader the file has no header with the key's class and type";

const SIGNING: &str = "\
    -m        RSA PKCS #1 v1.5: 0 SHA-1, 1 SHA-256, 2 SHA-384, 3 SHA-512, 4 SHA-224
              RSA PSS:          5 SHA-1, 6 SHA-256, 7 SHA-384, 8 SHA-512, 9 SHA-224
              ECDSA:            15 SHA-1, 16 SHA-224, 17 SHA-256, 18 SHA-384, 19 SHA-512
    An ECDSA signature is r and s, concatenated.";

const HOST: &str = "\
    -w        a key with the wrap (export) or unwrap (import) attribute, as in AWS's tool. It is only
              checked: the transfer uses a temporary key.";

type Handler = fn(&mut KeyMgmtUtil, &Options<'_>) -> Result<()>;

/// In the order of their names.
pub(crate) static COMMANDS: &[Command<Handler>] = commands! {
    "aesWrapUnwrap" "-m <mode> -f <file> -w <wrapping-key-handle> [-out <file>]"
        "Wraps a file by AES key wrap without padding (mode 1), or unwraps it (mode 0)."
        "    -f        whole blocks of 8 bytes, from 16 to 800 bytes", transfer::aes_wrap_unwrap;
    "deleteKey" "-k <key-handle>"
        "Deletes a key, on all servers."
        "", keys::delete;
    "Error2String" "-r <code>"
        "Explains an error code."
        "", users::error_to_string;
    "exit" ""
        "Exits the program."
        "", exit;
    "exportPrivateKey" "-k <key-handle> -w <wrapping-key-handle> -out <file>"
        "Writes a private key into a file, in the clear (PKCS#8 PEM)."
        HOST, transfer::export_private;
    "exportPubKey" "-k <key-handle> -out <file>"
        "Writes a public key into a file (PEM)."
        "", transfer::export_public;
    "exSymKey" "-k <key-handle> -w <wrapping-key-handle> -out <file>"
        "Writes a symmetric key into a file, in the clear."
        HOST, transfer::export_symmetric;
    "findKey" "[-c <class>] [-t <type>] [-l <label>] [-id <id>] [-sess <0|1>] [-u <users>] \
               [-m <modulus-file>] [-kcv <check-value>]"
        "Finds keys."
        "    -c        2 public, 3 private, 4 secret\n    -t        0 RSA, 3 EC, 16 generic secret, 21 \
         triple-DES, 31 AES\n    -u        ids of users who all share the key, such as 4,5\n    -m        the \
         file has an RSA key's modulus, as getAttribute -a 288 or openssl rsa -modulus writes it", keys::find;
    "findSingleKey" "-k <key-handle>"
        "Checks whether a key is on all servers."
        "", keys::find_single;
    "genECCKeyPair" "-i <curve> -l <label> [-id <id>] [-nex] [-sess] [-u <users>] [-m_value \
                      <number>] [-min_srv <number>] [-timeout <seconds>]"
        "Generates an elliptic curve key pair."
        "    -i        2 prime256v1, 13 secp224r1, 14 secp384r1, 15 secp521r1, 16 secp256k1\n    -l, \
         -id, -nex, -sess, -u, -m_value, -min_srv, -timeout as for genSymKey", generate::ec;
    "genRSAKeyPair" "-m <modulus-bits> -e <public-exponent> -l <label> [-id <id>] [-nex] [-sess] \
                     [-u <users>] [-m_value <number>] [-min_srv <number>] [-timeout <seconds>]"
        "Generates an RSA key pair."
        NEW_KEY, generate::rsa;
    "genSymKey" "-t <type> -s <bytes> -l <label> [-id <id>] [-nex] [-sess] [-u <users>] [-m_value \
                 <number>] [-min_srv <number>] [-timeout <seconds>]"
        "Generates a symmetric key: type 16 generic secret, 21 triple-DES, 31 AES."
        NEW_KEY, generate::symmetric;
    "getAttribute" "-o <key-handle> -a <attribute> -out <file>"
        "Writes an attribute of a key into a file; 512 is all of them."
        "", keys::get_attribute;
    "getCaviumPrivKey" "-k <key-handle> -out <file>"
        "Writes a PEM file that refers to a private key in the HSM, for TLS servers."
        "", keys::write_reference;
    "getCert" "-f <file> -t <type>"
        "Writes a certificate of the cluster into a file."
        "    -t        4 customerCA, 8 the cluster's certificate, signed by customerCA", users::certificate;
    "getHSMInfo" ""
        "Describes the HSMs."
        "", users::hsm_info;
    "getKeyInfo" "-k <key-handle>"
        "Shows a key's owner and users."
        "", keys::info;
    "help" "[command]"
        "Lists the commands, or explains one."
        "", help;
    "importPrivateKey" "-l <label> -f <file> -w <wrapping-key-handle> [-id <id>] [-nex] [-sess]"
        "Imports a private key (PKCS#8, PKCS#1 or SEC 1; PEM or DER)."
        HOST, transfer::import_private;
    "importPubKey" "-l <label> -f <file> [-id <id>] [-sess]"
        "Imports a public key (PEM or DER)."
        "", transfer::import_public;
    "imSymKey" "-l <label> -t <type> -f <file> -w <wrapping-key-handle> [-id <id>] [-nex] [-sess]"
        "Imports a symmetric key from a file with its raw bytes."
        HOST, transfer::import_symmetric;
    "IsValidKeyHandlefile" "-f <file>"
        "Checks whether a key file refers to a key in the HSM or contains a real private key."
        "", keys::check_file;
    "listAttributes" ""
        "Lists the numbers of the attributes."
        "", keys::list_attributes;
    "listUsers" ""
        "Lists all users."
        "", users::list;
    "loginHSM" "-u <user-type> -s <user-name> [-p <password>]"
        "Logs in, as a CU. Without -p, or with -p -hpswd, it prompts for the password."
        "", users::login;
    "logoutHSM" ""
        "Logs out."
        "", users::logout;
    "setAttribute" "-o <key-handle> -a <attribute>"
        "Makes a session key persistent: attribute 1 (OBJ_ATTR_TOKEN) becomes true."
        "", keys::set_attribute;
    "sign" "-f <file> -k <key-handle> -m <mechanism> -out <file>"
        "Signs a file with a private key."
        SIGNING, sign::sign;
    "unWrapKey" "-f <file> -w <wrapping-key-handle> -l <label> [-m <mechanism>] [-t <hash>] \
                 [-noheader] [-kc <class>] [-kt <type>] [-id <id>] [-nex] [-sess]"
        "Imports a wrapped key."
        MECHANISM, wrap::unwrap;
    "verify" "-f <file> -s <signature-file> -k <key-handle> -m <mechanism>"
        "Verifies a signature with a public key."
        SIGNING, sign::verify;
    "wrapKey" "-k <key-handle> -w <wrapping-key-handle> -out <file> [-m <mechanism>] [-t <hash>] \
               [-noheader]"
        "Writes a key into a file, wrapped by another one."
        MECHANISM, wrap::wrap;
};
