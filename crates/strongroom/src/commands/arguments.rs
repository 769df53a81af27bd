//! Options and value parsers that several commands share.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use serde_json::json;
use strongroom_client::config::{Config, ConnectTarget};
use strongroom_files::text;
use strongroom_kit::RecoveryKit;
use strongroom_owner::OwnerSession;
use strongroom_owner::directory;
use strongroom_planner::membership::RefreshOutcome;
use strongroom_provisioner::directory::{ClusterDir, OwnerDir, Region, copies, read_file};
use strongroom_provisioner::{Error, Progress, Result, bail, certificates};
use strongroom_wire::cure::DeploymentMode;

use super::json_output;
use super::prompts::{ClaimOptions, TerminalPrompts};

#[derive(Args)]
pub(crate) struct RegionOptions {
    /// The region's directory [default: $STRONGROOM_DIR, else target/region for a build from source, else
    /// ~/.local/share/strongroom/region]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

impl RegionOptions {
    pub(crate) fn region(&self) -> Region {
        match &self.dir {
            Some(dir) => Region::at(dir),
            None => Region::default(),
        }
    }

    /// For a command that falls back to the client's own configuration: with `--dir`, that could be another cluster's.
    pub(crate) fn region_for_client(&self) -> Result<Region> {
        let region = self.region();
        if let Some(dir) = self.dir.as_ref().filter(|_| !region.client_config().exists()) {
            bail!(
                "{} has no cluster's client.json: check --dir, or leave it out to use STRONGROOM_CONFIG",
                dir.display()
            );
        }
        Ok(region)
    }

    fn non_server_region(&self) -> Result<Region> {
        let region = self.region();
        region.check_not_server().map(|()| region)
    }

    /// For a command that acts on the HSMs, which must not be those of the directory's original.
    pub(crate) fn checked_region(&self) -> Result<Region> {
        let region = self.non_server_region()?;
        copies::check(&region).map(|()| region)
    }

    /// For a command that starts or stops processes itself, which it can't on servers.
    pub(crate) fn local_region(&self) -> Result<Region> {
        let region = self.non_server_region()?;
        if OwnerDir::of(&region).is_some() {
            bail!(
                "{} is the directory of a cluster of servers, and this command is not for those. Each server starts and \
                 stops with its own service; `strongroom recover` continues without servers that are lost or behind",
                region.dir().display()
            );
        }
        Ok(region)
    }
}

/// What a command's `--dir` has turned out to be.
pub(crate) enum Target {
    /// A region, or one cluster of its control plane.
    Region(Region),
    /// A cluster of servers, for its operator or viewer.
    Servers(OwnerDir),
    /// The same with the opened recovery kit.
    Owner(Box<OwnerSession>),
}

impl Target {
    pub(crate) fn dir(&self) -> &ClusterDir {
        match self {
            Self::Region(region) => region,
            Self::Servers(dir) => dir,
            Self::Owner(session) => &session.dir,
        }
    }

    pub(crate) fn servers(&self) -> Option<&OwnerDir> {
        match self {
            Self::Region(_) => None,
            Self::Servers(dir) => Some(dir),
            Self::Owner(session) => Some(&session.dir),
        }
    }

    pub(crate) fn session(&self) -> Option<&OwnerSession> {
        match self {
            Self::Region(_) | Self::Servers(_) => None,
            Self::Owner(session) => Some(session),
        }
    }

    pub(crate) fn kit(&self) -> Option<&RecoveryKit> {
        self.session().map(|session| &session.kit)
    }
}

#[derive(Args)]
pub(crate) struct KitOptions {
    /// For a cluster of servers: its recovery kit, which also rebuilds a lost --dir [default: DIR/recovery-kit]
    #[arg(long, global = true, value_name = "FILE")]
    kit: Option<PathBuf>,
    /// A file whose first line is the kit's passphrase [default: ask, if the kit is needed]
    #[arg(long, global = true, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// For a kit with holders: one holder's share, and a file with its passphrase. Repeat it for each [default: ask]
    #[arg(long = "share", global = true, value_name = "FILE[=FILE]", value_parser = super::holders::share_source)]
    kit_shares: Vec<strongroom_owner::ShareSource>,
}

impl KitOptions {
    /// Whether the command line names the kit or its passphrase.
    pub(crate) fn is_given(&self) -> bool {
        self.named_file().is_some() || self.passphrase_file.is_some()
    }

