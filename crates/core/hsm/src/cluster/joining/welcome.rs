//! The joining HSM's side: it checks a member's welcome against its invitation, and becomes a member.

use std::sync::Arc;
use std::time::SystemTime;

use rcgen::PublicKeyData as _;
use strongroom_cluster::DeviceKeyHash;
use strongroom_pki::Certificate;
use strongroom_store::ClusterSecrets;
use strongroom_vault::Replicator as _;
use strongroom_wire::joining::{WELCOME_INFO, WelcomeMessage};

use crate::certificates::{P256Key, check_cluster_certificate};
use crate::data_dir::membership::Membership;
use crate::hsm::invitation::Invitation;
use crate::hsm::{Hsm, Member, MembershipState};
use crate::lock;

/// Accepts a welcome: a new HSM becomes a member, and a member learns the current members. It stores everything first,
/// so a crash loses nothing. A welcome can be repeated.
///
/// # Errors
/// The reason for the refusal.
pub(crate) fn accept_welcome(
    hsm: &Arc<Hsm>,
    from: &DeviceKeyHash,
    message: &WelcomeMessage,
) -> Result<(), String> {
    let invitation = match hsm.membership_state() {
        MembershipState::Waiting(Some(invitation)) => invitation,
        MembershipState::Waiting(None) => {
            return Err("the provisioner has not told this HSM to join a cluster".to_owned());
        }
        MembershipState::Member(member)
            if member.membership.cluster_id == message.cluster_id
                && member.membership.node().0 == message.node =>
        {
            return update_members(hsm, &member, from, message);
        }
        MembershipState::Member(_) => {
            return Err(
                "this HSM is already a member, with another cluster id or node number".to_owned()
            );
        }
        MembershipState::Retired(why) => return Err(why.to_owned()),
    };
    let device = hsm.device.as_ref().ok_or("a local HSM cannot join a cluster")?;
    if !invitation.welcomers.contains(from) {
        return Err("the provisioner's Join request does not list the admitting member".to_owned());
    }
    if message.cluster_id != invitation.cluster_id || message.node == 0 {
        return Err("this HSM was told to join another cluster".to_owned());
    }
    let membership = Membership::welcomed(
        message.cluster_id.clone(),
        message.node,
        device.witness,
        &message.members,
    );
    let secrets = if device.witness { None } else { Some(open_secrets(hsm, message)?) };
    if let Some(secrets) = &secrets {
        check_owner(&invitation, message, secrets)?;
    }
    // Save the membership first. Without secrets, only a witness acts on it.
    membership.save(hsm.path()).map_err(|e| e.to_string())?;
    if let Some(secrets) = secrets {
        hsm.secrets.adopt(secrets).map_err(|e| e.to_string())?;
    }
    hsm.start_member(membership).map_err(|e| e.to_string())?;
    tracing::info!(cluster = message.cluster_id, node = message.node, "joined the cluster");
    Ok(())
}

/// Accepts the member list if the invitation names the sender. A repeated welcome changes nothing.
fn update_members(
    hsm: &Hsm,
    member: &Member,
    from: &DeviceKeyHash,
    message: &WelcomeMessage,
) -> Result<(), String> {
    let invitation = lock(&member.invitation).clone();
    let Some(invitation) = invitation.filter(|invited| invited.welcomers.contains(from)) else {
        return Ok(());
    };
    if member.node.state().read().is_revoked(from) {
        return Err("the admitting member has been removed from the cluster".to_owned());
    }
    if !member.membership.witness {
        // Only a holder of the cluster's secrets may send this.
        let secrets = open_secrets(hsm, message)?;
        let own = hsm.secrets.cluster().map_err(|e| e.to_string())?;
        if secrets.masking_domain != own.masking_domain || secrets.epoch() < own.epoch() {
            return Err(
                "the received secrets belong to another cluster, or are older than this HSM's"
                    .to_owned(),
            );
        }
        check_owner(&invitation, message, &secrets)?;
    }
    tracing::info!("received the list of members");
    member.node.introduce(message.members.clone());
    Ok(())
}

fn open_secrets(hsm: &Hsm, message: &WelcomeMessage) -> Result<ClusterSecrets, String> {
    let device = hsm.device.as_ref().ok_or("a local HSM cannot join a cluster")?;
    let bound = message.bound(device.identity.key());
    let opened =
        hsm.secrets.sealing_key.open(WELCOME_INFO, &bound, &message.sealed_secrets).map_err(
            |_| "the cluster's secrets were encrypted for another HSM or node number".to_owned(),
        )?;
    ClusterSecrets::from_bytes(opened.as_bytes()).map_err(|e| e.to_string())
}

/// If the owner is known, checks that the cluster's certificate covers a key in the secrets and is under the owner's
/// customerCA.
fn check_owner(
    invitation: &Invitation,
    message: &WelcomeMessage,
    secrets: &ClusterSecrets,
) -> Result<(), String> {
    let Some(anchor) = &invitation.trust_anchor else { return Ok(()) };
    let certificate = Certificate::from_der(&message.cluster_certificate).map_err(|_| {
        "this HSM was given a customerCA, but the cluster is not initialised yet".to_owned()
    })?;
    let key = (1..=secrets.generation())
        .rev()
        .filter_map(|generation| secrets.cluster_key(generation))
        .filter_map(|pkcs8| P256Key::from_pkcs8("cluster key", pkcs8).ok())
        .map(|key| key.subject_public_key_info())
        .find(|key| *key == certificate.public_key)
        .ok_or("the cluster's certificate does not match any key in the received secrets")?;
    check_cluster_certificate(
        &key,
        &message.cluster_id,
        &message.cluster_certificate,
        anchor,
        SystemTime::now(),
    )
    .map_err(|e| e.to_string())
}
