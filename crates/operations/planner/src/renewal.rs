//! `renew`: renews all that the kit has signed and that can expire, and finishes what an interrupted command has left.

use strongroom_description::GatewayKind;

use crate::planner::{MapRefusal as _, Need, Planner};
use crate::{GatewayStep, ReclaimRequest, RotationStep, Step, Target};

impl Planner<'_> {
    pub(crate) fn renew(&self, reclaim: Option<ReclaimRequest>) -> Need {
        self.once(Step::WriteCertificates { renew: true })?;
        self.leader()?;
        self.once(Step::RecordHolders)?;
        self.sign_key()?;
        if let Some(reclaim) = reclaim {
            self.once(Step::Reclaim(reclaim))?;
        }
        self.once(Step::ExtendCertificate)?;
        self.reconcile()?;
        self.with_kmip(RotationStep::WriteKmipCa)?;
        self.restart_failed_gateways()?;
        if self.description().gateway_kinds().next().is_some() {
            self.once(Step::AwaitGateways)?;
        }
        Ok(())
    }

    fn restart_failed_gateways(&self) -> Need {
        for hsm in self.staying() {
            let (Some(server), Some(target)) = (self.state.server_of(hsm), Target::of(hsm)) else {
                continue;
            };
            let failed: Vec<GatewayKind> = server
                .status()
                .iter()
                .flat_map(|it| &it.problems)
                .filter_map(GatewayKind::failed_in)
                .collect();
            for kind in
                server.info.gateways.iter().map(|it| it.kind).filter(|kind| failed.contains(kind))
            {
                self.once(Step::Gateway(kind, GatewayStep::Restart(target.clone())))
                    .reword(|problem| format!("cannot restart {}: {problem}", kind.title()))?;
            }
        }
        Ok(())
    }
}
