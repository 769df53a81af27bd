//! The engine as its callers see it: requests in, replies out, over a replicator in memory.
//!
//! Each module is one subject. `support` has the HSM and the client that they share.

mod appliances;
mod asymmetric;
mod attacks;
mod attributes;
mod audit;
mod batches;
mod children;
mod cluster;
mod compatibility;
mod concurrency;
mod copies;
mod cut_off;
mod cut_off_merge;
mod dual_control;
mod follower;
mod keys;
mod last_use;
mod limits;
mod logins;
mod malformed;
mod memory;
mod operations;
mod origins;
mod password_cache;
mod password_rotation;
mod permissions;
mod quorum;
mod remask;
mod remembered_logins;
mod replicate;
mod requests;
mod restored;
mod retries;
mod rules;
mod search;
mod sessions;
mod softhsm2_only;
mod supervisor;
mod support;
mod token;
mod users;
mod whole_keys;
mod workload_logins;
mod wrapping;
