//! The command line. Nothing secret may be given on it: other processes can read it.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::region::Region;
use crate::seal::{KeyUri, SealArgument};

/// Strongroom, an open CloudHSM.
#[derive(Parser)]
#[command(name = "strongroom", version, about, after_help = AFTER_HELP)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,
}

const AFTER_HELP: &str = "Also: strongroom cloudhsm-cli …, strongroom configure-pkcs11 … (or links of \
those names to this program).\nSTRONGROOM_LOG sets what is logged: error, warn, info, debug, trace.";

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Set up and run a region on this machine, or start it again: HSMs, their owner's CA, an admin,
    /// a crypto user, keys, a first signature
    Up(UpOptions),
    /// Stop the region; its keys stay in its folder
    Down(RegionOptions),
    /// Show the state of the region and its HSMs
    Status {
        #[command(flatten)]
        region: RegionOptions,
        /// Print JSON
        #[arg(long)]
        json: bool,
        /// Add a hash of each HSM's state. HSMs at the same log index have the same hash
        #[arg(long)]
        digest: bool,
        /// Fail until `up` has finished too: for a container's health check
        #[arg(long)]
        ready: bool,
    },
    /// Print a link that signs you in to the web console
    Console(crate::console::ConsoleOptions),
    /// Restart the HSMs one by one with the installed program. Applications keep running
    Upgrade {
        #[command(flatten)]
        region: RegionOptions,
        /// Then switch on this version's new log format. After that you can't go back to an older version
        #[arg(long)]
        raise: bool,
    },
    /// Replace a failed HSM. The new one gets the keys from the others
    Replace {
        /// The HSM to remove
        #[arg(value_name = "hsm-…")]
        hsm_id: String,
        #[command(flatten)]
        region: RegionOptions,
    },
    /// Let HSMs go on with older copies of their disks, and give up the changes that those lack
    AcceptLoss {
        /// The HSMs that `up` or `status` has named
        #[arg(value_name = "hsm-…", required = true)]
        hsm_ids: Vec<String>,
        #[command(flatten)]
        region: RegionOptions,
    },
    /// Unlock an admin whom failed logins have locked, with customerCA's key
    Unlock(crate::unlock::UnlockOptions),
    /// Confirm that the clocks are right, and so release the deletions that `status` shows as held
    ConfirmClock(RegionOptions),
    /// Remove one HSM: it hands over its work, destroys its secrets and signs a receipt
    Leave {
        /// The HSM to remove
        #[arg(value_name = "hsm-…")]
        hsm_id: String,
        #[command(flatten)]
        region: RegionOptions,
    },
    /// Destroy one HSM's secrets at once, as a tamper input does; `replace` makes a new one
    Zeroise {
        /// The HSM to zeroise
        #[arg(value_name = "hsm-…")]
        hsm_id: String,
        #[command(flatten)]
        region: RegionOptions,
        /// Do it even if no other HSM has the keys. You lose them for ever
        #[arg(long)]
        force: bool,
    },
    /// Rebuild the cluster from the surviving HSMs, after you have lost the majority for good
    Recover(RecoverOptions),
    /// Save the intact keys and users of a lone HSM or local token whose store is damaged
    Salvage(crate::salvage::SalvageOptions),
    /// Find out why programs on this machine can't use their keys. Checks name resolution, ports, security group,
    /// certificates, clock, version, login, key availability
    Doctor(crate::doctor::DoctorOptions),
    /// Renew customerCA's certificate with the same key, and clusters' certificates that expire within 90 days.
    /// Nothing restarts
    Renew(crate::renew::RenewOptions),
    /// Print what a shell needs to use the region: eval "$(strongroom env)"
    Env {
        #[command(flatten)]
        region: RegionOptions,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Export, verify and search the audit logs of HSMs
    #[command(subcommand)]
    Audit(crate::audit::AuditCommand),
    /// Make a report for a PCI DSS or HIPAA review from exported audit logs
    Report(crate::report::ReportOptions),
    /// Check a key's attestation
    #[command(subcommand)]
    Attest(crate::attest::AttestCommand),
    /// Import keys and certificates from SoftHSM2, from files or from AWS CloudHSM
    Import(crate::import::ImportOptions),
    /// Create, inspect and test backups, and restore them with their key holders
    #[command(subcommand)]
    Backup(crate::backup::BackupCommand),
    /// Run one HSM
    Hsm(HsmOptions),
    /// Run a region's control plane: AWS's CloudHSM API, and the HSMs that it is asked for
    Control(ControlOptions),
    /// Run a gateway for AWS's KMS API, its external key store or Kubernetes; or manage its access keys
    Kms(Box<crate::kms::KmsOptions>),
    /// Run, enrol, list or remove hosts: machines that run HSMs for a control plane
    #[command(subcommand)]
    Host(crate::host::HostCommand),
    /// Print the version
    Version,
    /// Asks a token for an HSM's seal key
    #[command(hide = true)]
    SealHelper { uri: KeyUri, cluster_id: String },
    /// The part of `up` that uses the region as a program does: keys and a signature, by PKCS#11
    #[command(hide = true)]
    FirstUse {
        #[arg(long)]
        dir: PathBuf,
    },
}

