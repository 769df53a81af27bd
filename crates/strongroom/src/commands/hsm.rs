//! `strongroom hsm`: one HSM in this process, or a local one in a process of its own.

use std::net::{IpAddr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use strongroom_description::SealSetting;
use strongroom_hsm::{
    Config, Endpoint, FirstJoinPolicy, PassphraseSource, RollbackMarker, SealConfig,
    TokenDirectoryOptions,
};
use strongroom_protocols::server::AUDIT_BYTES_MAX_DEFAULT;
use strongroom_provisioner::directory::markers;
use strongroom_provisioner::driver::API_CLUSTER_ID_VARIABLE;
use strongroom_provisioner::operations::temporary_cluster;
use strongroom_provisioner::{Result, bail, usage};
use strongroom_seal_providers::SealSettingExt;
use strongroom_vault::Personality;

use crate::commands::arguments::ModeArgument;

#[derive(Args)]
pub(crate) struct HsmOptions {
    /// The data directory, made at the first start
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// A private HSM of this user on a UNIX socket in DIR; returns when it listens
    #[arg(long, conflicts_with_all = ["listen", "provisioner"])]
    pub(crate) local: bool,
    /// With --local: exit after this many seconds without a connection
    #[arg(long, value_name = "S", default_value_t = 60)]
    pub(crate) idle_seconds: u64,
    /// The address to listen on, at ports 2223 (clients), 2224 (administration) and 2225 (HSMs)
    #[arg(long, value_name = "IP", required_unless_present = "local")]
    pub(crate) listen: Option<IpAddr>,
    /// The address at which members and clients reach this HSM, if --listen is a wildcard or behind NAT
    #[arg(long, value_name = "IP", requires = "listen")]
    pub(crate) advertise: Option<IpAddr>,
    /// Started by the `strongroom server` of this name
    #[arg(long, value_name = "NAME", requires = "listen", hide = true)]
    pub(crate) server_name: Option<String>,
    /// That server's cluster
    #[arg(long, value_name = "cluster-…", requires = "server_name", hide = true)]
    pub(crate) server_cluster_id: Option<String>,
    /// An IPv6 address to listen on, in addition to an IPv4 --listen
    #[arg(long, value_name = "IP", requires = "listen")]
    pub(crate) listen_v6: Option<Ipv6Addr>,
    /// A number that is added to all three ports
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
    /// The seal of an HSM's secrets on this machine's disk: tpm, kms:KEY, command:/PROGRAM, pkcs11:URI, passphrase or
    /// file. A service gets its passphrase from $CREDENTIALS_DIRECTORY/strongroom-passphrase
    #[arg(long, value_name = "SEAL", default_value = "file")]
    pub(crate) seal: SealSetting,
    /// While you change --seal: the kms, command or pkcs11 seal that the HSM has now
    #[arg(long, value_name = "SEAL")]
    pub(crate) previous_seal: Option<SealSetting>,
    /// With --seal passphrase: read it from this open descriptor instead of asking
    #[arg(long, value_name = "N")]
    pub(crate) passphrase_fd: Option<u32>,
    /// This HSM's id, at its first start [default: a random one]
    #[arg(long, value_name = "hsm-…")]
    pub(crate) hsm_id: Option<String>,
    /// Its cluster's id, at its first start [default: a random one]
    #[arg(long, value_name = "cluster-…")]
    pub(crate) cluster_id: Option<String>,
    /// Its cluster's id in the control plane's API
    #[arg(long, value_name = "cluster-…", env = API_CLUSTER_ID_VARIABLE, hide = true)]
    pub(crate) api_cluster_id: Option<String>,
    /// The availability zone. Clients prefer HSMs in their own zone
    #[arg(long, value_name = "ZONE", default_value = "", hide_default_value = true)]
    pub(crate) zone: String,
    /// At the first start: wait to join an existing cluster, instead of creating one
    #[arg(long, conflicts_with_all = ["local", "cluster_id"])]
    pub(crate) join: bool,
    /// With --join: only vote, and get no keys
    #[arg(long, requires = "join", conflicts_with_all = ["local", "cluster_id"])]
    pub(crate) witness: bool,
    /// At the first start of a cluster's first HSM: who may approve new HSMs
    #[arg(long, value_enum, value_name = "WHO", default_value_t = JoinPolicyArgument::Owner)]
    pub(crate) join_policy: JoinPolicyArgument,
    /// The directory with the region's backup key, which this HSM needs to restore the region's backups.
    /// A new HSM creates a missing key. Anyone who can read this directory and a backup can read the keys
    #[arg(long = "fleet", visible_alias = "backup-key-dir", value_name = "DIR")]
    pub(crate) backup_key_dir: Option<PathBuf>,
    /// Destroy this HSM's secrets when this file reads 1: a chassis switch, a GPIO's value
    #[arg(long, value_name = "FILE")]
    pub(crate) tamper_input: Option<std::path::PathBuf>,
    /// The size at which the audit log is full. You must then export and prune it
    #[arg(long, value_name = "N", default_value_t = AUDIT_BYTES_MAX_DEFAULT,
          env = "STRONGROOM_AUDIT_BYTES_MAX")]
    pub(crate) audit_bytes_max: u64,
    /// A directory on another disk in which the HSM records its progress, to detect an older copy of --dir [default: the
    /// region's, for an HSM of a region]
    #[arg(
        long = "notes",
        visible_alias = "marker-dir",
        value_name = "DIR",
        conflicts_with = "local"
    )]
    pub(crate) marker_dir: Option<PathBuf>,
    /// With --local: stay in the foreground, and log to standard error
    #[arg(long)]
    pub(crate) foreground: bool,
    /// With personality softhsm2: the abstract socket to listen on
    #[arg(long, value_name = "NAME", requires = "local", hide = true)]
    pub(crate) socket_name: Option<String>,
    /// With personality softhsm2: the umask for new tokens, in decimal
    #[arg(long, value_name = "N", default_value_t = 0o077, hide = true)]
    pub(crate) umask: u32,
    /// Started by the drill with this process id
    #[arg(long, value_name = "PID", hide = true)]
    pub(crate) exit_with: Option<u32>,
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
    /// The process that libstrongroom_softhsm2.so starts for a token directory
    #[value(hide = true)]
    Softhsm2,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum JoinPolicyArgument {
    /// The provisioner decides alone, so it could read keys. Meant for `up` on one machine
    Automatic,
    /// The owner, by a certificate under its join key
    Owner,
}

