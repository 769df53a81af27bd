//! `cloudhsm_mgmt_util`: the guide's steps, typed into a pipe.

use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};

use strongroom_tests::{Region, program};

use super::coverage::Typed;
use super::shape::has;

static TYPED: Typed = Typed::none();

/// Runs a session of these lines; returns its output and whether all went well.
fn session(region: &Region, lines: &str) -> (String, bool) {
    TYPED.note(lines);
    let output = region.program("cloudhsm_mgmt_util").input(lines.to_owned()).output();
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    (text, output.status.success())
}

/// The same for a session that must succeed.
fn good(region: &Region, lines: &str) -> String {
    let (text, good) = session(region, lines);
    assert!(good, "{text}");
    text
}

#[test]
fn the_guides_steps_work_and_print_what_it_shows() {
    let region = Region::cluster("tools-cmu", 3);
    let servers: Vec<String> =
        (0..3).map(|number| format!("server {number}({})", region.address_of(number))).collect();
    let on_all = |done: &str| -> Vec<String> {
        servers.iter().map(|server| format!("{done} on {server}\n")).collect()
    };
    let officer = format!("loginHSM CO admin {}\n", region.admin_password());

    connects_and_lists(&region, &servers);
    users(&region, &officer, &on_all);
    keys(&region, &officer, &servers, &on_all);
    servers_and_certificates(&region, &officer, &servers);
    refusals(&region, &officer);
    sharing(&region, &officer, &on_all);
    second_factor(&region);
    quorum(&region, &on_all);
    audit_logs(&region, &officer, &on_all);
    TYPED.is_all_of("cloudhsm_mgmt_util.md", "### ", &[]);
}

fn connects_and_lists(region: &Region, servers: &[String]) {
    let address = region.address_of(0);
    let text = good(region, "listU\nquit\n");
    has(
        &text,
        &[
            "Connecting to the server(s), it may take time\ndepending on the server(s) load, please \
             wait...\n",
            &format!("Connecting to server '{address}': hostname '{address}', port "),
            &format!("Connected to server '{address}': hostname '{address}', port "),
            &format!("Users on {}:\nNumber of users found:", servers[0]),
            "    User Id             User Type       User Name                          MofnPubKey    \
             LoginFailureCnt         2FA\n",
            "         1              PCO             admin                                    NO    \
             \u{20}          0               NO\n",
            &format!("Users on {}:", servers[2]),
            "disconnecting from servers, please wait...",
        ],
    );
}

/// CloudHSM User Guide (2023), "Managing HSM users with cloudhsm_mgmt_util".
fn users(region: &Region, officer: &str, on_all: &dyn Fn(&str) -> Vec<String>) {
    let text = good(
        region,
        &format!(
            "{officer}createUser CU example_user password1\ny\nchangePswd CU example_user \
             password2\ny\nlistUsers\nlogoutHSM\nloginHSM CU example_user password2\nlogoutHSM\n\
             quit\n"
        ),
    );
    let mut parts = on_all("loginHSM success");
    parts.push("*************************CAUTION********************************\n".into());
    parts.push("Strongroom DOES synchronize these changes".into());
    parts.push("Do you want to continue(y/n)?Creating User example_user(CU) on 3 nodes\n".into());
    parts.extend(on_all("createUser success"));
    parts.push("Changing password for example_user(CU) on 3 nodes\n".into());
    parts.extend(on_all("changePswd success"));
    parts.push("CU              example_user".into());
    parts.extend(on_all("logoutHSM success"));
    parts.extend(on_all("loginHSM success"));
    parts.extend(on_all("logoutHSM success"));
    has(&text, &parts.iter().map(String::as_str).collect::<Vec<_>>());

    // A password that is typed, and a change of mind.
    let text = good(
        region,
        &format!(
            "{officer}createUser CO officer2 -hpswd\npassword3\npassword3\ny\ndeleteUser CU \
             example_user\nn\nlistUsers\ndeleteUser CU example_user\ny\nlistUsers\nquit\n"
        ),
    );
    let mut parts = vec!["Creating User officer2(CO) on 3 nodes\n".to_owned()];
    parts.push("CU              example_user".into());
    parts.push("Deleting user example_user(CU) on 3 nodes\n".into());
    parts.extend(on_all("deleteUser success"));
    has(&text, &parts.iter().map(String::as_str).collect::<Vec<_>>());
    let after = text.rsplit("deleteUser success").next().expect("the rest");
    assert!(!after.contains("example_user") && after.contains("CO              officer2"));
}

