//! The release that an HSM runs.
//!
//! The programs of release 0.2.0 report themselves as 0.1.0. Their replies tell them apart by a field that 0.1.0 leaves
//! at zero. Show users the result of `release`, never the `version` field.

use crate::admin::StatusReply;
use crate::message::HelloReply;

impl StatusReply {
    /// The HSM's release, such as `0.2.0`.
    #[must_use]
    pub fn release(&self) -> &str {
        release(&self.version, self.level_known > 0)
    }
}

impl HelloReply {
    /// The HSM's release, such as `0.2.0`.
    #[must_use]
    pub fn release(&self) -> &str {
        release(&self.version, self.cores > 0)
    }
}

fn release(reported: &str, is_after_first_release: bool) -> &str {
    if reported == "0.1.0" && is_after_first_release { "0.2.0" } else { reported }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_that_report_the_same_version_are_told_apart() {
        for (reported, marker, expected) in
            [("0.1.0", 0, "0.1.0"), ("0.1.0", 1, "0.2.0"), ("0.3.0", 1, "0.3.0")]
        {
            let version = || reported.to_owned();
            let status =
                StatusReply { version: version(), level_known: marker, ..StatusReply::default() };
            let hello = HelloReply { version: version(), cores: marker, ..HelloReply::default() };
            assert_eq!((status.release(), hello.release()), (expected, expected));
        }
    }
}
