//! The first start: from no cluster to a signature.
//!
//! The page stores no progress. It reads the step from the cluster's state, so you can do any step with AWS's CLI instead.

use maud::{Markup, html};
use strongroom_files::hex;
use strongroom_wire::PORT_CLIENTS;

use crate::context::RequestContext;
use crate::health::ClusterView;
use crate::inspector::StatusLevel;
use crate::model::{Cluster, Hsm};
use crate::reply::{Download, PageError, Result};
use crate::view::forms;
use crate::view::layout::{NavigationItem, Page};
use crate::view::widgets::{badge, banner, commands, fingerprint, heading, waiting};

#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum SetupStep {
    Create,
    StartHsm,
    Compare,
    Certify,
    Activate,
    Use,
    Finished,
}

const STEPS: [(SetupStep, &str); 6] = [
    (SetupStep::Create, "Create the cluster"),
    (SetupStep::StartHsm, "Start its first HSM"),
    (SetupStep::Compare, "Compare the fingerprint"),
    (SetupStep::Certify, "Sign the request, and upload the certificate"),
    (SetupStep::Activate, "Activate the cluster"),
    (SetupStep::Use, "Make a first signature"),
];

pub(super) fn first_page(context: &RequestContext<'_>) -> Page {
    let title = "Set up a cluster";
    let body = html! {
        (heading(title, "Six steps to your first signature. You need a terminal with Strongroom and OpenSSL."))
        (steps(SetupStep::Create, &forms::new_cluster(context, None)))
    };
    Page::still(NavigationItem::Clusters, title, body)
}

pub(super) fn page(context: &RequestContext<'_>, cluster: &Cluster) -> Result<Page> {
    let (step, content) = current_step(context, cluster)?;
    let title = format!("Set up {}", cluster.name());
    let body = html! {
        (heading(&title, html! { "You can leave, and continue later from " a href=(cluster.path()) { "the cluster's page" } "." }))
        @if step == SetupStep::Finished { (content) }
        (steps(step, &content))
    };
    Ok(Page::live(NavigationItem::Clusters, &title, body))
}

pub(super) fn request(cluster: Cluster) -> Result<Download> {
    let pem = cluster.certificates.cluster_csr.ok_or_else(|| PageError::not_found("request"))?;
    Ok(Download::text("cluster.csr", pem))
}

fn current_step(context: &RequestContext<'_>, cluster: &Cluster) -> Result<(SetupStep, Markup)> {
    let health = context.health(cluster);
    Ok(match (cluster.state.as_str(), cluster.hsms.first(), &cluster.certificates.cluster_csr) {
        ("CREATE_IN_PROGRESS", ..) => {
            (SetupStep::Create, progress("Creating the cluster…", cluster.state_message.as_deref()))
        }
        (_, None, _) => (SetupStep::StartHsm, start_hsm(context, cluster)),
        ("UNINITIALIZED", Some(hsm), None) => {
            (SetupStep::StartHsm, progress("Starting the HSM…", hsm.state_message.as_deref()))
        }
        ("UNINITIALIZED", Some(hsm), Some(request)) => {
            let request = strongroom_pki::CertificateRequest::from_pem(request)
                .map_err(PageError::internal)?;
            let key = strongroom_audit::key_sha256(&request.public_key);
            // People paste the digits, or the log's whole line.
            if context
                .query
                .text("fingerprint")
                .to_lowercase()
                .replace([' ', ':'], "")
                .contains(&hex(&key))
            {
                (SetupStep::Certify, certify(context, cluster))
            } else {
                (SetupStep::Compare, compare(context, cluster, hsm, &key))
            }
        }
        ("INITIALIZE_IN_PROGRESS", ..) => (
            SetupStep::Certify,
            progress("Installing the certificate…", cluster.state_message.as_deref()),
        ),
        ("INITIALIZED", ..) => (SetupStep::Activate, activate(&health)),
        _ if health.samples().any(|sample| sample.load.key_uses > 0) => {
            (SetupStep::Finished, finished(cluster))
        }
        _ => (SetupStep::Use, first_signature()),
    })
}

fn steps(current: SetupStep, content: &Markup) -> Markup {
    html! {
        ol.steps {
            @for (step, title) in STEPS {
                li.done[step < current] aria-current=[(step == current).then_some("step")] {
                    h2 { (title) }
                    @if step == current { div.card.stack { (content) } }
                }
            }
        }
        p.hint {
            strong { "This page is only as trustworthy as its operator. " }
            "Anyone who runs the control plane can change what it shows. If you don't trust them, compare the fingerprints \
             yourself, as the manual shows, and read each command before you run it."
        }
    }
}

fn progress(what: &str, message: Option<&str>) -> Markup {
    html! { (waiting(what)) @if let Some(message) = message { p { (message) } } }
}

fn start_hsm(context: &RequestContext<'_>, cluster: &Cluster) -> Markup {
    let zones = cluster.subnet_mapping.keys().map(|zone| (zone.as_str(), zone.as_str()));
    let fields = html! {
        p { "The first HSM generates the cluster's key, and a certificate signing request (CSR) for you to sign." }
        (forms::select("Zone", "zone", "", zones))
        button.primary { "Start the HSM" }
    };
    forms::change(context, "CreateHsm", &[("cluster", &cluster.id)], fields)
}