#[derive(Args)]
pub(crate) struct RegionOptions {
    /// The region's folder [default: $STRONGROOM_DIR, else region beside the build, else
    /// ~/.local/share/strongroom/region]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

impl RegionOptions {
    /// Whether a folder was named on the command line.
    pub(crate) fn is_given(&self) -> bool {
        self.dir.is_some()
    }

    pub(crate) fn region(&self) -> Region {
        match &self.dir {
            Some(dir) => Region::at(dir),
            None => Region::default(),
        }
    }
}

#[derive(Args)]
pub(crate) struct UpOptions {
    #[command(flatten)]
    pub(crate) region: RegionOptions,
    /// The number of HSMs, 1 to 28. The region grows or shrinks to match [default: as many as it has; 3 for a new one]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=28))]
    pub(crate) hsms: Option<u8>,
    /// With two HSMs, add a third voter without keys, so that changes go on if one HSM is lost. It leaves when the
    /// number of HSMs changes
    #[arg(long)]
    pub(crate) witness: bool,
    /// Stay until the region is told to stop (SIGTERM, Ctrl-C, strongroom down)
    #[arg(long)]
    pub(crate) foreground: bool,
    /// Don't set up or start the KMS gateway
    #[arg(long, env = "STRONGROOM_NO_KMS", value_parser = clap::builder::FalseyValueParser::new())]
    pub(crate) no_kms: bool,
    /// The first HSM's address; the others get neighbouring ones. Moves a region that is down [default: its last
    /// address, else 127.0.1.10]
    #[arg(long, value_name = "IP")]
    pub(crate) address: Option<IpAddr>,
    /// The HSMs' seal from their next start on: file, passphrase, or the pkcs11: URI of a key in another token. The
    /// passphrase comes from $CREDENTIALS_DIRECTORY/strongroom-passphrase [default: unchanged; file for a new region]
    #[arg(long, value_name = "SEAL")]
    pub(crate) seal: Option<SealArgument>,
    /// The mode of a new region's cluster. You can't change it later [default: NON_FIPS]
    #[arg(long, value_enum, value_name = "MODE", ignore_case = true)]
    pub(crate) mode: Option<ModeArgument>,
    /// Added to ports 2223 and 2224, as with --address [default: its last value, else 0]
    #[arg(long, value_name = "N")]
    pub(crate) port_offset: Option<u16>,
    /// For tests alone: a new region's users, admin and crypto_user, get the password `test-password`
    #[arg(long, env = "STRONGROOM_TEST_CREDENTIALS",
          value_parser = clap::builder::FalseyValueParser::new())]
    pub(crate) test_credentials: bool,
}

