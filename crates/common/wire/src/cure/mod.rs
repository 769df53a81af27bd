//! What a message tells the operator to do, as a value.
//!
//! An HSM or a server knows neither the operator's directory nor who has started it. So it sends a [`Cure`], and the
//! program that shows the message prints it for a [`CureContext`]. Only [`Cure::print`] adds `--dir` and other options.

mod advice;
mod released;

use prost::{Enumeration, Message};
use strongroom_escape::shell_quote;

use self::DeploymentMode::{ControlPlane, Servers, Up};
pub use self::advice::{Advice, CureSpan};
use crate::PORT_PEERS;

/// The options with which `add` and `replace` verify an appliance.
pub const APPLIANCE_OPTIONS: &str = "--appliance IMAGE --machine HASH";

/// A [`Cure`] that is a command of `strongroom`. Each `{}` is one argument. A test parses all these patterns.
#[macro_export]
macro_rules! command {
    ($pattern:literal $(, $argument:expr)* $(,)?) => {
        $crate::cure::Cure::command($pattern, &[$(&$argument),*])
    };
}

/// Prints a [`command!`] for anything that has a `cure_context()`.
#[macro_export]
macro_rules! cure {
    ($place:expr, $($command:tt)*) => {
        $crate::command!($($command)*).print(&$place.cure_context())
    };
}

/// A command with its arguments, or a procedure of the runbook.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Cure {
    /// What to do.
    #[prost(enumeration = "Procedure", tag = "1")]
    pub procedure: i32,
    /// The words after `strongroom`, or the procedure's argument. Each is quoted for a shell.
    #[prost(string, repeated, tag = "2")]
    pub words: Vec<String>,
}

/// The cures whose steps depend on how a cluster is run. The numbers have no gaps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Procedure {
    /// Run the command in [`Cure::words`].
    Command = 0,
    /// Get a second HSM, before the only one goes.
    AddSecondHsm = 1,
    /// Get more HSMs than one.
    AddHsms = 2,
    /// Give a lost HSM a successor.
    ReplaceLostHsm = 3,
    /// Give successors to the HSMs that a recovery has removed.
    ReplaceRemovedHsms = 4,
    /// Start the HSMs that are down, or go on without them.
    RegainMajority = 5,
    /// Have an HSM go on with an older disk.
    AcceptOlderDisk = 6,
    /// Unlock a gateway's user.
    UnlockGateway = 7,
    /// Raise the log's level, once all HSMs run the new version.
    RaiseLevel = 8,
    /// Renew the owner's certificates, and hand them out.
    RenewCertificates = 9,
    /// Names the port between the HSMs.
    PeerPort = 10,
    /// Make room in an audit log.
    PruneAuditLog = 11,
    /// Sign the cluster's new key.
    SignNewKey = 12,
    /// Keep a process's memory out of swap.
    LockMemory = 13,
    /// Store a server's backups on another machine.
    MoveBackups = 14,
    /// Give a locked gateway a new password.
    ResetGatewayPassword = 15,
    /// Give a gateway the password that its user has now.
    UpdateGatewayPassword = 16,
}

/// Who starts a cluster's HSMs and decides on its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeploymentMode {
    /// `strongroom up`, which has customerCA's key in the directory.
    Up,
    /// A control plane, on requests of AWS's API.
    ControlPlane,
    /// Each server starts its own HSM, and the owner decides with the recovery kit.
    Servers,
}

/// What is known of the cluster that a cure is for. By default, nothing is.
#[derive(Clone, Debug, Default)]
pub struct CureContext {
    /// Its directory.
    pub dir: String,
    /// Whether commands need `--dir` to find that.
    pub names_dir: bool,
    /// How it is run.
    pub mode: Option<DeploymentMode>,
    /// The file with customerCA's key, if it is in the directory.
    pub customer_ca_key: Option<String>,
    /// The port offsets that its HSMs have.
    pub port_offsets: Vec<u16>,
    /// The names and ids of the members that are appliances.
    pub appliances: Vec<String>,
    /// Whether each new server must be an appliance.
    pub takes_appliances_only: bool,
    /// Whether the Helm chart runs its servers.
    pub is_in_kubernetes: bool,
}

impl CureContext {
    /// For [`cure!`].
    pub fn cure_context(&self) -> &Self {
        self
    }
}

impl Cure {
    /// Use [`command!`].
    #[doc(hidden)]
    pub fn command(pattern: &str, arguments: &[&dyn std::fmt::Display]) -> Self {
        debug_assert_eq!(pattern.matches("{}").count(), arguments.len(), "{pattern}");
        let mut arguments = arguments.iter().map(|it| shell_quote(&it.to_string()));
        let word = |word: &str| match word {
            "{}" => arguments.next().unwrap_or_default(),
            _ => word.to_owned(),
        };
        Self { procedure: 0, words: pattern.split(' ').map(word).collect() }
    }