/// Runs an HSM until it is told to stop. With `--local`: until it listens, in the background.
///
/// # Errors
/// Why it did not start, or could not go on.
pub(crate) fn run(options: &HsmOptions) -> Result {
    options.exit_with.map(temporary_cluster::exit_with_parent).transpose()?;
    let starts_another = options.local && !options.foreground && !options.detached;
    if let (Some(PersonalityArgument::Softhsm2), Some(socket_name)) =
        (options.personality, &options.socket_name)
    {
        if starts_another {
            return Ok(strongroom_hsm::start_token_directory(std::env::args_os().skip(1))?);
        }
        return Ok(strongroom_hsm::serve_token_directory(&TokenDirectoryOptions {
            dir: options.dir.clone(),
            socket_name: socket_name.clone(),
            umask: options.umask,
            detached: options.detached,
        })?);
    }
    let config = config(options)?;
    if starts_another {
        strongroom_hsm::start_local(&config, std::env::args_os().skip(1))?;
    } else {
        strongroom_hsm::run(&config)?;
    }
    Ok(())
}

fn config(options: &HsmOptions) -> Result<Config> {
    let personality = match (options.personality, options.local) {
        (Some(PersonalityArgument::Token), _) | (None, true) => Personality::Token,
        (Some(PersonalityArgument::Cloudhsm), _) | (None, false) => Personality::CloudHsm,
        (Some(PersonalityArgument::Softhsm2), _) => {
            return Err(usage!(
                "personality softhsm2 is for development and tests, never for a cluster: to use it, load \
                 libstrongroom_softhsm2.so"
            ));
        }
    };
    let passphrase = options
        .passphrase_fd
        .map_or(PassphraseSource::CredentialOrPrompt, PassphraseSource::Descriptor);
    if options.seal == SealSetting::File && options.passphrase_fd.is_some() {
        bail!("--passphrase-fd requires --seal passphrase");
    }
    let seal = SealConfig {
        wanted: options.seal.spec(),
        previous: options.previous_seal.as_ref().map(SealSetting::spec),
        passphrase,
        server_cluster_id: options.server_cluster_id.clone(),
    };
    Ok(Config {
        folder: options.dir.clone(),
        endpoint: endpoint(options)?,
        advertise: options.advertise,
        server_name: options.server_name.clone(),
        personality,
        fips_mode: options.mode.map(|mode| mode == ModeArgument::Fips),
        seal,
        hsm_id: options.hsm_id.clone(),
        cluster_id: options.cluster_id.clone(),
        api_cluster_id: options.api_cluster_id.clone().unwrap_or_default(),
        zone: options.zone.clone(),
        join: options.join,
        witness: options.witness,
        join_policy: match options.join_policy {
            JoinPolicyArgument::Automatic => FirstJoinPolicy::Automatic,
            JoinPolicyArgument::Owner => FirstJoinPolicy::Owner,
        },
        backup_key_dir: options.backup_key_dir.clone(),
        tamper_input: options.tamper_input.clone(),
        audit_bytes_max: options.audit_bytes_max,
        rollback_marker: options
            .marker_dir
            .as_deref()
            .map(RollbackMarker::at)
            .or_else(|| markers::for_hsm_dir(&options.dir)),
        detached: options.detached,
    })
}

fn endpoint(options: &HsmOptions) -> Result<Endpoint> {
    if options.local {
        return Ok(Endpoint::Local { idle: Duration::from_secs(options.idle_seconds) });
    }
    let missing = || usage!("an HSM needs --listen and --provisioner, or --local");
    let address: IpAddr = options.listen.ok_or_else(missing)?;
    let provisioner: PathBuf = options.provisioner.clone().ok_or_else(missing)?;
    let (address_v6, port_offset) = (options.listen_v6, options.port_offset);
    Ok(Endpoint::Network { address, address_v6, port_offset, provisioner })
}
