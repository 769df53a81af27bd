//! The problems of a cluster that has appliances, but is not of appliances only.

use strongroom_vault::State;
use strongroom_wire::cure::Advice;
use strongroom_wire::health::{Problem, ProblemKind, Severity};
use strongroom_wire::{advice, command};

/// What still leads to the keys without the kit, with the cure.
pub(super) fn problems(state: &State) -> Option<Problem> {
    if let Err(refusal) = state.check_restore_is_settled() {
        let problem = Problem::new(ProblemKind::OrdinaryMember, refusal.message);
        return Some(problem.with_severity(Severity::Warning));
    }
    let rules = state.appliance_rules().filter(|it| !it.is_required)?;
    let ordinary = state.appliance_standing()?.ordinary;
    if !ordinary.is_empty() {
        let message = advice![
            format!(
                "root can read the keys on each member that is not a verified appliance: {}. ",
                ordinary.join(", ")
            ),
            command!("replace OLD NEW --appliance IMAGE --machine HASH"),
            " moves one onto an appliance",
        ];
        return Some(Problem::new(ProblemKind::OrdinaryMember, message));
    }
    let cure = match state.appliance_obstacles(&rules).join("; ") {
        none if none.is_empty() => advice!["run ", command!("renew"), " with the recovery kit"],
        // They are also the texts of refusals.
        obstacles => Advice::from_released(&obstacles),
    };
    let message = advice![
        "all members are appliances, but the cluster does not require that yet, so admins can still reach the keys; ",
        cure
    ];
    Some(Problem::new(ProblemKind::AppliancesNotRequired, message))
}