    /// The command whose words after `strongroom` are in this text, quoted already.
    pub fn from_words(text: &str) -> Self {
        Self { procedure: 0, words: text.split(' ').map(str::to_owned).collect() }
    }

    /// The same with more arguments at its end.
    #[must_use]
    pub fn with_arguments(mut self, arguments: impl IntoIterator<Item = impl ToString>) -> Self {
        self.words.extend(arguments.into_iter().map(|it| shell_quote(&it.to_string())));
        self
    }

    /// Its words in a message. A command is in backticks.
    pub fn print(&self, context: &CureContext) -> String {
        self.procedure().print_with(self, context)
    }

    /// A command as it is typed.
    pub fn command_line(&self, context: &CureContext) -> String {
        self.command_line_of("strongroom", context)
    }

    /// The same with the program's path.
    pub fn command_line_of(&self, program: &str, context: &CureContext) -> String {
        let mut line = format!("{program} {}", self.words.join(" "));
        let has = |option: &str| self.words.iter().any(|it| it == option);
        let word = |at: usize| self.words.get(at).map_or("", String::as_str);
        let key_option = match word(0) {
            "renew" if !has("--reclaim") => Some("--key"),
            "unlock" => Some("--sign-with"),
            _ => None,
        };
        // Servers have that key in their recovery kit.
        if let (Some(option), Some(Up | ControlPlane)) = (key_option, context.mode)
            && !has(option)
        {
            let key = context.customer_ca_key.as_deref().unwrap_or("customerCA.key");
            line += &format!(" {option} {}", shell_quote(key));
        }
        if context.names_dir && !has("--dir") {
            line += &format!(" --dir {}", shell_quote(&context.dir));
        }
        let claims_appliance = match word(0) {
            "add" | "replace" if word(1).is_empty() => false,
            "add" | "replace" if context.appliances.iter().any(|it| shell_quote(it) == word(1)) => {
                true
            }
            "add" | "replace" => context.takes_appliances_only,
            "restore" => context.takes_appliances_only && !word(1).is_empty() && !has("--copy"),
            _ => false,
        };
        if claims_appliance && !has("--appliance") {
            line += &format!(" {APPLIANCE_OPTIONS}");
        }
        line
    }
}

impl From<Procedure> for Cure {
    fn from(procedure: Procedure) -> Self {
        Self { procedure: procedure.into(), words: Vec::new() }
    }
}

impl Procedure {
    /// Every procedure but [`Self::Command`].
    pub fn all() -> impl Iterator<Item = Self> {
        (1..).map_while(|number| Self::try_from(number).ok())
    }

    /// The procedure for one HSM.
    pub fn of(self, hsm_id: &str) -> Cure {
        Cure::from(self).with_arguments([hsm_id])
    }

    /// Its words in a message.
    pub fn print(self, context: &CureContext) -> String {
        Cure::from(self).print(context)
    }