fn keys(region: &Region, officer: &str, servers: &[String], on_all: &dyn Fn(&str) -> Vec<String>) {
    let pin = region.variable("CLOUDHSM_PIN");
    let (name, password) = pin.split_once(':').expect("user:password");
    let list = good(region, "listUsers\nquit\n");
    let line = list.lines().find(|line| line.contains(&format!(" {name} "))).expect("the user");
    let id = line.split_whitespace().next().expect("a number").to_owned();

    let scratch = region.scratch.file("keys.txt");
    let text = good(
        region,
        &format!("{officer}findAllKeys {id} 0 {}\nfindAllKeys {id} 1\nquit\n", scratch.display()),
    );
    has(
        &text,
        &[
            &format!("Keys on {}:\nNumber of keys found ", servers[0]),
            "number of keys matched from start index 0::",
            "(o)",
            &format!("findAllKeys success on {}\n", servers[0]),
            &format!("Keys on {}:\n", servers[2]),
            "Hash: 0x",
        ],
    );
    let listed = std::fs::read_to_string(&scratch).expect("the list");
    let key = listed.split("(o)").next().expect("a key").to_owned();

    let text = good(
        region,
        &format!(
            "loginHSM CU {name} {password}\ngetKeyInfo {key}\ngetAttribute {key} 1\ngetAttribute \
             {key} 512\nlistAttributes\nsetAttribute {key} 3 renamed\ny\ngetAttribute {key} \
             3\nsyncKey {key} 1\nquit\n"
        ),
    );
    let owned = format!("\tOwned by user {id}\n");
    let mut parts = vec![
        format!("Key Info on {}:\n\n\tToken/Flash Key,\n\n{owned}", servers[0]),
        format!("Attribute Value on {}:\nOBJ_ATTR_TOKEN\n0x01\n", servers[0]),
        "OBJ_ATTR_CLASS\n0x0".to_owned(),
        "OBJ_ATTR_DESTROYABLE\n0x01\n".to_owned(),
        "OBJ_ATTR_WRAP_WITH_TRUSTED      = 528\n".to_owned(),
    ];
    parts.extend(on_all("setAttribute success"));
    parts.push("OBJ_ATTR_LABEL\nrenamed\n".into());
    parts.push(format!("Nothing to synchronise: key {key} is on all servers of the cluster\n"));
    has(&text, &parts.iter().map(String::as_str).collect::<Vec<_>>());

    // Only an officer can mark a key as trusted.
    let trust = format!("setAttribute {key} 134 1\ny\n");
    let (text, done) = session(region, &format!("loginHSM CU {name} {password}\n{trust}quit\n"));
    assert!(!done && text.contains("setAttribute failed: "), "{text}");
    has(
        &good(region, &format!("{officer}{trust}quit\n")),
        &on_all("setAttribute success").iter().map(String::as_str).collect::<Vec<_>>(),
    );
}

fn servers_and_certificates(region: &Region, officer: &str, servers: &[String]) {
    let (ca, cluster) = (region.scratch.file("ca.crt"), region.scratch.file("cluster.crt"));
    let text = good(
        region,
        &format!(
            "info server 0\n{officer}info server 1\nserver 1\ngetCert {} 4\ngetCert {} \
             8\nlistUsers\nexit\ngetHSMInfo\nsyncUser 1 2\nquit\n",
            ca.display(),
            cluster.display()
        ),
    );
    has(
        &text,
        &[
            "Id\tName\t\t\tHostname\t Port\tState\t\tPartition\t        LoginState\n",
            &format!("0\t{0}\t\t{0}\t", region.address_of(0)),
            "\tConnected\thsm-",
            "Not logged in\n",
            &format!("1\t{0}\t\t{0}\t", region.address_of(1)),
            "Logged in as 'admin(CO)'\n",
            "Server is in 'E2' mode...\n",
            "getCert Success\n",
            "getCert Success\n",
            &format!("Users on {}:", servers[1]),
            &format!("Getting HSM Info on {} ...\n", servers[0]),
            "\tFIPS state           :0 [non-FIPS mode with single factor authentication]\n",
            &format!("Getting HSM Info on {} ...\n", servers[2]),
            "Nothing to synchronise: user 1 is on all servers of the cluster\n",
        ],
    );
    // In server mode one server's answer is printed.
    let in_server_mode = text.split("'E2' mode...").nth(1).expect("server mode");
    let in_server_mode = in_server_mode.split("Getting HSM Info").next().expect("its end");
    assert!(!in_server_mode.contains(&servers[0]));
    program("openssl").args(["verify", "-CAfile"]).arg(&ca).arg(&cluster).ok();
}

