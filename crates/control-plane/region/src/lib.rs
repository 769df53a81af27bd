//! A whole region on one machine: its HSMs, with the control plane and the KMS gateway beside them.
//!
//! In: a region's directory. Out: running processes, and the files and variables that programs need. The clusters
//! themselves are the provisioner's job.
//!
//! The modules in reading order. Each uses only those before it:
//!
//! 1. [`signals`], [`libraries`], [`api`]: what the processes need.
//! 2. [`control`], [`gateway`], [`services`]: the two services, and whether they answer.
//! 3. [`backups`], [`removal`], [`env`](mod@env), [`upgrade`], [`down`]: commands on a running region.
//! 4. [`identity`], [`layout`], [`first_use`], `foreground`, [`up`]: from nothing to a region that has signed.
//! 5. [`container`]: that region, or a server, in the container image.

#![forbid(unsafe_code)]

pub mod api;
pub mod backups;
pub mod container;
pub mod control;
pub mod down;
pub mod env;
pub mod first_use;
mod foreground;
pub mod gateway;
pub mod identity;
pub mod layout;
pub mod libraries;
pub mod removal;
pub mod services;
pub mod signals;
pub mod up;
pub mod upgrade;
