//! The KMS gateway: AWS's KMS API, its external key store proxy and Kubernetes' KMS plugin, on a cluster's keys.
//!
//! In: requests of those three protocols. Out: requests of one crypto user to the HSMs. The gateway has no state. All
//! that it knows is in that user's records, and an HSM checks their versions with each use of a key.
//!
//! It must never see a KMS key (but for an emulator's fixtures), answer from a record that no HSM has confirmed, or write a plaintext anywhere but into
//! the answer.
//!
//! A request goes from `server` through `frontend` (authentication) to its row in `operations`. There `request_context` finds
//! the key and asks `policy`, and `cluster` talks to the HSMs. `xks` and `kubernetes` are the other two fronts.
//! `sts` exchanges a platform's token for the credentials of a `role`. `application` serves `strongroom app add --kms`.
//! `emulator` is for accounts that serve tests.

#![forbid(unsafe_code)]

mod account;
mod application;
mod ciphertext;
mod cluster;
mod credential;
mod emulator;
mod error;
mod events;
mod frontend;
#[doc(hidden)]
pub mod fuzzing;
mod grant;
mod housekeeping;
mod key;
mod key_users;
mod kubernetes;
mod last_usage;
mod operations;
mod policy;
mod request_context;
mod role;
mod server;
mod spec;
mod stored_keys;
mod sts;
mod xks;

use cluster::{KmsProtocol, Protocol as _};
use strongroom_gateway::{lock, now_ms};

pub use account::AccountOwner;
pub use credential::{AccessKey, ApplicationScope, ListenerKind, NewAccessKey, UserRights};
pub use emulator::Seed;
pub use error::Error;
pub use key_users::{AccountRecords, KeyUser, LiveBinding};
pub use role::RoleSummary;
pub use server::{BoundGateway, Config};
pub use stored_keys::{PolicyFinding, describe_rescued_record};
pub use strongroom_aws::sigv4::SecretAccessKey;
pub use strongroom_aws::tls::server_tls;
pub use xks::XKS_PATH;

fn random<const N: usize>() -> error::Result<[u8; N]> {
    strongroom_gateway::random().map_err(KmsProtocol::error)
}

const DAY_MS: u64 = 86_400_000;
