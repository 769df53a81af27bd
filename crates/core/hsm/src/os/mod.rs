//! What an HSM needs from the operating system. Nothing here knows about keys or clusters.
//!
//! [`sandbox`] hardens and confines the process, [`stop`] turns [`signals`] into a stop request and stops periodic
//! threads, [`detach`] starts an HSM in the background with the variables from [`environment`], and [`clock`] gives
//! the time. [`priority`] runs slow work. [`panics`] and [`log_tail`] tell why a process has failed.

pub(crate) mod clock;
pub(crate) mod detach;
pub(crate) mod environment;
pub(crate) mod log_tail;
pub(crate) mod panics;
pub(crate) mod priority;
pub(crate) mod sandbox;
pub(crate) mod signals;
pub(crate) mod stop;