    pub(crate) fn file(&self, owner_dir: &OwnerDir) -> PathBuf {
        self.named_file().unwrap_or_else(|| owner_dir.kit_file())
    }

    /// Each share has the encrypted kit too.
    pub(crate) fn named_file(&self) -> Option<PathBuf> {
        self.kit.clone().or_else(|| self.kit_shares.first().map(|it| it.file.clone()))
    }

    pub(crate) fn prompts(&self, claim: &ClaimOptions) -> TerminalPrompts {
        let mut prompts = TerminalPrompts::new(self.passphrase_file.clone(), claim.clone());
        prompts.shares.clone_from(&self.kit_shares);
        prompts
    }

    /// For a cluster of servers: rebuilds its directory if that is lost, opens the kit if it `is_needed`, and brings the
    /// list of members up to date. Any other region is returned as it is.
    pub(crate) fn open(
        &self,
        region: Region,
        is_needed: bool,
        prompts: &TerminalPrompts,
    ) -> Result<Target> {
        Ok(self.open_and_refresh(region, (is_needed, false), prompts)?.0)
    }

    fn open_and_refresh(
        &self,
        region: Region,
        (is_needed, is_dry_run): (bool, bool),
        prompts: &TerminalPrompts,
    ) -> Result<(Target, RefreshOutcome)> {
        let owner_dir = OwnerDir::new(&region).with_dry_run(is_dry_run);
        let file = self.file(&owner_dir);
        if (self.named_file().is_some() || file.exists()) && region.find()?.is_none() {
            let session = directory::open_kit(&owner_dir, &file, prompts)?;
            // Standard output may be for a shell or a program.
            let progress = Progress::new(|line| {
                eprintln!("{}", strongroom_files::escape::lines(&line.to_string()))
            });
            directory::rebuild(&session, &[], &progress)?;
            return Ok((Target::Owner(session.into()), RefreshOutcome::Confirmed));
        }
        if region.deployment() != DeploymentMode::Servers {
            if is_dry_run {
                bail!(
                    "--dry-run is only for a cluster of servers, and {} is not the directory of one",
                    region.dir().display()
                );
            }
            copies::check(&region)?;
            return Ok((Target::Region(region), RefreshOutcome::Confirmed));
        }
        if !is_needed {
            return directory::refresh(&owner_dir)
                .map(|outcome| (Target::Servers(owner_dir), outcome));
        }
        let session = directory::open_kit(&owner_dir, &file, prompts)?;
        directory::refresh(&session.dir).map(|outcome| (Target::Owner(session.into()), outcome))
    }
}

/// The option of the commands that are planned.
#[derive(Args, Clone, Copy, Default)]
pub(crate) struct PlanOptions {
    /// For a cluster of servers: print the steps, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

impl PlanOptions {
    /// Reports for `--json` whether this is a dry run. Its steps follow.
    pub(crate) fn report(self) {
        json_output::set(json!({ "dry-run": self.dry_run }));
        if self.dry_run {
            json_output::set(json!({ "steps": [] }));
        }
    }
}

/// The directory of a region, or of a cluster of servers.
#[derive(Args)]
pub(crate) struct ClusterOptions {
    #[command(flatten)]
    region: RegionOptions,
    #[command(flatten)]
    pub(crate) kit: KitOptions,
}

impl ClusterOptions {
    /// For a command that can't reach a key, and so needs no kit.
    pub(crate) fn open(&self) -> Result<Target> {
        self.kit.open(self.region.non_server_region()?, false, &self.prompts())
    }

