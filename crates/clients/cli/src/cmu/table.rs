//! The commands of `cloudhsm_mgmt_util`.

use super::{CloudHsmMgmtUtil, audit, certificates, help, info, keys, quit, quorum, users};
use crate::error::Result;
use crate::legacy::table::{Command, commands};

/// The head of the tool's help.
pub(crate) const HEAD: &str = "\
cloudhsm_mgmt_util [CONFIGURATION]

Manages the users of a cluster. CONFIGURATION is a client configuration, or a CloudHSM
cloudhsm_mgmt_util.cfg that lists servers. By default the usual client configuration is used.
";

macro_rules! named {
    () => {
        "    user-type   CO (officer), CU (crypto user); PRECO for the first officer before activation\n    \
         user-name   the name; case does not matter"
    };
}

const NAMED: &str = named!();

const USER: &str = concat!(
    named!(),
    "\n    password    the password, or -hpswd to type it without showing it\n    file        where to write the digest that you sign with your 2FA key (RSA)"
);

const HANDLE: &str = "    key-handle  the key, by its handle: decimal, or hexadecimal with 0x";

const ATTRIBUTE: &str = "\
    key-handle  the key, by its handle: decimal, or hexadecimal with 0x
    attribute   the attribute's number: see listAttributes; 512 is all of them";

const SERVICE: &str = "    service     3 users (USER_MGMT), 4 quorum (MISC_CO)";

type Handler = fn(&mut CloudHsmMgmtUtil, &[&str]) -> Result<()>;

/// In the order of their names.
pub(crate) static COMMANDS: &[Command<Handler>] = commands! {
    "approveToken" "<approval-file>"
        "Attaches other officers' signatures to your next change. For officers."
        "    approval-file  lines of NAME = VALUE; as in AWS's guide: Multi Token File Path, Number of \
         Approvals,\n                   and for each approver Approver Type, Approver Name, Approval File",
        quorum::approve;
    "changePswd" "<user-type> <user-name> <password|-hpswd> [-2fa <file>]"
        "Changes your password; an officer can change any. For PRECO it activates the cluster. -2fa also sets a new second factor."
        USER, users::change_password;
    "createUser" "<user-type> <user-name> <password|-hpswd> [-2fa <file>]"
        "Creates a user. For officers."
        USER, users::create;
    "deleteToken" ""
        "Deletes your tokens."
        "", quorum::delete_tokens;
    "deleteUser" "<user-type> <user-name>"
        "Deletes a user. The user must own no keys. For officers."
        NAMED, users::delete;
    "exit" ""
        "Leaves server mode."
        "", info::leave_server;
    "findAllKeys" "<user-id> <hash 0/1> [file]"
        "Lists the keys that a user owns (o) or shares (s), by handle. For officers."
        "    user-id     the user's number: see listUsers\n    hash        1 for a hash of the keys' metadata, the same on all servers\n    file        also write the list to this file",
        keys::find_all;
    "getAttribute" "<key-handle> <attribute>"
        "Shows an attribute of a key."
        ATTRIBUTE, keys::get_attribute;
    "getAuditLogs" "<directory>"
        "Writes each HSM's log of logins, users and keys into a file, as CloudWatch shows it. For \
         officers."
        "    directory   where to write one file, hsm-….log, per server", audit::get_logs;
    "getCert" "<file> <type>"
        "Writes a certificate of the HSM into a file. In server mode."
        "    type        4 customerCA, 8 the cluster's certificate, signed by customerCA (a software HSM \
         has no manufacturer certificates: 1, 2 and 16)",
        certificates::get;
    "getHSMInfo" ""
        "Describes the HSMs."
        "", info::hsm_info;
    "getKeyInfo" "<key-handle>"
        "Shows a key's owner and users."
        HANDLE, keys::info;
    "getMValue" "<service>"
        "Shows how many officers must approve; 1 means that an officer acts alone."
        SERVICE, quorum::get_value;
    "getToken" "<service> <user-name> <file>"
        "Writes a new token, for the officers to sign: openssl dgst -sha256 -sign KEY -out SIGNATURE FILE."
        "    service     3 users (USER_MGMT), 4 quorum (MISC_CO), 8 to register a key", quorum::get_token;
    "help" "[command]"
        "Lists the commands, or explains one."
        "", help;
    "info" "server <number>"
        "Shows the state of the connection to a server."
        "", info::server_info;
    "listAttributes" ""
        "Lists the numbers of the attributes."
        "", keys::list_attributes;
    "listTokens" ""
        "Lists the tokens."
        "", quorum::list_tokens;
    "listUsers" ""
        "Lists all users."
        "", users::list;
    "loginHSM" "<user-type> <user-name> <password|-hpswd> [-2fa <file>]"
        "Logs in."
        USER, users::login;
    "logoutHSM" ""
        "Logs out."
        "", users::logout;
    "quit" ""
        "Exits the program."
        "", quit;
    "registerQuorumPubKey" "<user-type> <user-name> <token> <signature> <public-key>"
        "Registers your key for approvals. The token comes from getToken 8, and is signed by the key."
        NAMED, quorum::register;
    "server" "<number>"
        "Enters server mode: results are printed only for this server. Changes still apply to the whole cluster."
        "", info::enter_server;
    "setAttribute" "<key-handle> <attribute> <value>"
        "Changes an attribute of a key. Officers set 134 (trusted); the key's owner sets the others."
        ATTRIBUTE, keys::set_attribute;
    "setMValue" "<service> <number>"
        "Sets how many officers must approve. For officers."
        SERVICE, quorum::set_value;
    "shareKey" "<key-handle> <user-id> <1|0>"
        "Shares a key with a crypto user (1), or stops sharing it (0). For the key's owner."
        HANDLE, quorum::share;
    "syncKey" "<key-handle> <server>"
        "Lists the servers that have a key. There is nothing to synchronise: a key is on all of them."
        HANDLE, keys::sync;
    "syncUser" "<user-id> <server>"
        "Lists the servers that have a user. There is nothing to synchronise: a user is on all of them."
        "", users::sync;
};
