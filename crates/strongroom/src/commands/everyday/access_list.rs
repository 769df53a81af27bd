//! Reads all ways into a cluster: its users and bindings, the servers' credentials, and the gateways' clients.

use serde_json::{Value, json};
use strongroom_client::Call as _;
use strongroom_description::GatewayKind;
use strongroom_files::escape;
use strongroom_kit::callers::CallerRole;
use strongroom_kmip::KmipOwner;
use strongroom_kms::{AccountOwner, ListenerKind};
use strongroom_owner::credentials;
use strongroom_provisioner::directory::{OwnerDir, Region};
use strongroom_provisioner::{Error, Result, bail, usage};
use strongroom_wire::cure::DeploymentMode;
use strongroom_wire::message::UserReply;

use super::identity::{Identity, role_name};
use super::{print_table, suggestion};
use crate::commands::arguments::{KitOptions, Target};
use crate::commands::gateway::GatewayProcess;
use crate::commands::prompts::ClaimOptions;
use crate::commands::{gateway_records, json_output, progress};

/// One way in.
pub(super) struct AccessEntry {
    pub(super) name: String,
    pub(super) kind: AccessKind,
    /// The role, or the id of a binding or an access key.
    pub(super) id: String,
    detail: String,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AccessKind {
    User,
    Binding,
    Credential,
    KmsAccessKey,
    KmipClient,
}

impl AccessKind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Binding => "binding",
            Self::Credential => "credential",
            Self::KmsAccessKey => "kms-access-key",
            Self::KmipClient => "kmip-client",
        }
    }
}

impl AccessEntry {
    pub(super) fn to_json(&self) -> Value {
        json!({ "name": self.name, "kind": self.kind.name(), "id": self.id, "detail": self.detail })
    }
}

/// All ways in that this person can see.
#[derive(Default)]
pub(super) struct AccessList {
    pub(super) entries: Vec<AccessEntry>,
    pub(super) users: Vec<UserReply>,
    /// The applications that were added with --kms.
    pub(super) has_kms_key: Vec<String>,
    /// It holds the opened kit, so that nobody types a passphrase twice.
    gateways: Option<GatewayProcess>,
    kms: Option<AccountOwner>,
    kmip: Option<KmipOwner>,
    /// What could not be read, each with its cure.
    pub(super) unread: Vec<String>,
}

impl AccessList {
    pub(super) fn read(me: &Identity, kit: &KitOptions) -> Result<Self> {
        let (mut list, users) = (Self::default(), me.cluster.users()?);
        for user in &users {
            let facts = [
                (user.password_disabled, "no password"),
                (user.mfa, "MFA"),
                (user.quorum, "has a key for approvals"),
                (user.locked, "LOCKED"),
            ];
            let detail =
                Vec::from_iter(facts.into_iter().filter_map(|(holds, text)| holds.then_some(text)));
            list.add(&user.user, AccessKind::User, role_name(user.role()), detail.join(", "));
        }
        list.users = users;
        for it in me.cluster.client.session(0).login_trust()?.bindings {
            let role = if it.kms_role.is_empty() {
                String::new()
            } else {
                format!("KMS role {}: ", it.kms_role)
            };
            let kms = if it.kms_access_hash.is_empty() { "" } else { ", with a KMS key" };
            list.has_kms_key.extend((!kms.is_empty()).then(|| it.user.clone()));
            let source = if it.issuer.is_empty() { "key" } else { &it.issuer };
            list.add(
                &it.user,
                AccessKind::Binding,
                &it.id.to_string(),
                format!("{role}{source} {}{kms}", it.subject),
            );
        }
        let results = [
            ("operators' credentials", list.read_credentials(me)),
            ("KMS access keys", list.read_kms(me, kit)),
            ("KMIP clients", list.read_kmip(me, kit)),
        ];
        list.unread.extend(results.into_iter().filter_map(|(what, result)| {
            Some(format!("cannot read the {what}: {}", result.err()?))
        }));
        list.entries.sort_by_key(|it| (it.name.to_lowercase(), it.kind));
        json_output::set(json!({ "not-read": list.unread }));
        Ok(list)
    }

    fn add(&mut self, name: &str, kind: AccessKind, id: &str, detail: String) {
        self.entries.push(AccessEntry { name: name.to_owned(), kind, id: id.to_owned(), detail });
    }

    fn read_credentials(&mut self, me: &Identity) -> Result {
        let region = &me.cluster.region;
        region.find()?.ok_or_else(|| {
            usage!("if the cluster runs on servers, give --dir an operator's directory")
        })?;
        for it in OwnerDir::of(region)
            .map(|dir| credentials::list(&dir))
            .transpose()?
            .iter()
            .flat_map(|it| &it.credentials)
        {
            self.add(&it.name, AccessKind::Credential, &it.role, String::new());
        }
        Ok(())
    }