#[derive(Args)]
pub(crate) struct RecoverOptions {
    #[command(flatten)]
    pub(crate) region: RegionOptions,
    /// The HSMs to go on with [default: those that answer]
    #[arg(long, value_name = "hsm-…", value_delimiter = ',')]
    pub(crate) survivors: Vec<String>,
    /// Sign with this private key: a PEM file of P-256, P-384 or RSA
    #[arg(long, value_name = "FILE")]
    pub(crate) sign_with: Vec<PathBuf>,
    /// A signature that was made elsewhere: the public key's PEM file, a colon, the signature's file
    #[arg(long, value_name = "FILE:FILE")]
    pub(crate) signature: Vec<String>,
}

#[derive(Args)]
pub(crate) struct ControlOptions {
    #[command(flatten)]
    pub(crate) region: RegionOptions,
    /// The region file: accounts, access keys, networks, quotas [default:
    /// DIR/control/region.json]
    #[arg(long, value_name = "FILE")]
    pub(crate) region_file: Option<PathBuf>,
    /// The seal of an HSM's secrets on this machine's disk: file, passphrase, or the pkcs11: URI of a key in another
    /// token. A service gets its passphrase from $CREDENTIALS_DIRECTORY/strongroom-passphrase
    #[arg(long, value_name = "SEAL", default_value = "file")]
    pub(crate) seal: SealArgument,
    /// The address on which the API listens
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:8550")]
    pub(crate) listen: SocketAddr,
    /// Started by another Strongroom process
    #[arg(long, hide = true)]
    pub(crate) detached: bool,
}

#[derive(Args)]
pub(crate) struct HsmOptions {
    /// The data folder, made at the first start
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// A private HSM of this user on a UNIX socket in DIR; returns when it listens
    #[arg(long, conflicts_with_all = ["listen", "provisioner"])]
    pub(crate) local: bool,
    /// With --local: end after this many seconds without a connection
    #[arg(long, value_name = "S", default_value_t = 60)]
    pub(crate) idle_seconds: u64,
    /// The address to listen on, at ports 2223 (clients), 2224 (administration) and 2225 (HSMs)
    #[arg(long, value_name = "IP", required_unless_present = "local")]
    pub(crate) listen: Option<IpAddr>,
    /// Beside an IPv4 address: an IPv6 address to listen on too
    #[arg(long, value_name = "IP", requires = "listen")]
    pub(crate) listen_v6: Option<Ipv6Addr>,
    /// Added to the ports
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) port_offset: u16,
    /// PEM file: the certificate whose key may administer this HSM
    #[arg(long, value_name = "FILE", required_unless_present = "local")]
    pub(crate) provisioner: Option<PathBuf>,
    /// The kind of token that programs see [default: cloudhsm; with --local: token]
    #[arg(long, value_enum)]
    pub(crate) personality: Option<PersonalityArgument>,
    /// The mode of the cluster that this HSM creates. You can't change it later [default: NON_FIPS]
    #[arg(long, value_enum, value_name = "MODE", ignore_case = true)]
    pub(crate) mode: Option<ModeArgument>,
    /// The seal of an HSM's secrets on this machine's disk: file, passphrase, or the pkcs11: URI of a key in another
    /// token. A service gets its passphrase from $CREDENTIALS_DIRECTORY/strongroom-passphrase
    #[arg(long, value_name = "SEAL", default_value = "file")]
    pub(crate) seal: SealArgument,
    /// With --seal passphrase: read it from this open descriptor instead of asking
    #[arg(long, value_name = "N")]
    pub(crate) passphrase_fd: Option<u32>,
    /// This HSM's id, at its first start [default: a random one]
    #[arg(long, value_name = "hsm-…")]
    pub(crate) hsm_id: Option<String>,
    /// Its cluster's id, at its first start [default: a random one]
    #[arg(long, value_name = "cluster-…")]
    pub(crate) cluster_id: Option<String>,
    /// The availability zone. Clients prefer HSMs in their own zone
    #[arg(long, value_name = "ZONE", default_value = "", hide_default_value = true)]
    pub(crate) zone: String,
    /// At the first start: wait for a cluster that lets this HSM in, instead of making one
    #[arg(long, conflicts_with_all = ["local", "cluster_id"])]
    pub(crate) join: bool,
    /// With --join: only vote, and get no keys
    #[arg(long, requires = "join")]
    pub(crate) witness: bool,
    /// At the first start of a cluster's first HSM: who may let others join
    #[arg(long, value_enum, value_name = "WHO", default_value_t = JoinPolicyArgument::Owner)]
    pub(crate) join_policy: JoinPolicyArgument,
    /// The folder with the region's backup key, which this HSM needs to restore the region's backups.
    /// A new HSM creates a missing key. Anyone who can read this folder and a backup can read the keys
    #[arg(long, value_name = "DIR")]
    pub(crate) fleet: Option<PathBuf>,
    /// Destroy this HSM's secrets when this file reads 1: a chassis switch, a GPIO's value
    #[arg(long, value_name = "FILE")]
    pub(crate) tamper_input: Option<std::path::PathBuf>,
    /// The size at which the audit log is full. You must then export and prune it
    #[arg(long, value_name = "N", default_value_t = 16 * 1024 * 1024 * 1024,
          env = "STRONGROOM_AUDIT_BYTES_MAX")]
    pub(crate) audit_bytes_max: u64,
    /// A folder on another disk in which the HSM records its progress, to detect an older copy of --dir [default: the
    /// region's, for an HSM of a region]
    #[arg(long, value_name = "DIR", conflicts_with = "local")]
    pub(crate) notes: Option<PathBuf>,
    /// With --local: do not return, and log here
    #[arg(long)]
    pub(crate) foreground: bool,
    /// Started by another Strongroom process
    #[arg(long, hide = true)]
    pub(crate) detached: bool,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum PersonalityArgument {
    /// PIN user:password, one slot, no C_InitToken
    Cloudhsm,
    /// Plain PINs, C_InitToken, C_InitPIN
    Token,
}