    /// Released programs match the words for an unknown mode, so those must not change.
    fn print_with(self, cure: &Cure, at: &CureContext) -> String {
        const CREATE_HSM: &str = "`aws cloudhsmv2 create-hsm`";
        const COPY_CA: &str =
            "Then copy customerCA.crt to the clients, or client.json if it contains the CA";
        let of_hsm = |mut command: Cure| {
            command.words.push(cure.words.first().map_or("HSM-ID", String::as_str).to_owned());
            command.print(at)
        };
        let (add, up, renew) =
            (|| cure!(at, "add SERVER"), || cure!(at, "up"), || cure!(at, "renew"));
        match (self, at.mode) {
            (Self::Command, _) => format!("`{}`", cure.command_line(at)),
            (Self::AddSecondHsm, Some(Up)) => format!("Run {} first", cure!(at, "up --hsms 2")),
            (Self::AddSecondHsm, Some(ControlPlane)) => {
                format!("Add another with {CREATE_HSM} first")
            }
            (Self::AddSecondHsm, _) => format!("Add another with {} first", add()),
            (Self::AddHsms, Some(Up)) => format!("add more: {}", cure!(at, "up --hsms 3")),
            (Self::AddHsms, Some(ControlPlane)) => format!("add another HSM: {CREATE_HSM}"),
            (Self::AddHsms, Some(Servers)) => format!("add another server: {}", add()),
            (Self::AddHsms, None) => {
                format!("add another HSM: {}, {CREATE_HSM}, or {}", add(), cure!(at, "up --hsms 3"))
            }
            (Self::ReplaceLostHsm | Self::ReplaceRemovedHsms, Some(Up)) => {
                format!("{} replaces a lost HSM", of_hsm(command!("replace")))
            }
            (Self::ReplaceLostHsm | Self::ReplaceRemovedHsms, Some(ControlPlane)) => {
                "The control plane replaces a lost HSM if another one has the keys".to_owned()
            }
            (Self::ReplaceLostHsm, _) => {
                format!("{} replaces a lost server", cure!(at, "replace OLD NEW"))
            }
            (Self::ReplaceRemovedHsms, _) => {
                format!("{} adds servers in place of the lost ones", cure!(at, "add SERVER…"))
            }
            (Self::RegainMajority, mode) => {
                let start = match mode {
                    Some(Up) => format!("{} starts stopped HSMs", up()),
                    Some(ControlPlane) => {
                        "Check that the control plane runs, which starts stopped HSMs".to_owned()
                    }
                    _ => format!(
                        "Start the stopped servers, and check that they reach one another on {}",
                        Self::PeerPort.print(at)
                    ),
                };
                let recover = cure!(at, "recover");
                format!("{start}. If they are lost for ever, {recover} continues without them")
            }
            (Self::AcceptOlderDisk, Some(Up | ControlPlane)) => of_hsm(command!("accept-loss")),
            (Self::AcceptOlderDisk, _) => of_hsm(command!("recover --survivors")),
            (Self::UnlockGateway, Some(Up | ControlPlane)) => up(),
            (Self::UnlockGateway, _) => renew(),
            // Kubernetes restarts its servers itself.
            (Self::RaiseLevel, Some(Servers)) => cure!(at, "upgrade --raise --no-restart"),
            (Self::RaiseLevel, _) => cure!(at, "upgrade --raise"),
            (Self::RenewCertificates, Some(_)) => format!("run {}. {COPY_CA}", renew()),
            (Self::RenewCertificates, None) => format!(
                "have the owner run {}; without servers, it needs --key customerCA.key. {COPY_CA}",
                renew()
            ),
            (Self::PeerPort, _) => {
                let offset = at.port_offsets.first().copied().unwrap_or_default();
                match at.port_offsets.iter().all(|it| *it == offset) {
                    true => format!("port {}", PORT_PEERS.saturating_add(offset)),
                    false => format!("the port that is {PORT_PEERS} plus each one's offset"),
                }
            }
            (Self::PruneAuditLog, Some(Servers)) => {
                "its server prunes it as soon as it can write its audit archive, so fix that error"
                    .to_owned()
            }
            (Self::PruneAuditLog, mode) => {
                let own = (mode == Some(Up)).then(|| format!("{}/audit-archive", at.dir));
                let archive = own.unwrap_or_else(|| "DIR".to_owned());
                format!("run {}", cure!(at, "audit export --archive {} --prune", archive))
            }
            (Self::SignNewKey, Some(Up)) if at.customer_ca_key.is_some() => {
                format!("{} signs the new key", up())
            }
            (Self::SignNewKey, _) => {
                "sign the cluster's request with customerCA, install it, and run `configure -a` on the clients"
                    .to_owned()
            }
            (Self::LockMemory, _) if at.is_in_kubernetes => {
                "give the nodes no swap, or encrypted swap".to_owned()
            }
            (Self::LockMemory, _) => {
                "start it with `ulimit -l unlimited` or LimitMEMLOCK=infinity".to_owned()
            }
            (Self::MoveBackups, _) if at.is_in_kubernetes => {
                "give the chart backup.s3.url or backup.existingClaim".to_owned()
            }
            (Self::MoveBackups, _) => "start it with --backup-to".to_owned(),
            (Self::ResetGatewayPassword, Some(Up)) => format!("run {}", up()),
            (Self::ResetGatewayPassword, _) => {
                "set a new password, and restart the gateway with it".to_owned()
            }
            (Self::UpdateGatewayPassword, Some(Up)) => format!(
                "put the new one into its gateway.json, then run {} and {}",
                cure!(at, "down"),
                up()
            ),
            (Self::UpdateGatewayPassword, _) => "restart it with the new one".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context(mode: DeploymentMode) -> CureContext {
        let dir = "/my region".to_owned();
        CureContext { dir, names_dir: true, mode: Some(mode), ..CureContext::default() }
    }

    #[test]
    fn arguments_and_directory_are_quoted() {
        assert_eq!(
            cure!(context(Servers), "leave {} --force", "a b"),
            "`strongroom leave 'a b' --force --dir '/my region'`"
        );
        assert_eq!(cure!(CureContext::default(), "status"), "`strongroom status`");
    }

    #[test]
    fn only_regions_name_the_key_of_customer_ca() {
        assert!(cure!(context(Up), "renew").contains("renew --key customerCA.key --dir"));
        assert!(cure!(context(Servers), "renew").contains("renew --dir"));
    }

    #[test]
    fn commands_that_claim_an_appliance_get_its_options() {
        let commands = ["replace a", "replace b --force", "add c", "add", "leave b"];
        let with_options = |takes_appliances_only| {
            let appliances = vec!["b".to_owned()];
            let at = CureContext { appliances, takes_appliances_only, ..context(Servers) };
            commands.map(|it| Cure::from_words(it).command_line(&at).ends_with(APPLIANCE_OPTIONS))
        };
        assert_eq!(with_options(false), [false, true, false, false, false]);
        assert_eq!(with_options(true), [true, true, true, false, false]);
    }
}