fn refusals(region: &Region, officer: &str) {
    for (lines, says) in [
        ("loginHSM CO admin wrong-password\n", "loginHSM failed: RET_USER_LOGIN_FAILURE\n"),
        ("loginHSM PRECO admin password\n", "The cluster is active: log in as CO\n"),
        ("createUser CU nobody password1\ny\n", "createUser failed: "),
        ("list\n", "list is ambiguous: it matches listAttributes, listTokens, listUsers"),
        ("zeroize\n", "no such command"),
        ("server 3\n", "There is no server 3\n"),
        ("getCert /tmp/x 4\n", "server mode"),
        ("logoutHSM\n", "nobody is logged in\n"),
        (
            "createUser CU\n",
            "Usage: createUser <user-type> <user-name> <password|-hpswd> [-2fa <file>]\n",
        ),
        ("loginHSM XX a b\n", "not a user type"),
    ] {
        let (text, done) = session(region, &format!("{lines}quit\n"));
        assert!(!done, "{lines}: {text}");
        assert!(text.contains(says), "{lines}: {text}");
    }
    // The last officer can't be deleted.
    let (text, done) = session(
        region,
        &format!("{officer}deleteUser CO officer2\ny\ndeleteUser CO admin\ny\nquit\n"),
    );
    assert!(!done && text.contains("deleteUser failed: "), "{text}");
    let text = good(region, "help\nhelp createUser\nquit\n");
    assert!(
        text.contains(
            "Usage: createUser <user-type> <user-name> <password|-hpswd> [-2fa <file>]\n"
        )
    );
}

/// CloudHSM User Guide (2023), "shareKey".
fn sharing(region: &Region, officer: &str, on_all: &dyn Fn(&str) -> Vec<String>) {
    let pin = region.variable("CLOUDHSM_PIN");
    let (name, password) = pin.split_once(':').expect("user:password");
    good(region, &format!("{officer}createUser CU sharer password4\ny\nquit\n"));
    let list = good(region, "listUsers\nquit\n");
    let id = |name: &str| {
        let line = list.lines().find(|line| line.contains(&format!(" {name} "))).expect("a user");
        line.split_whitespace().next().expect("a number").to_owned()
    };
    let (owner, sharer) = (id(name), id("sharer"));
    let keys = good(region, &format!("{officer}findAllKeys {owner} 0\nquit\n"));
    let key =
        keys.split("(o)").next().and_then(|text| text.lines().last()).expect("a key").to_owned();
    let text = good(
        region,
        &format!(
            "loginHSM CU {name} {password}\nshareKey {key} {sharer} 1\ny\ngetKeyInfo {key}\nlogoutHSM\n\
             {officer}findAllKeys {sharer} 0\nlogoutHSM\nloginHSM CU {name} {password}\nshareKey {key} \
             {sharer} 0\ny\ngetKeyInfo {key}\nquit\n"
        ),
    );
    let mut parts = on_all("shareKey success");
    parts.push(format!("\talso, shared to following 1 user(s):\n\n\t\t{sharer}\n"));
    parts.push("\t 0 Users need to approve to use this key\n".into());
    parts.push("\t 0 Users need to approve to manage this key\n".into());
    parts.push(format!("number of keys matched from start index 0::1\n{key}(s)\n"));
    parts.extend(on_all("shareKey success"));
    has(&text, &parts.iter().map(String::as_str).collect::<Vec<_>>());
    let last = text.rsplit("shareKey success").next().expect("the rest");
    assert!(last.contains("Owned by user") && !last.contains("also, shared"), "{last}");
}