fn compare(context: &RequestContext<'_>, cluster: &Cluster, hsm: &Hsm, key: &[u8]) -> Markup {
    html! {
        p { "Before you sign, make sure that the request comes from your HSM. The request's key has this fingerprint:" }
        (fingerprint(key))
        div.stack {
            @match context.checkup(cluster, hsm).map(|(checkup, _)| (checkup.host, checkup.report)) {
                Some((host, Ok(report))) => {
                    p { "The HSM has logged its fingerprint. To see it, \
                        run this on " (host.as_deref().unwrap_or("the control plane's machine")) ":" }
                    (commands(&[&format!("grep -o 'cluster key fingerprint.*' {} | tail -1", report.log_file)]))
                }
                Some((_, Err(why))) => p { "Search the HSM's log for “cluster key fingerprint”. The console can't find the log: " (why) },
                None => (waiting("Looking for the HSM's log…")),
            }
        }
        form.stack {
            label { "Paste what the host printed" input name="fingerprint" required autocomplete="off"; }
            @if context.query.filled("fingerprint").is_some() {
                p role="alert" { (badge(StatusLevel::Bad, "The fingerprints differ. If you pasted all 64 digits, don't sign this request.")) }
            }
            button.primary { "Compare" }
        }
    }
}

fn certify(context: &RequestContext<'_>, cluster: &Cluster) -> Markup {
    html! {
        p { (badge(StatusLevel::Good, "The fingerprints match.")) }
        @if let Some(message) = &cluster.state_message { p { (message) } }
        p { "Your signature makes you the cluster's owner. Save the request in an empty directory:" }
        a.button download href={ (cluster.path()) "/cluster.csr" } { "Download cluster.csr" }
        p { "Run this in that directory. It creates your certificate authority (CA), unless one is there \
            already, and signs the request." }
        (commands(&[
            "test -e customerCA.key || openssl req -new -x509 -days 3652 -newkey rsa:3072 \\",
            "    -noenc -keyout customerCA.key -out customerCA.crt -subj /CN=customerCA",
            "openssl x509 -req -days 3652 -in cluster.csr -out cluster.crt \\",
            "    -CA customerCA.crt -CAkey customerCA.key -CAcreateserial",
        ]))
        p { "Upload the two certificates. Keep " code { "customerCA.key" } " safe, and never upload it." }
        (forms::change(context, "InitializeCluster", &[("cluster", &cluster.id)], html! {
            div.columns { (upload("signed", "cluster.crt")) (upload("anchor", "customerCA.crt")) }
            button.primary { "Upload the certificates" }
        }))
    }
}

/// The script copies the chosen file into the text field, and holds a private key back.
fn upload(name: &str, file: &str) -> Markup {
    html! {
        div.stack {
            label.needs-script { "Choose " (file) input type="file" data-fills=(name); }
            label { span { span.needs-script { "Or paste " } (file) } textarea name=(name) rows="3" required spellcheck="false" data-certificate {} }
        }
    }
}

fn activate(health: &ClusterView) -> Markup {
    let Some(member) = health.status().and_then(|status| status.members.first()) else {
        return waiting("Waiting for the HSM to respond…");
    };
    let Ok(address) = member.address.parse::<std::net::IpAddr>() else {
        return html! { p { "The HSM reports no valid address." } };
    };
    let port = u32::from(PORT_CLIENTS).saturating_add(member.port_offset);
    html! {
        p { "Run this in the same directory, and choose the admin's password. It goes straight to the HSM: no \
            page asks for it." }
        (commands(&[
            "export STRONGROOM_CONFIG=\"$PWD/client.json\"",
            &format!("configure-cli -a {address}:{port} --hsm-ca-cert customerCA.crt"),
            "cloudhsm-cli cluster activate",
        ]))
        p.hint { "Do it now. Until then, anyone who can reach the HSM can choose that password." }
        (waiting("Waiting for the activation…"))
    }
}

fn first_signature() -> Markup {
    html! {
        p { (badge(StatusLevel::Good, "The cluster is active.")) }
        p { "In the same terminal, open the CLI:" }
        (commands(&["cloudhsm-cli interactive"]))
        p { "Admins manage users, and crypto users own keys. Enter these one by one; some ask for a password." }
        (commands(&["login --username admin --role admin"]))
        (commands(&["user create --username app --role crypto-user"]))
        (commands(&["logout"]))
        (commands(&["login --username app --role crypto-user"]))
        (commands(&["key generate-asymmetric-pair ec --curve secp256r1 --public-label first-public --private-label first \
                     --private-attributes sign=true"]))
        (commands(&["crypto sign ecdsa --key-filter attr.label=first --hash-function sha256 --data aGVsbG8="]))
        (waiting("Waiting for the first use of a key…"))
    }
}

fn finished(cluster: &Cluster) -> Markup {
    let next = html! {
        "A program has used a key. To survive a failure, " a href=(cluster.path()) { "add HSMs in other zones" } "."
    };
    banner(StatusLevel::Good, "Your cluster works", next)
}
