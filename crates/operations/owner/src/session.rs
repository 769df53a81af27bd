//! The opened recovery kit, for as long as one command runs.

use strongroom_provisioner::Result;
use strongroom_provisioner::directory::OwnerDir;
use strongroom_provisioner::kit::RecoveryKit;

/// What a command has that acts as the owner. A function that signs nothing takes only the directory.
pub struct OwnerSession {
    /// The directory, through which servers are called as their owner.
    pub dir: OwnerDir,
    /// The owner's keys.
    pub kit: RecoveryKit,
}

impl OwnerSession {
    pub(crate) fn new(dir: &OwnerDir, kit: RecoveryKit) -> Result<Self> {
        Ok(Self { dir: dir.as_owner(&kit)?, kit })
    }
}