/// CloudHSM User Guide (2023), "Managing two-factor authentication (2FA) for HSM users".
fn second_factor(region: &Region) {
    let folder = region.scratch.file("second-factor");
    std::fs::create_dir(&folder).expect("a folder");
    new_key(&folder, "officer4");
    let file = folder.join("authdata");
    let mut first = Session::start(region);
    first.says(&format!("loginHSM CO admin {}", region.admin_password()), "loginHSM success");
    let create = format!("createUser CO officer4 password7 -2fa {}\ny", file.display());
    first.says(&create, "Enter filename:");
    fill_in(&folder, "officer4", &file);
    first.says("", "createUser success");
    first.says("listUsers", "CO              officer4");
    first.fails_to_log_in("loginHSM CO officer4 password7");
    let login = format!("loginHSM CO officer4 password7 -2fa {}", file.display());
    first.says(&login, "Enter filename:");
    fill_in(&folder, "officer4", &file);
    first.says("", "loginHSM success");
    // An earlier signature is refused now.
    first.says("logoutHSM", "logoutHSM success");
    first.says(&login, "Enter filename:");
    first.fails_to_log_in("");
    first.says(&format!("loginHSM CO admin {}", region.admin_password()), "loginHSM success");
    first.says("deleteUser CO officer4\ny", "deleteUser success");
}

/// Signs the digest in a file of authentication data, and puts the public key beside it.
fn fill_in(folder: &Path, name: &str, file: &Path) {
    let text = std::fs::read(file).expect("authentication data");
    let mut data: serde_json::Value = serde_json::from_slice(&text).expect("JSON");
    let digest = data["Data"][0]["Digest"].as_str().expect("a digest").to_owned();
    let digest = program("openssl").args(["base64", "-d", "-A"]).input(digest).ok();
    std::fs::write(folder.join("digest"), digest).expect("a file");
    let signature = program("openssl")
        .args(["pkeyutl", "-sign", "-pkeyopt", "digest:sha256", "-inkey"])
        .arg(folder.join(format!("{name}.key")))
        .arg("-in")
        .arg(folder.join("digest"))
        .ok();
    let signature = program("openssl").args(["base64", "-A"]).input(signature).text();
    data["Data"][0]["Signature"] = signature.into();
    let public = std::fs::read_to_string(folder.join(format!("{name}.pub"))).expect("a key");
    data["PublicKey"] = public.into();
    std::fs::write(file, data.to_string()).expect("a file");
}

/// The logs that AWS's users read in CloudWatch.
fn audit_logs(region: &Region, officer: &str, on_all: &dyn Fn(&str) -> Vec<String>) {
    let folder = region.scratch.file("logs");
    let text = good(region, &format!("{officer}getAuditLogs {}\nquit\n", folder.display()));
    for done in on_all("getAuditLogs success") {
        has(&text, &[&format!("{}: ", done.trim_end())]);
    }
    for hsm in 0..3 {
        let log = folder.join(format!("{}.log", region.id_of(hsm)));
        let log = std::fs::read_to_string(&log).unwrap_or_else(|e| panic!("{log:?}: {e}"));
        has(
            &log,
            &[
                "Sequence No : 0x0\nReboot counter : ",
                "Opcode : CN_CREATE_USER (0x3)\n",
                "Response : 0:HSM Return: SUCCESS\nLog type : MGMT_USER_DETAILS_LOG (2)\nUser Name : ",
            ],
        );
    }
}

/// CloudHSM User Guide (2023), "Using CloudHSM Management Utility (CMU) to manage quorum authentication": keys are
/// registered, a value is set, and a user is made with two officers' approval.
fn quorum(region: &Region, on_all: &dyn Fn(&str) -> Vec<String>) {
    let folder = region.scratch.file("quorum");
    std::fs::create_dir(&folder).expect("a folder");
    let mut first = Session::start(region);
    first.says(&format!("loginHSM CO admin {}", region.admin_password()), "loginHSM success");
    first.says("createUser CO officer3 password5\ny", "createUser success");
    register(&mut first, "admin", &folder);
    let mut second = Session::start(region);
    second.says("loginHSM CO officer3 password5", "loginHSM success");
    register(&mut second, "officer3", &folder);
    second.says("listUsers", "CO              officer3                                 YES");

    first.says("setMValue 3 2\ny", "Setting M Value(2) for 3 on 3 nodes\n");
    first.says("getMValue 3", "MValue of service 3[USER_MGMT] on server 2 : [2]\n");
    first.fails("createUser CU by_two password6\ny", "createUser failed: RET_MXN_AUTH_FAILED\n");

    let token = folder.join("token");
    first.says(
        &format!("getToken 3 admin {}", token.display()),
        "Service:3\nNode:0\nKey Handle:0\nUser:admin\n",
    );
    first.says("listTokens", "Required num of approvals : 2\nNum of tokens = 1\n");
    let signed = ["admin", "officer3"].map(|name| sign(&folder, name, &token));
    let approvers = ["admin", "officer3"].iter().zip(&signed).map(|(name, file)| {
        format!(
            "\nApprover Type = 2;\nApprover Name = {name};\nApproval File = {};\n",
            file.display()
        )
    });
    let approval = format!(
        "Multi Token File Path = {};\nToken File Path = ;\nNumber of Approvals = 2;\n{}",
        token.display(),
        approvers.collect::<String>()
    );
    let file = region.scratch.write("quorum/approval", approval);
    let approve = format!("approveToken {}", file.display());
    first.says(&approve, on_all("approveToken success")[2].as_str());
    first.says("createUser CU by_two password6\ny", on_all("createUser success")[2].as_str());
    // A token is for one change.
    first.says(&approve, "approveToken success");
    first.fails("createUser CU once_more password6\ny", "createUser failed: RET_MXN_AUTH_FAILED\n");
    first.says(&format!("getToken 3 admin {}", token.display()), "getToken success");
    first.says("listTokens", "Num of tokens = 1\n");
    first.says("deleteToken\ny", on_all("deleteToken success")[2].as_str());
    first.says("listTokens", "Num of tokens = 0\n");
    first.says("listUsers", "by_two");
    assert!(!first.seen.contains("CU              once_more"), "{}", first.seen);
}

