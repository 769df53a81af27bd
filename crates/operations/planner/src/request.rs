//! What the owner asks for.

use strongroom_description::{GatewayKind, ServerLocation};

use crate::ApplianceRequest;

/// One command.
#[derive(Clone, Debug)]
pub struct Request {
    /// The command and its arguments.
    pub command: Command,
    /// Whether the recovery kit is open. An operator's `leave` and `upgrade` work without it.
    pub has_kit: bool,
    /// With `--appliance`.
    pub appliances: Option<ApplianceRequest>,
    /// Whether an option changes the appliances' settings.
    pub has_settings: bool,
}

impl From<Command> for Request {
    /// Without the kit, and without options for appliances.
    fn from(command: Command) -> Self {
        Self { command, has_kit: false, appliances: None, has_settings: false }
    }
}

/// The commands that are planned.
#[derive(Clone, Debug)]
pub enum Command {
    /// `init`.
    Init(SetupRequest),
    /// `restore`.
    Restore(SetupRequest),
    /// `add`. A server that is a member already is known by this name from now on.
    Add(Vec<ServerLocation>),
    /// `replace`.
    Replace {
        /// A server's name, or its HSM's id.
        old: String,
        /// Without it, a new machine of the same name.
        new: Option<ServerLocation>,
        /// The cluster takes no receipt from the old one, and gets a new key.
        force: bool,
    },
    /// `replace` in a region: the successor runs at the same address.
    ReplaceInRegion {
        /// The HSM's id.
        old: String,
        /// The id of the new one.
        successor: String,
        /// As for [`Command::Replace`].
        force: bool,
    },
    /// `leave`.
    Leave {
        /// A server's name, or its HSM's id.
        hsm: String,
        /// As for [`Command::Replace`].
        force: bool,
    },
    /// `renew`.
    Renew(Option<ReclaimRequest>),
    /// `upgrade`.
    Upgrade {
        /// Whether the servers are restarted first.
        restart: bool,
        /// Whether the log then uses the new version's features.
        raise: bool,
    },
    /// Before a region's `upgrade`: starts the HSMs that an interrupted one has stopped.
    ResumeRestarts,
    /// `kit rotate`.
    RotateKit {
        /// The new kit's file, for messages.
        file: String,
        /// Whether an earlier command has written it.
        is_saved: bool,
    },
    /// `kit rotate --finish`.
    FinishRotation,
    /// `appliance set`, for the servers with these names or HSMs, or for all.
    SetAppliances(Vec<String>),
    /// Makes the cluster match the directory: `up`, a control plane's task, and the end of `recover`.
    Reconcile,
    /// After `credential revoke`: gives the gateways their present password.
    UpdateGateways,
}

impl Command {
    /// The HSM that it removes by force.
    pub(crate) fn suspect(&self) -> Option<String> {
        match self {
            Self::Replace { old: name, force: true, .. }
            | Self::ReplaceInRegion { old: name, force: true, .. }
            | Self::Leave { hsm: name, force: true } => Some(name.clone()),
            _ => None,
        }
    }
}

/// The arguments of `init` and `restore`.
#[derive(Clone, Debug, Default)]
pub struct SetupRequest {
    /// The servers. The first begins the cluster.
    pub servers: Vec<ServerLocation>,
    /// The gateways that each server gets, with more names for their certificates.
    pub gateways: Vec<(GatewayKind, Vec<String>)>,
    /// Whether `client.json` pins the cluster's key.
    pub pin: bool,
    /// Whether this command has generated the kit.
    pub has_new_kit: bool,
    /// Whether this command has rebuilt the directory from a running cluster.
    pub is_rebuilt: bool,
    /// Whether the owner confirms each server's fingerprint, as for `add`.
    pub confirms_servers: bool,
}

/// `renew --reclaim`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReclaimRequest {
    /// A sequence that the new one must exceed.
    pub above: Option<u64>,
}
