//! The owner's logins as the gateways' users, and the records that those keep.

use strongroom_client::Config;
use strongroom_description::GatewayKind;
use strongroom_kit::RecoveryKit;
use strongroom_planner::gateways::password_generation;
use strongroom_protocols::server::{ServerReply, ServerRequest};
use strongroom_provisioner::client_config;
use strongroom_provisioner::directory::OwnerDir;
use strongroom_provisioner::driver::ServerClient;
use strongroom_provisioner::driver::connect_to_leader;
use strongroom_provisioner::{Result, usage};
use strongroom_wire::cure;
use zeroize::Zeroizing;

use crate::OwnerSession;

/// What it takes to log in as one kind of gateways.
pub struct GatewayLogin {
    /// The cluster.
    pub config: Config,
    /// `user:password`.
    pub pin: Zeroizing<String>,
}

impl GatewayLogin {
    pub(crate) fn new(session: &OwnerSession, kind: GatewayKind, generation: u64) -> Result<Self> {
        Ok(Self {
            config: client_config::read(&session.dir)?,
            pin: pin(&session.kit, kind, generation),
        })
    }

    /// With the password that the gateways have now.
    pub(crate) fn current(session: &OwnerSession, kind: GatewayKind) -> Result<Self> {
        Ok(Self { pin: current_pin(session, kind)?, config: client_config::read(&session.dir)? })
    }
}

/// The gateways' records in the cluster. Their form is the gateways' business, so the caller provides this.
pub trait GatewayRecords {
    /// Creates the KMS account, unless the cluster has one.
    fn create_kms_account(&self, login: GatewayLogin, account: &KmsAccount) -> Result;

    /// The cluster's KMS account.
    fn kms_account(&self, login: GatewayLogin) -> Result<KmsAccount>;

    /// Describes each access key of the KMS API and of the external key store.
    fn access_keys(&self, login: GatewayLogin) -> Result<Vec<String>>;

    /// Describes each KMIP client.
    fn kmip_clients(&self, login: GatewayLogin) -> Result<Vec<String>>;

    /// Makes a new KMIP CA, unless a call with this id has. Returns whether it did.
    fn prepare_kmip_ca(&self, login: GatewayLogin, rotation_id: &str) -> Result<bool>;

    /// Replaces the KMIP CA by that one.
    fn activate_kmip_ca(&self, login: GatewayLogin) -> Result;

    /// The certificates that KMIP clients must trust, PEM.
    fn kmip_certificates(&self, login: GatewayLogin) -> Result<String>;
}

/// The KMS account that `init` creates. Both are part of every ARN.
pub struct KmsAccount {
    /// 12 digits.
    pub id: String,
    /// The region that clients must name.
    pub region: String,
}

/// The KMS account that the owner asks `init` for.
pub struct KmsAccountSettings {
    /// Its id, if the owner has named one.
    pub id: Option<String>,
    /// The same for its region.
    pub region: Option<String>,
    /// What a new account gets otherwise.
    pub default: KmsAccount,
}

impl KmsAccountSettings {
    pub(crate) fn new_account(&self) -> KmsAccount {
        KmsAccount {
            id: self.id.clone().unwrap_or_else(|| self.default.id.clone()),
            region: self.region.clone().unwrap_or_else(|| self.default.region.clone()),
        }
    }
}

/// The `user:password` of one kind of gateways, for their owner's commands.
pub fn current_pin(session: &OwnerSession, kind: GatewayKind) -> Result<Zeroizing<String>> {
    let owner_dir = &session.dir;
    let mut description = owner_dir.description()?;
    let gateways = description.gateways(kind).take().filter(|gateways| gateways.generation > 0).ok_or_else(|| {
        let option = kind.command();
        usage!("this cluster has no {} gateways: repeat its `strongroom init` or `restore` with --{option}", option.to_uppercase())
    })?;
    let (_, status) = connect_to_leader(owner_dir, &description.hsms)?;
    let generation = password_generation(&status);
    // Another copy of the directory may have changed the password.
    let mut servers = ServerClient::all(owner_dir, &description);
    if generation != gateways.generation && !servers.any(|it| has_password(&it, kind, generation)) {
        return Err(usage!(
            "the gateways' password is due to change: run {} first",
            cure!(owner_dir, "renew")
        ));
    }
    Ok(pin(&session.kit, kind, generation))
}

/// Whether the server's gateway has the password of this generation.
fn has_password(server: &ServerClient<'_>, kind: GatewayKind, generation: u64) -> bool {
    let gateways = server.call(&ServerRequest::Describe).map(|it| it.gateways).unwrap_or_default();
    gateways.iter().any(|it| it.kind == kind && it.generation == generation)
}

/// The same for a credential with the role `gateways`. A server sends it, and records `command` in the audit log.
pub fn fetch_pin(
    owner_dir: &OwnerDir,
    kind: GatewayKind,
    command: &str,
) -> Result<Zeroizing<String>> {
    let description = owner_dir.description()?;
    let generation = password_generation(&connect_to_leader(owner_dir, &description.hsms)?.1);
    let mut failure = usage!(
        "no server runs {} with the present password: see {}",
        kind.title(),
        cure!(owner_dir, "status")
    );
    for server in ServerClient::all(owner_dir, &description) {
        // An outdated password would count towards the lock-out.
        if has_password(&server, kind, generation) {
            match server
                .open()
                .and_then(|mut it| it.call(&ServerRequest::GatewayPin(kind, command.to_owned())))
            {
                Ok(ServerReply::Pin(pin)) => return Ok(pin.into()),
                Ok(_) => {}
                Err(error) => failure = error,
            }
        }
    }
    Err(failure)
}

pub(crate) fn pin(kit: &RecoveryKit, kind: GatewayKind, generation: u64) -> Zeroizing<String> {
    Zeroizing::new(format!("{}:{}", kind.user(), *kit.gateway_password(kind, generation)))
}
