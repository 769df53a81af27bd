//! Runs the HSMs of Strongroom's clusters, and keeps each cluster as it is described.

#![forbid(unsafe_code)]
