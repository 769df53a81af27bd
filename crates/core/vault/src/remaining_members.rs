//! Whether a cluster can do without a member. The leader, the leaving HSM and the owner's commands all apply this rule.

/// A member that would remain after a removal.
#[derive(Clone, Debug)]
pub struct RemainingMember {
    /// Its name in messages.
    pub name: String,
    /// Whether it votes.
    pub voter: bool,
    /// Whether it is a witness.
    pub witness: bool,
    /// It has just responded, is in touch with the majority, and has the cluster's state.
    pub available: bool,
}

/// Why a member can't be removed now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemovalObstacle {
    /// No other member has the keys.
    #[error("it is the last HSM with the keys")]
    LastHsm,
    /// These members should have the keys, and none is available.
    #[error("it may be the only HSM with the keys, because {}", unavailable(.0))]
    NoHolder(Vec<String>),
    /// Without these voters, the others would be no majority.
    #[error("the cluster would lose its majority, because {}", unavailable(.0))]
    NoMajority(Vec<String>),
    /// An HSM has the keys, but is yet to get its vote.
    #[error("no other HSM has a vote yet")]
    NoVotingHolder,
}

fn unavailable(names: &[String]) -> String {
    let verb = if names.len() == 1 { "is" } else { "are" };
    format!("{} {verb} down, cut off or not caught up", names.join(" and "))
}

/// Checks that these members have the keys and a majority by themselves.
///
/// # Errors
/// The obstacle, with the members that cause it.
pub fn check_remaining(members: &[RemainingMember]) -> Result<(), RemovalObstacle> {
    let hsms = || members.iter().filter(|member| !member.witness);
    let voters = || members.iter().filter(|member| member.voter);
    let name = |member: &RemainingMember| member.name.clone();
    if hsms().next().is_none() {
        return Err(RemovalObstacle::LastHsm);
    }
    if !hsms().any(|hsm| hsm.available) {
        return Err(RemovalObstacle::NoHolder(hsms().map(name).collect()));
    }
    let absent: Vec<_> = voters().filter(|voter| !voter.available).map(name).collect();
    if !absent.is_empty() && absent.len() * 2 >= voters().count() {
        return Err(RemovalObstacle::NoMajority(absent));
    }
    if !hsms().any(|hsm| hsm.available && hsm.voter) {
        return Err(RemovalObstacle::NoVotingHolder);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `v` votes, `l` learns, `w` is a voting witness. A capital is unavailable.
    fn check(members: &str) -> Result<(), RemovalObstacle> {
        let member = |letter: char| RemainingMember {
            name: letter.to_string(),
            voter: !letter.eq_ignore_ascii_case(&'l'),
            witness: letter.eq_ignore_ascii_case(&'w'),
            available: letter.is_lowercase(),
        };
        check_remaining(&members.chars().map(member).collect::<Vec<_>>())
    }

    #[test]
    fn removal_needs_a_holder_and_a_majority_that_respond() {
        for allowed in ["v", "vv", "vw", "vvV", "vvL", "vvvV"] {
            assert_eq!(check(allowed), Ok(()), "{allowed}");
        }
        let names = |names: &[&str]| names.iter().map(ToString::to_string).collect();
        for (refused, obstacle) in [
            ("", RemovalObstacle::LastHsm),
            ("w", RemovalObstacle::LastHsm),
            ("L", RemovalObstacle::NoHolder(names(&["L"]))),
            ("Vw", RemovalObstacle::NoHolder(names(&["V"]))),
            ("vV", RemovalObstacle::NoMajority(names(&["V"]))),
            ("vW", RemovalObstacle::NoMajority(names(&["W"]))),
            ("vvVV", RemovalObstacle::NoMajority(names(&["V", "V"]))),
            ("l", RemovalObstacle::NoVotingHolder),
        ] {
            assert_eq!(check(refused), Err(obstacle), "{refused}");
        }
    }
}