/// Registers a new key of an officer who is logged in.
fn register(session: &mut Session, name: &str, folder: &Path) {
    let public = new_key(folder, name);
    let token = folder.join(format!("{name}.token"));
    session.says(&format!("getToken 8 {name} {}", token.display()), "getToken success");
    let signature = sign(folder, name, &token);
    session.says(
        &format!(
            "registerQuorumPubKey CO {name} {} {} {}\ny",
            token.display(),
            signature.display(),
            public.display()
        ),
        "registerQuorumPubKey success",
    );
}

/// Makes an RSA key, and gives the file of its public half.
fn new_key(folder: &Path, name: &str) -> PathBuf {
    let (key, public) = (folder.join(format!("{name}.key")), folder.join(format!("{name}.pub")));
    crate::rsa_key::write_rsa_pair(&key, &public);
    public
}

/// An officer's signature of a token, made offline as the guide has it.
fn sign(folder: &Path, name: &str, token: &Path) -> PathBuf {
    let signature = folder.join(format!("{name}.sig"));
    program("openssl")
        .args(["dgst", "-sha256", "-sign"])
        .arg(folder.join(format!("{name}.key")))
        .arg("-out")
        .arg(&signature)
        .arg(token)
        .ok();
    signature
}

/// A session that goes on while something else is done.
struct Session {
    process: Child,
    lines: ChildStdin,
    screen: ChildStdout,
    seen: String,
}

impl Session {
    fn start(region: &Region) -> Self {
        let mut command = region.program("cloudhsm_mgmt_util").into_command();
        let pipes = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = pipes.spawn().expect("cloudhsm_mgmt_util");
        let lines = process.stdin.take().expect("a pipe");
        let screen = process.stdout.take().expect("a pipe");
        Self { process, lines, screen, seen: String::new() }
    }

    /// Types lines, and waits until this is on the screen.
    fn says(&mut self, lines: &str, until: &str) {
        let seen = self.types(lines, |seen| seen.contains(until) || seen.contains(" failed"));
        assert!(seen.contains(until), "no {until:?} after {lines:?}: {seen}");
    }

    /// Types a login, or the end of one, that is refused.
    fn fails_to_log_in(&mut self, line: &str) {
        self.types(line, |seen| seen.contains(" is not logged in\n"));
    }

    /// Types a change that every node refuses, and waits for the refusal's last line, so that the next command sees
    /// none of it.
    fn fails(&mut self, change: &str, error: &str) {
        let seen = self.types(change, |seen| seen.contains("changed nothing on any server\n"));
        assert!(seen.contains(error), "no {error:?} after {change:?}: {seen}");
    }

    /// Types lines, and returns the new output once it satisfies `enough`.
    fn types(&mut self, lines: &str, enough: impl Fn(&str) -> bool) -> String {
        TYPED.note(lines);
        writeln!(self.lines, "{lines}").expect("a session that goes on");
        let from = self.seen.len();
        while !enough(&self.seen[from..]) {
            let mut block = [0; 4096];
            let length = self.screen.read(&mut block).expect("a screen");
            assert!(length > 0, "the session ended after {lines:?}: {}", self.seen);
            self.seen.push_str(&String::from_utf8_lossy(&block[..length]));
        }
        self.seen[from..].to_owned()
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
