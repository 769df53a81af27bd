//! People and rules on a cluster of three HSMs, with the commands as a person types them and `openssl` as
//! the offline signer, as AWS CloudHSM's user guide describes it.
//!
//! - `quorum`: approvals by admins, and by the users of a shared key.
//! - `mfa`: a second factor at login, and an admin's reset.
//! - `mtls`: trust anchors, certificates of clients, enforcement.
//! - `password_rotation`: a new password while programs use the previous one.
//! - `auditor`: the role that only reads audit logs.
//! - `workload_programs`: programs that log in by a token or a key.
//! - `users`: kills and cuts while users change, and a thousand wrong logins at once.

mod auditor;
mod lock_out;
mod mfa;
mod mtls;
mod password_rotation;
mod quorum;
mod users;
pub(crate) mod workload_programs;

use std::path::Path;

use serde_json::{Value, json};
use strongroom_tests::{Program, Region, program};

use crate::cli::calling::{User, anonymous, data, single};

/// A person with a key on a disk of their own.
pub(crate) struct Person {
    pub(crate) user: User,
    key: std::path::PathBuf,
    public: std::path::PathBuf,
}

impl Person {
    /// A user of the region, with a new RSA key.
    pub(crate) fn new(region: &Region, user: User) -> Self {
        let key = region.scratch.file(&format!("{}.key", user.name));
        let public = region.scratch.file(&format!("{}.pem", user.name));
        crate::rsa_key::write_rsa_pair(&key, &public);
        Self { user, key, public }
    }

    /// A person whose user an admin creates.
    pub(crate) fn made(region: &Region, admin: &User, name: &str, role: &'static str) -> Self {
        let user = User::new(name, role, &format!("{name}-password"));
        let create =
            format!("user create --username {name} --role {role} --password {}", user.password);
        data(&single(region, admin, &create).output());
        Self::new(region, user)
    }

    pub(crate) fn run(&self, region: &Region, command: &str) -> Value {
        data(&single(region, &self.user, command).output())
    }

    /// "openssl pkeyutl -sign -inkey officer1.key -pkeyopt digest:sha256 -in token.bin"
    pub(crate) fn sign(&self, region: &Region, token: &Value) -> Value {
        let hash = decode(region, token.as_str().expect("Base64"));
        assert_eq!(hash.len(), 32);
        let file = region.scratch.write("to-sign", hash);
        let signature = program("openssl")
            .args(["pkeyutl", "-sign", "-pkeyopt", "digest:sha256", "-inkey"])
            .arg(&self.key)
            .arg("-in")
            .arg(file)
            .ok();
        let encoded = program("openssl").args(["base64", "-A"]).input(signature).text();
        json!(encoded)
    }

    /// Puts this person's approval into a token file.
    pub(crate) fn approve(&self, region: &Region, file: &Path) {
        let mut token = read(file);
        let signature = self.sign(region, &token["token"]);
        token["signatures"].as_array_mut().expect("signatures").push(json!({
            "username": self.user.name, "role": self.user.role, "signature": signature
        }));
        std::fs::write(file, token.to_string()).expect("a file");
    }

    /// Fills in the signature of a file of one's own token.
    pub(crate) fn sign_own(&self, region: &Region, file: &Path, to: &Path) {
        let mut token = read(file);
        assert_eq!(token["tokens"][0]["signed"], "");
        token["tokens"][0]["signed"] = self.sign(region, &token["tokens"][0]["unsigned"]);
        std::fs::write(to, token.to_string()).expect("a file");
    }

    /// Starts an interactive session and logs in.
    pub(crate) fn session(&self, region: &Region) -> Interactive {
        Interactive::begin(region, &self.user)
    }

    /// Registers the key for approvals: one session, since its token belongs to the login.
    pub(crate) fn register(&self, region: &Region) {
        let token = region.scratch.file("registration");
        let mut session = self.session(region);
        let path = token.display();
        session.run(&format!("quorum token-sign generate --service registration --token {path}"));
        self.sign_own(region, &token, &token);
        let answer = session.run(&format!(
            "user change-quorum token-sign register --public-key {} --signed-token {path}",
            self.public.display()
        ));
        assert_eq!(answer, json!({ "username": self.user.name, "role": self.user.role }));
    }

    pub(crate) fn public(&self) -> &Path {
        &self.public
    }
}

pub(crate) fn read(file: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(file).expect("a file")).expect("JSON")
}

fn decode(region: &Region, base64: &str) -> Vec<u8> {
    let file = region.scratch.write("base64", base64);
    program("openssl").args(["base64", "-d", "-A", "-in"]).arg(file).ok()
}

/// A session of `cloudhsm-cli interactive` that goes on while others sign.
pub(crate) struct Interactive {
    child: std::process::Child,
    input: std::process::ChildStdin,
    output: std::io::BufReader<std::process::ChildStdout>,
}

impl Interactive {
    pub(crate) fn begin(region: &Region, user: &User) -> Self {
        let mut session = Self::start(region.program("cloudhsm-cli"));
        let login = format!("login --username {} --role {}", user.name, user.role);
        session.write(&login);
        let answer = session.run(&user.password);
        assert_eq!(answer, json!({ "username": user.name, "role": user.role }));
        session
    }

    /// One in which nobody is logged in.
    pub(crate) fn start(program: Program) -> Self {
        use std::process::Stdio;
        let mut command = program
            .without("CLOUDHSM_ROLE")
            .without("CLOUDHSM_PIN")
            .arg("interactive")
            .into_command();
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.spawn().expect("cloudhsm-cli");
        let input = child.stdin.take().expect("a pipe");
        let output = std::io::BufReader::new(child.stdout.take().expect("a pipe"));
        Self { child, input, output }
    }

    pub(crate) fn write(&mut self, line: &str) {
        use std::io::Write as _;
        writeln!(self.input, "{line}").expect("a session that reads");
    }

    /// The next object that it prints.
    pub(crate) fn answer(&mut self) -> Value {
        use std::io::BufRead as _;
        let mut text = String::new();
        loop {
            let mut line = String::new();
            let read = self.output.read_line(&mut line).expect("output");
            assert!(read > 0, "the session ended: {text}");
            text.push_str(&line);
            // Objects are printed with their last brace at the line's beginning.
            if line == "}\n" {
                return serde_json::from_str(&text).unwrap_or_else(|e| panic!("{e}: {text}"));
            }
        }
    }

    /// Runs a command that succeeds.
    pub(crate) fn run(&mut self, line: &str) -> Value {
        self.write(line);
        let answer = self.answer();
        assert_eq!(answer["error_code"], 0, "{line}: {answer:#}");
        answer["data"].clone()
    }

    /// Runs a command that is refused.
    pub(crate) fn refused(&mut self, line: &str) -> String {
        self.write(line);
        let answer = self.answer();
        assert_eq!(answer["error_code"], 1, "{line}: {answer:#}");
        answer["data"].as_str().expect("words").to_owned()
    }
}

impl Drop for Interactive {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A user of `user list`.
pub(crate) fn listed(region: &Region, name: &str) -> Value {
    let users = data(&anonymous(region, "user list").output());
    let users = users["users"].as_array().expect("users");
    users.iter().find(|user| user["username"] == name).unwrap_or_else(|| panic!("{name}")).clone()
}
