//! Asks a running gateway whether it can serve a client.

use std::net::{Ipv4Addr, SocketAddr};

use strongroom_description::GatewayKind;
use strongroom_protocols::message_kinds::{RENEW_CURE, refused_gateway_login};
use strongroom_protocols::server::{PORT_GATEWAY_METRICS, PORT_KMIP_METRICS};
use strongroom_provisioner::service_health::http_get;

use crate::ServerSettings;

/// Where a gateway serves `/ping` and its metrics.
pub(crate) fn metrics_address(settings: &ServerSettings, kind: GatewayKind) -> SocketAddr {
    let mut address = settings.socket(match kind {
        GatewayKind::Kms => PORT_GATEWAY_METRICS,
        GatewayKind::Kmip => PORT_KMIP_METRICS,
    });
    address.set_ip(settings.metrics.map_or(settings.listen, |given| given.ip()));
    address
}

/// Fails with a message for `status` unless the gateway answers, and can use an HSM.
pub(crate) fn ping(settings: &ServerSettings, kind: GatewayKind) -> Result<(), String> {
    let mut address = metrics_address(settings, kind);
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let problem = match http_get(address, "/ping") {
        Ok(answer) if answer.is_ok => return Ok(()),
        // Its own cure is for somebody who knows its password.
        Ok(answer) => match refused_gateway_login(&answer.text) {
            Some(cause) => format!("work: {cause}: {RENEW_CURE}"),
            None => format!("work: {}", answer.text),
        },
        Err(e) => format!("answer on {address} ({e}): {RENEW_CURE}, which restarts it"),
    };
    Err(kind.failure_prefix() + &problem)
}
