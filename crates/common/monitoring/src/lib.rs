//! What operators observe, in the forms that servers, gateways, the control plane and the console share.
//!
//! In: an HSM's status and load, or a process's own counters. Out: Prometheus's text format. It has no I/O and no clock.
//!
//! - `prometheus`: the one writer of that format.
//! - [`hsm_families`]: the table of an HSM's metrics. `hsm_text` writes it for Prometheus.
//! - `reports`: facts about a host and a drill, which the provisioner gathers and the console shows.

#![forbid(unsafe_code)]

mod backups;
pub mod hsm_families;
mod hsm_text;
mod prometheus;
mod reports;

pub use backups::cluster_backups;
pub use hsm_families::is_serving;
pub use hsm_families::{DiskSpace, HsmMetricsInput};
pub use hsm_text::hsm_metrics;
pub use prometheus::{MetricType, PrometheusText};
pub use reports::{DrillResult, HostReport};
