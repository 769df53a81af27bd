//! Answers the requests of other HSMs on port 2225.

use std::net::IpAddr;
use std::sync::Arc;

use prost::Message;
use strongroom_cluster::DeviceKeyHash;
use strongroom_vault::{NodeId, Replicator as _};
use strongroom_wire::greeting::MemberIntroduction;
use strongroom_wire::joining::{WelcomeAnswer, WelcomeMessage};
use strongroom_wire::leaving::{LeaveAnswer, LeaveMessage};
use strongroom_wire::peer::{
    FencedResponse, Leave, LeaveReply, PeerOperation, PeerRefusal, PeerReply, PeerRequest,
    PeerResult, RemovedResponse, Welcome, WelcomeReply,
};

use crate::cluster::joining::accept_welcome;
use crate::cluster::{recovery, rejoin, removal};
use crate::hsm::{Hsm, Member, MembershipState};
use crate::net::peers::{Responder, ResponseFuture};

/// An HSM as the others see it.
pub(crate) struct PeerRequests(pub(crate) Arc<Hsm>);

impl Responder for PeerRequests {
    fn lets_in(&self, from: IpAddr) -> bool {
        self.0.allows_management_from(from)
    }

    fn take_introduction(&self, from: &DeviceKeyHash, introduction: MemberIntroduction) {
        if let Some(member) = self.0.member() {
            member.node.take_introduction(from, introduction);
        }
    }

    fn admits(&self, from: &DeviceKeyHash) -> bool {
        self.0.admits(from)
    }

    fn answer(&self, from: DeviceKeyHash, request: PeerRequest) -> ResponseFuture {
        let hsm = Arc::clone(&self.0);
        Box::pin(async move {
            match request.operation {
                Some(PeerOperation::Welcome(welcome)) => answer_welcome(hsm, from, welcome).await,
                _ => match hsm.membership_state() {
                    MembershipState::Member(member) => {
                        answer_as_member(hsm, member, from, request).await
                    }
                    MembershipState::Waiting(_) => {
                        refused("this HSM is not a member of a cluster yet")
                    }
                    MembershipState::Retired(why) => refused(why),
                },
            }
        })
    }
}

/// Whether this is a consensus message. Removing a voter needs them.
fn is_consensus_message(operation: Option<&PeerOperation>) -> bool {
    matches!(
        operation,
        Some(
            PeerOperation::Append(_)
                | PeerOperation::Vote(_)
                | PeerOperation::PreVote(_)
                | PeerOperation::Seen(_)
                | PeerOperation::Stand(_)
        )
    )
}

/// Answers a request as a member.
async fn answer_as_member(
    hsm: Arc<Hsm>,
    member: Arc<Member>,
    from: DeviceKeyHash,
    request: PeerRequest,
) -> PeerReply {
    let fence = member.node.fence();
    if member.node.state().read().is_revoked(&from) {
        // An HSM that `recover` gave up may hold changes that no other has, so it must not zeroise.
        let given_up = member.node.state().read().fence() > 0 && request.fence < fence;
        let result = if given_up {
            PeerResult::Fenced(FencedResponse { fence })
        } else if !removal::has_vote(&member, NodeId(request.from)) {
            PeerResult::Removed(RemovedResponse {})
        } else if is_consensus_message(request.operation.as_ref()) {
            // Of two HSMs, the removed one may lead, with entries that the other one needs to win the election.
            return member.node.handle(&from, request).await;
        } else {
            // An HSM ends when it hears that it was removed.
            return refused(
                "the caller was removed from the cluster, and may only vote until the removal completes",
            );
        };
        return PeerReply { fence, result: Some(result), ..PeerReply::default() };
    }
    // These wait for the disk or for the majority.
    let work: Box<dyn FnOnce() -> PeerResult + Send> = match request.operation {
        Some(PeerOperation::Leave(message)) => {
            Box::new(move || answer_leave(&hsm, &member, &message))
        }
        Some(PeerOperation::Survey(survey)) => {
            Box::new(move || PeerResult::Survey(recovery::survey(&member, &survey)))
        }
        Some(PeerOperation::Rejoin(_)) => {
            Box::new(move || match rejoin::answer(&hsm, &member, &from) {
                Ok(reply) => PeerResult::Rejoin(reply),
                Err(reason) => PeerResult::Refused(PeerRefusal { reason, leader: 0 }),
            })
        }
        _ => return member.node.handle(&from, request).await,
    };
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => PeerReply { fence, result: Some(result), ..PeerReply::default() },
        Err(_) => refused("internal error: the request handler panicked"),
    }
}

fn answer_leave(hsm: &Arc<Hsm>, member: &Member, leave: &Leave) -> PeerResult {
    let message = LeaveMessage::parse(&leave.request).map_err(|e| e.to_string());
    let answer = match message.and_then(|message| removal::leave(hsm, member, &message)) {
        Ok(receipt) => LeaveAnswer { receipt, ..LeaveAnswer::default() },
        Err(refusal) => {
            tracing::warn!("refused to leave the cluster: {refusal}");
            LeaveAnswer { refusal, ..LeaveAnswer::default() }
        }
    };
    PeerResult::Leave(LeaveReply { reply: answer.encode_to_vec() })
}

async fn answer_welcome(hsm: Arc<Hsm>, from: DeviceKeyHash, welcome: Welcome) -> PeerReply {
    let message = match WelcomeMessage::parse(&welcome.request) {
        Ok(message) => message,
        Err(e) => return refused(&e.to_string()),
    };
    // It writes files, and opens a store.
    let accepted = tokio::task::spawn_blocking(move || accept_welcome(&hsm, &from, &message)).await;
    let refusal = match accepted {
        Ok(Ok(())) => String::new(),
        Ok(Err(refusal)) => {
            tracing::warn!("refused to join the cluster: {refusal}");
            refusal
        }
        Err(_) => return refused("internal error: the request handler panicked"),
    };
    let reply = WelcomeAnswer { refusal }.encode_to_vec();
    PeerReply { result: Some(PeerResult::Welcome(WelcomeReply { reply })), ..PeerReply::default() }
}

fn refused(reason: &str) -> PeerReply {
    let refusal = PeerRefusal { reason: reason.to_owned(), ..PeerRefusal::default() };
    PeerReply { result: Some(PeerResult::Refused(refusal)), ..PeerReply::default() }
}
