//! `strongroom doctor`: finds out why this machine's programs can't use a key.

use clap::Args;
use strongroom_diagnosis::doctor::{self, DoctorRequest};
use strongroom_provisioner::Result;

use super::progress;
use crate::commands::arguments::ClusterOptions;

#[derive(Args)]
pub(crate) struct DoctorOptions {
    #[command(flatten)]
    region: ClusterOptions,
    /// Also check that the user has a key with this label
    #[arg(long, value_name = "LABEL")]
    key: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(options: &DoctorOptions) -> Result {
    let target = options.region.open()?;
    let request =
        DoctorRequest { login: strongroom_cli::environment_login(), label: options.key.as_deref() };
    let report = doctor::run(target.dir(), &request);
    report.print(options.json, &progress());
    report.result()
}