    /// `None` if the cluster has no such gateways.
    fn gateways(
        &mut self,
        me: &Identity,
        kind: GatewayKind,
        kit: &KitOptions,
    ) -> Result<Option<&GatewayProcess>> {
        let region = Region::at(me.cluster.region.dir());
        if self.users.iter().all(|it| it.user != kind.user()) {
            return Ok(None);
        }
        if let Some(process) = &mut self.gateways {
            process.kind = kind;
            return Ok(self.gateways.as_ref());
        }
        let has_access = match region.deployment() {
            DeploymentMode::Servers => {
                kit.is_given() || OwnerDir::new(&region).caller(CallerRole::Gateways).key.exists()
            }
            _ => region.credentials_file().exists(),
        };
        if !has_access {
            bail!("add --kit, or give --dir a `gateways` credential");
        }
        Ok(Some(self.gateways.insert(GatewayProcess::new(kind, Some(region), kit)?)))
    }

    fn read_kms(&mut self, me: &Identity, kit: &KitOptions) -> Result {
        let Some(gateways) = self.gateways(me, GatewayKind::Kms, kit)? else { return Ok(()) };
        let owner = gateways.log_in(AccountOwner::open)?;
        for (id, key) in owner.access_keys(ListenerKind::Kms).map_err(Error::other)? {
            let rights = key.application.as_ref().map_or_else(
                || format!("rights: {:?}", key.rights()),
                |_| "one key, while its binding exists".to_owned(),
            );
            self.add(&key.user, AccessKind::KmsAccessKey, &id, rights);
        }
        self.kms = Some(owner);
        Ok(())
    }

    fn read_kmip(&mut self, me: &Identity, kit: &KitOptions) -> Result {
        let Some(gateways) = self.gateways(me, GatewayKind::Kmip, kit)? else { return Ok(()) };
        let owner = gateways.log_in(KmipOwner::open)?;
        for client in owner.clients().map_err(Error::other)? {
            self.add(&client.name, AccessKind::KmipClient, &client.group, String::new());
        }
        self.kmip = Some(owner);
        Ok(())
    }

    /// Ends a way in that the servers or the gateways know.
    pub(super) fn revoke(&self, me: &Identity, entry: &AccessEntry, kit: &KitOptions) -> Result {
        match (entry.kind, &self.kms, &self.kmip) {
            (AccessKind::KmsAccessKey, Some(kms), _) => {
                kms.change_access_key(ListenerKind::Kms, &entry.id, None).map_err(Error::other)
            }
            (AccessKind::KmipClient, _, Some(kmip)) => {
                kmip.remove(&entry.name).map(drop).map_err(Error::other)
            }
            _ => self.revoke_credential(me, &entry.name, kit),
        }
    }

    fn revoke_credential(&self, me: &Identity, name: &str, kit: &KitOptions) -> Result {
        if !kit.is_given() {
            bail!("that needs the recovery kit. Repeat this command with --kit");
        }
        let (region, prompts) =
            (Region::at(me.cluster.region.dir()), kit.prompts(&ClaimOptions::default()));
        let _lock = region.lock_for_changes(&progress())?;
        let opened = self.gateways.as_ref().and_then(|it| it.target.as_ref()?.session());
        let target = opened.is_none().then(|| kit.open(region, true, &prompts)).transpose()?;
        let session = opened
            .or(target.as_ref().and_then(Target::session))
            .ok_or_else(|| usage!("this is no cluster of servers"))?;
        credentials::revoke(session, name, gateway_records::environment(&prompts, &progress()))
    }

    /// Keeps the entries of one name.
    pub(super) fn select(&mut self, name: &str) -> Result {
        let nearest = suggestion(name, self.entries.iter().map(|it| it.name.as_str()));
        self.entries.retain(|it| it.name.eq_ignore_ascii_case(name));
        if self.entries.is_empty() {
            self.warn_of_unread();
            bail!(
                "no access was found under the name {name:?}.{nearest} `strongroom access list` shows all"
            );
        }
        Ok(())
    }

    pub(super) fn print(&self) {
        json_output::set(
            json!({ "access": Value::from_iter(self.entries.iter().map(AccessEntry::to_json)) }),
        );
        let cells = |it: &AccessEntry| {
            [it.name.clone(), it.kind.name().to_owned(), it.id.clone(), it.detail.clone()]
        };
        let head = ["NAME", "KIND", "ROLE OR ID", "DETAIL"].map(str::to_owned);
        print_table(
            &Vec::from_iter([head].into_iter().chain(self.entries.iter().map(cells))),
            [64, 14, 128, 256],
        );
        self.warn_of_unread();
    }

    fn warn_of_unread(&self) {
        self.unread.iter().for_each(|it| eprintln!("! {}", escape::line(it)));
    }
}