/// A cluster's mode, as AWS's API has it.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ModeArgument {
    /// The rules that CloudHSM has in FIPS mode; the software is not validated
    #[value(name = "FIPS")]
    Fips,
    /// All mechanisms
    #[value(name = "NON_FIPS")]
    NonFips,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum JoinPolicyArgument {
    /// The provisioner decides alone, so it could read keys. Meant for `up` on one machine
    Automatic,
    /// The owner, by a certificate under its join key
    Owner,
}

/// Parses bytes as tools print them: `0a1b`, `0x0a1b` or `0A:1B`.
pub(crate) fn hex_bytes(text: &str) -> Result<Box<[u8]>, &'static str> {
    let digits = text.trim_start_matches("0x").replace(':', "");
    strongroom_files::from_hex(&digits)
        .filter(|_| !digits.is_empty())
        .ok_or("give pairs of hexadecimal digits, as in 0x01ab")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn an_hsm_on_the_network_needs_an_address_and_a_provisioner() {
        let parse = |line: &str| Arguments::try_parse_from(line.split_whitespace()).is_ok();
        assert!(!parse("strongroom hsm --dir D"));
        assert!(!parse("strongroom hsm --dir D --listen 127.0.1.10"));
        assert!(parse("strongroom hsm --dir D --listen 127.0.1.10 --provisioner P"));
        assert!(parse(
            "strongroom hsm --dir D --listen 127.0.1.10 --provisioner P --join --witness"
        ));
        assert!(!parse("strongroom hsm --dir D --listen 127.0.1.10 --provisioner P --witness"));
        assert!(!parse("strongroom hsm --local --dir D --join"));
        assert!(parse("strongroom hsm --local --dir D"));
        assert!(!parse("strongroom hsm --local --dir D --listen 127.0.1.10"));
    }
}
