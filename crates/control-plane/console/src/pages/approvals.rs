//! HSMs that wait to join, and the commands that approve them. The console has no user's login, so it approves nothing.

use maud::{Markup, html};
use strongroom_files::escape::shell_quote;
use strongroom_files::hex;
use strongroom_wire::cure::DeploymentMode;
use strongroom_wire::message::{JoinPolicy, JoinRequestInfo};

use crate::context::RequestContext;
use crate::inspector::{HsmSample, StatusLevel};
use crate::model::Cluster;
use crate::reply::Result;
use crate::view::layout::{NavigationItem, Page};
use crate::view::widgets::{badge, banner, commands, fingerprint, heading};

pub(super) fn page(context: &RequestContext<'_>) -> Result<Page> {
    let cards: Vec<_> =
        context.clusters()?.iter().flat_map(|cluster| waiting_hsms(context, cluster)).collect();
    let body = html! {
        (heading("Approvals", "Approve requests in a terminal: the console cannot log in as an HSM user."))
        @if cards.is_empty() {
            (banner(StatusLevel::Good, "No HSM waits to join", "A new HSM appears here if it needs the owner's or the admins' approval."))
        }
        @for card in cards { (card) }
        (quorum_requests())
    };
    Ok(Page::live(NavigationItem::Approvals, "Approvals", body))
}

fn waiting_hsms(context: &RequestContext<'_>, cluster: &Cluster) -> Vec<Markup> {
    let health = context.health(cluster);
    let Some((status, rule)) =
        health.status().and_then(|status| Some((status, status.join_policy?)))
    else {
        return Vec::new();
    };
    match rule.policy() {
        JoinPolicy::Automatic => Vec::new(),
        JoinPolicy::Quorum => status
            .waiting
            .iter()
            .map(|request| by_admins(context, cluster, request, rule.approvals))
            .collect(),
        JoinPolicy::Owner => {
            let how = by_owner(context, cluster);
            let card = |it: &HsmSample| {
                card(
                    cluster,
                    &it.status.hsm_id,
                    &it.fingerprint,
                    "Needs the owner's approval",
                    &how,
                )
            };
            health.newcomers().map(card).collect()
        }
    }
}

fn card(cluster: &Cluster, hsm_id: &str, device_key: &[u8], state: &str, how: &Markup) -> Markup {
    html! {
        section.card.stack id={ "join-" (hex(device_key)) } {
            div.spread { h2 { (hsm_id) " waits to join " (cluster.name()) } (badge(StatusLevel::Warning, state)) }
            p { "It will get all keys. First compare this fingerprint with the one in the HSM's log, on its host:" }
            (fingerprint(device_key))
            (how)
        }
    }
}

fn by_admins(
    context: &RequestContext<'_>,
    cluster: &Cluster,
    request: &JoinRequestInfo,
    needed: u32,
) -> Markup {
    let how = html! {
        p { "Then each admin runs this, with " code { "CLOUDHSM_ROLE=admin" } " and their " code { "CLOUDHSM_PIN" } ":" }
        (commands(&[&format!("cloudhsm-cli cluster join approve --fingerprint {}", hex(&request.fingerprint))]))
        @if context.folder(cluster).is_run_by(DeploymentMode::Up) { p { "After the last approval, run " code { "strongroom up" } " again." } }
        @if !request.approved_by.is_empty() { p.hint { "Approved by " (request.approved_by.join(", ")) } }
    };
    let state = format!("{} of {needed} approvals", request.approved_by.len());
    card(cluster, &request.hsm_id, &request.fingerprint, &state, &how)
}

fn by_owner(context: &RequestContext<'_>, cluster: &Cluster) -> Markup {
    html! {
        p {
            "Then run this in the directory with " code { "customerCA.key" } ". It enrols the control plane's \
                machine for a year. \
            That machine can then add any HSM, so its operator could read the keys."
        }
        (commands(&[
            r"printf 'basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign\n' > ca.ext",
            "test -e join.key || openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out join.key",
            "openssl req -new -key join.key -subj '/CN=Strongroom join key' |",
            "    openssl x509 -req -CA customerCA.crt -CAkey customerCA.key -days 3652 -extfile ca.ext -out join.crt",
            "openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout host.key -subj /CN=host |",
            "    openssl x509 -req -CA join.crt -CAkey join.key -days 365 -extfile ca.ext | cat join.crt - > host.crt",
        ]))
        p { "Copy the two files to that machine, and install them as the control plane's user:" }
        (commands(&[&format!("install -m 600 host.key host.crt {}", shell_quote(&context.folder(cluster).cures.dir))]))
    }
}

fn quorum_requests() -> Markup {
    html! {
        section #quorum .card.stack {
            h2 { "Quorum requests" }
            p { "Under a quorum, a command with " code { "--request REASON" } " waits until enough users have approved it. \
                Log in as an HSM user to list the requests that you may approve:" }
            (commands(&["cloudhsm-cli quorum request list"]))
            p { "This shows what a request will do, and then signs it with your registered key:" }
            (commands(&["cloudhsm-cli quorum request approve 1 --sign-with approver.key"]))
        }
    }
}
