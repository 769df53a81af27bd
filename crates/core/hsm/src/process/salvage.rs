//! Opens the data folder of a stopped HSM for `strongroom salvage`. It never makes a secret.

use std::path::Path;
use std::sync::Arc;

use strongroom_store::{RootSecrets, SalvagedStore};

use crate::data_dir::membership::Membership;
use crate::data_dir::seal::{open_present, present_seal};
use crate::data_dir::zeroise::refuse_zeroised;
use crate::os::sandbox;
use crate::{Error, SealConfig, data_dir};

/// Finds what can be saved of a lone HSM's store. Returns `None` if the store is intact.
///
/// # Errors
/// If the HSM runs or has peers, its seal does not open, or nothing is safe to keep.
pub fn examine_store(path: &Path, config: &SealConfig) -> Result<Option<SalvagedStore>, Error> {
    sandbox::harden()?;
    refuse_zeroised(path)?;
    let refusal = |problem: &str| Error::folder(path, problem);
    let no_store =
        || refusal("it has no store: pass the directory of a region, HSM or token to --dir");
    if !SalvagedStore::has_store(path) {
        return Err(no_store());
    }
    let has_peers = || {
        refusal(
            "salvage is not needed: this HSM has peers, and rebuilds a damaged store from them; run \
             `strongroom up`",
        )
    };
    if Membership::load(path)?.is_some_and(|membership| membership.peers().next().is_some()) {
        return Err(has_peers());
    }
    let folder = data_dir::open(path).map_err(|error| match error {
        Error::Running(_) => refusal("its HSM is running. Stop a region with `strongroom down`; a local token stops by itself \
             after its last client has exited",
        ),
        other => other,
    })?;
    let header = present_seal(folder.path())?
        .ok_or_else(|| refusal("its secrets.sealed is missing: restore that file from a copy"))?;
    let seal = open_present(config, folder.path(), &header)?.0.seal;
    let secrets = RootSecrets::load(&folder, seal)?.ok_or_else(no_store)?;
    let salvage = SalvagedStore::examine(folder, Arc::new(secrets))?;
    // The membership file is not sealed. A member with a smaller state would diverge from its peers.
    if salvage.as_ref().is_some_and(|salvage| salvage.state().members().count() > 1) {
        return Err(has_peers());
    }
    Ok(salvage)
}
