//! The three ways in which a cluster is run, and the commands by which its operator cures a problem in each.

use strongroom_files::escape::shell_quote;

use self::DeploymentMode::{ControlPlane, Servers, Up};
use crate::directory::ClusterDir;

/// Who starts a cluster's HSMs and decides on its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeploymentMode {
    /// `strongroom up`, which has customerCA's key in the directory.
    Up,
    /// A control plane, on requests of AWS's API.
    ControlPlane,
    /// Each server starts its own HSM, and the owner decides with the recovery kit.
    Servers,
}

/// Parts of messages that tell the operator what to run for one cluster.
pub struct OperatorCommands<'a> {
    cluster_dir: &'a ClusterDir,
    deployment: DeploymentMode,
    /// ` --dir DIR`, or nothing.
    option: String,
}

impl<'a> OperatorCommands<'a> {
    /// The commands for this cluster.
    pub fn of(cluster_dir: &'a ClusterDir) -> Self {
        Self { cluster_dir, deployment: cluster_dir.deployment(), option: cluster_dir.dir_option() }
    }

    /// A sentence on getting a second HSM.
    pub fn add_second_hsm(&self) -> String {
        let option = &self.option;
        match self.deployment {
            Up => format!("Run `strongroom up --hsms 2{option}` first"),
            ControlPlane => "Add another with `aws cloudhsmv2 create-hsm` first".to_owned(),
            Servers => format!("Add another with `strongroom add SERVER{option}` first"),
        }
    }

    /// A clause on getting more HSMs than one.
    pub fn add_hsms(&self) -> String {
        let option = &self.option;
        match self.deployment {
            Up => format!("add more: `strongroom up --hsms 3{option}`"),
            ControlPlane => "add another HSM: `aws cloudhsmv2 create-hsm`".to_owned(),
            Servers => format!("add another server: `strongroom add SERVER{option}`"),
        }
    }

    /// A sentence on how a lost HSM gets a successor.
    pub fn replace_hsm(&self, hsm_id: &str) -> String {
        let option = &self.option;
        match self.deployment {
            Up => format!("`strongroom replace {hsm_id}{option}` replaces a lost HSM"),
            ControlPlane => {
                "The control plane replaces a lost HSM if another one has the keys".to_owned()
            }
            Servers => format!("`strongroom replace OLD NEW{option}` replaces a lost server"),
        }
    }

    /// A sentence on how HSMs that a recovery has removed get successors.
    pub fn replace_removed_hsms(&self) -> String {
        match self.deployment {
            Up | ControlPlane => self.replace_hsm("HSM-ID"),
            Servers => format!(
                "`strongroom add SERVER…{}` adds servers in place of the lost ones",
                self.option
            ),
        }
    }

    /// The cure for a lost majority: to start the HSMs that are down, or to go on without them.
    pub fn regain_majority(&self) -> String {
        let start = match self.deployment {
            Up => format!("`strongroom up{}` starts stopped HSMs", self.option),
            ControlPlane => {
                "Check that the control plane runs, which starts stopped HSMs".to_owned()
            }
            Servers => {
                "Start the stopped servers, and check that they reach one another on port 2225"
                    .to_owned()
            }
        };
        format!(
            "{start}. If they are lost for ever, `strongroom recover{}` continues without them",
            self.option
        )
    }

    /// The command that removes a lost HSM; `None` if that happens by itself.
    pub fn remove_lost_hsm(&self, name: &str) -> Option<String> {
        match self.deployment {
            Up | Servers => Some(format!("`strongroom leave {name} --force{}`", self.option)),
            ControlPlane => None,
        }
    }

    /// Why an HSM can't join without the owner's signature, and how to get that.
    pub fn sign_join(&self) -> String {
        let host = self.cluster_dir.host();
        match self.deployment {
            Up | ControlPlane => format!(
                "cannot add an HSM: the join policy is `owner`, and customerCA.key is not here. Have the owner \
                 enrol this host with the files {} and {}",
                host.certificate.display(),
                host.key.display(),
            ),
            Servers => {
                "a server is waiting to join, which needs the recovery kit: repeat `strongroom add`"
                    .to_owned()
            }
        }
    }

    /// The command by which an HSM goes on with an older disk.
    pub fn accept_older_disk(&self, hsm_id: &str) -> String {
        let command = match self.deployment {
            Up | ControlPlane => "accept-loss",
            Servers => "recover --survivors",
        };
        format!("`strongroom {command} {hsm_id}{}`", self.option)
    }

    /// The command that unlocks a gateway's user.
    pub fn unlock_gateway(&self) -> String {
        let command = match self.deployment {
            Up | ControlPlane => "up",
            Servers => "renew",
        };
        format!("`strongroom {command}{}`", self.option)
    }

    /// The command that unlocks an admin.
    pub fn unlock_admin(&self, admin: &str) -> String {
        format!(
            "`strongroom unlock {}{}{}`",
            shell_quote(admin),
            self.key_option("--sign-with"),
            self.option
        )
    }

    /// The command that renews the owner's certificates.
    pub fn renew(&self) -> String {
        format!("`strongroom renew{}{}`", self.key_option("--key"), self.option)
    }

    /// The command that raises the log's level once all HSMs run the new version.
    pub fn raise_level(&self) -> String {
        let restart = match self.deployment {
            Up | ControlPlane => "",
            // Kubernetes restarts its servers itself.
            Servers => " --no-restart",
        };
        format!("`strongroom upgrade --raise{restart}{}`", self.option)
    }

    /// The option with customerCA's key: its path, or its usual name if the owner keeps it elsewhere.
    fn key_option(&self, name: &str) -> String {
        let key = self.cluster_dir.customer_ca().key;
        match self.deployment {
            // It is in the recovery kit.
            Servers => String::new(),
            Up | ControlPlane if key.exists() => {
                format!(" {name} {}", shell_quote(&key.display().to_string()))
            }
            Up | ControlPlane => format!(" {name} customerCA.key"),
        }
    }
}