    /// Waits for other commands that change the members. Take it before the directory is read.
    pub(crate) fn lock_for_changes(&self) -> Result<Option<std::fs::File>> {
        let region = self.region.non_server_region()?;
        // A lost directory is yet to be rebuilt from the kit, and a wrong one gets no file.
        let is_known = region.find().is_ok_and(|found| found.is_some())
            || OwnerDir::new(&region).kit_file().exists();
        is_known.then(|| region.lock_for_changes(&super::progress())).transpose()
    }

    /// The same, unless it is a dry run.
    pub(crate) fn lock_for_plan(&self, plan: PlanOptions) -> Result<Option<std::fs::File>> {
        if plan.dry_run { Ok(None) } else { self.lock_for_changes() }
    }

    /// For a command that needs the kit of a cluster of servers.
    pub(crate) fn open_as_owner(&self, prompts: &TerminalPrompts) -> Result<Target> {
        self.kit.open(self.region.non_server_region()?, true, prompts)
    }

    /// For a command that changes or restarts the members, and so must know them all.
    pub(crate) fn open_for_changes(
        &self,
        needs_kit: bool,
        plan: PlanOptions,
        prompts: &TerminalPrompts,
    ) -> Result<Target> {
        match self.kit.open_and_refresh(
            self.region.non_server_region()?,
            (needs_kit, plan.dry_run),
            prompts,
        )? {
            (_, RefreshOutcome::Outdated(refusal)) => Err(Error::Plan(refusal)),
            (target, _) => Ok(target),
        }
    }

    /// For a command that is only for the owner of servers.
    pub(crate) fn open_session(&self, prompts: &TerminalPrompts) -> Result<OwnerSession> {
        self.open_planned_session(PlanOptions::default(), prompts)
    }

    /// The same for one that may be a dry run.
    pub(crate) fn open_planned_session(
        &self,
        plan: PlanOptions,
        prompts: &TerminalPrompts,
    ) -> Result<OwnerSession> {
        match self.open_for_changes(true, plan, prompts)? {
            Target::Owner(session) => Ok(*session),
            other => Err(not_of_servers(other.dir())),
        }
    }

    /// The directory, which must be that of a cluster of servers.
    pub(crate) fn owner_dir(&self) -> Result<OwnerDir> {
        let region = self.region.non_server_region()?;
        OwnerDir::of(&region).ok_or_else(|| not_of_servers(&region))
    }

    /// The prompts of a command that claims no server.
    pub(crate) fn prompts(&self) -> TerminalPrompts {
        self.kit.prompts(&ClaimOptions::default())
    }
}

pub(super) fn not_of_servers(dir: &ClusterDir) -> Error {
    Error::Usage(format!(
        "{} is not the directory of a cluster of servers: name that with --dir",
        dir.dir().display()
    ))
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

/// The certificate that `--ca` names, in DER. A client may have no other file than its client.json, so that counts too.
pub(crate) fn read_ca(path: &Path) -> Result<Vec<u8>, Error> {
    let is_json = |file: &[u8]| text::decode(file).is_ok_and(|it| it.trim_start().starts_with('{'));
    // Only a regular file is accepted as a configuration.
    if !path.is_file() || !read_file(path, |file| Ok(is_json(file)))? {
        return Ok(certificates::read_certificate(path)?.to_vec());
    }
    let wanted = std::env::var("STRONGROOM_CLUSTER").ok();
    match Config::read_for(path, wanted.as_deref())?.target {
        ConnectTarget::Cluster(cluster) => Ok(cluster.hsm_ca.certificate()?.der().to_vec()),
        _ => Err(Error::file(path)("names a local HSM, which has no CA: give customerCA.crt")),
    }
}

/// Parses bytes as tools print them: `0a1b`, `0x0a1b` or `0A:1B`.
pub(crate) fn hex_bytes(text: &str) -> Result<Box<[u8]>, &'static str> {
    let digits = text.trim_start_matches("0x").replace(':', "");
    strongroom_files::from_hex(&digits)
        .filter(|_| !digits.is_empty())
        .ok_or("expected pairs of hexadecimal digits, as in 0x01ab")
}
