//! `strongroom up` and `env`: a region on this machine, and the variables that a shell needs to use it.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use strongroom_description::SealSetting;
use strongroom_embed::compressed_library;
use strongroom_files::escape::shell_quote;
use strongroom_provisioner::Result;
use strongroom_provisioner::directory::volume;
use strongroom_region::api::RegionApi;
use strongroom_region::env::{self, KmsRoleSettings};
use strongroom_region::identity::RegionIdentity;
use strongroom_region::layout::HsmLayout;
use strongroom_region::libraries::EmbeddedLibraries;
use strongroom_region::up::UpSettings;
use strongroom_region::{control, gateway};

use super::{json_output, print, progress};
use crate::commands::arguments::{ClusterOptions, ModeArgument, RegionOptions};

/// Each library's file name, and its bytes from cargo's build.
pub(crate) static LIBRARIES: EmbeddedLibraries = &[
    ("libstrongroom_pkcs11.so", compressed_library!(strongroom_pkcs11)),
    ("cloudhsm.so", compressed_library!(strongroom_ossl)),
];

#[derive(Args)]
pub(crate) struct UpOptions {
    #[command(flatten)]
    pub(crate) region: RegionOptions,
    /// The number of HSMs, 1 to 28. The region grows or shrinks to match [default: as many as it has; 3 for a new one]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=28))]
    pub(crate) hsms: Option<u8>,
    /// With two HSMs, add a third voter without keys, so that changes still work if one HSM is lost. It is removed when the
    /// number of HSMs changes
    #[arg(long)]
    pub(crate) witness: bool,
    /// Stay in the foreground until the region is stopped (SIGTERM, Ctrl-C, strongroom down)
    #[arg(long)]
    pub(crate) foreground: bool,
    /// Don't set up or start the KMS gateway
    #[arg(long, env = "STRONGROOM_NO_KMS", value_parser = clap::builder::FalseyValueParser::new())]
    pub(crate) no_kms: bool,
    /// Give the region a KMIP gateway, on port 5696. It keeps it from then on
    #[arg(long, env = "STRONGROOM_WITH_KMIP", value_parser = clap::builder::FalseyValueParser::new())]
    pub(crate) kmip: bool,
    /// One more name for that gateway's certificate. You can repeat it
    #[arg(long, value_name = "NAME", value_parser = super::servers::host_name)]
    pub(crate) kmip_name: Vec<String>,
    /// The first HSM's address; the others get neighbouring ones. Moves a region that is down. The APIs and the console
    /// listen on 127.0.0.1, or on this address if you give a loopback one [default: its last
    /// address, else 127.0.1.10]
    #[arg(long, value_name = "IP")]
    pub(crate) address: Option<IpAddr>,
    /// The HSMs' seal from their next start on: file, passphrase, or the pkcs11: URI of a key in another token. The
    /// passphrase comes from $CREDENTIALS_DIRECTORY/strongroom-passphrase [default: unchanged; file for a new region]
    #[arg(long, value_name = "SEAL", value_parser = SealSetting::for_region)]
    pub(crate) seal: Option<SealSetting>,
    /// The mode of a new region's cluster. You can't change it later [default: NON_FIPS]
    #[arg(long, value_enum, value_name = "MODE", ignore_case = true)]
    pub(crate) mode: Option<ModeArgument>,
    /// A number that is added to all ports. Changing it moves a region that is down [default: its last value, else 0]
    #[arg(long, value_name = "N")]
    pub(crate) port_offset: Option<u16>,
    /// For tests only: a new region's users, admin and crypto_user, get the password `test-password`
    #[arg(long, env = "STRONGROOM_TEST_CREDENTIALS",
          value_parser = clap::builder::FalseyValueParser::new())]
    pub(crate) test_credentials: bool,
    /// For tests only: a new region's KMS API takes any credentials, in any region, and answers STS. You can't change it
    /// later
    #[arg(long, env = "STRONGROOM_KMS_EMULATOR",
          value_parser = clap::builder::FalseyValueParser::new())]
    pub(crate) kms_emulator: bool,
    /// Give a KMS emulator the keys and aliases of this seed file, in the format of local-kms, unless it has them.
    /// They belong to the region that --region has named
    #[arg(long, env = "STRONGROOM_KMS_SEED", value_name = "FILE")]
    pub(crate) kms_seed: Option<PathBuf>,
    /// A new region's name, which is in every ARN [default: sr-central-1; us-east-1 for a KMS emulator]
    #[arg(long = "region", env = "STRONGROOM_REGION", value_name = "NAME")]
    pub(crate) region_name: Option<String>,
    /// A new region's account: 12 digits [default: 111122223333; 000000000000 for a KMS emulator]
    #[arg(long, env = "STRONGROOM_ACCOUNT", value_name = "ID")]
    pub(crate) account: Option<String>,
}

impl UpOptions {
    pub(crate) fn settings(self) -> UpSettings {
        let Self { witness, address, port_offset, foreground, seal, test_credentials, .. } = self;
        let Self { region_name: name, account, kms_emulator, kms_seed, .. } = self;
        UpSettings {
            identity: RegionIdentity { name, account, kms_emulator },
            layout: HsmLayout { count: self.hsms.map(usize::from), witness, address, port_offset },
            seal,
            fips: self.mode.map(|mode| mode == ModeArgument::Fips),
            foreground,
            published: None,
            kms: !self.no_kms,
            kms_seed,
            kmip: (self.kmip || !self.kmip_name.is_empty()).then_some(self.kmip_name),
            test_credentials,
            libraries: LIBRARIES,
        }
    }
}

pub(crate) fn run(options: UpOptions) -> Result {
    let region = options.region.local_region()?;
    volume::prepare(region.dir())?;
    strongroom_region::up::run(&region, &options.settings(), &progress())?;
    if json_output::is_active() {
        json_output::set_cluster(&region);
        let service =
            |(endpoint, runs): (String, bool)| json!({ "endpoint": endpoint, "running": runs });
        let api = RegionApi::of(&region).ok().flatten();
        json_output::set(json!({
            "api": api.map(|api| service((api.endpoint(), control::is_running(&region)))),
            "kms": gateway::kms::status(&region).map(|(address, runs)| service((format!("http://{address}"), runs))),
            "kmip": gateway::kmip::status(&region).map(|(address, runs)| service((address.to_string(), runs))),
        }));
    }
    Ok(())
}

#[derive(Args)]
pub(crate) struct EnvOptions {
    #[command(flatten)]
    region: ClusterOptions,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Print only the variables with which AWS's SDKs assume this role at the KMS gateway, and unset the access key
    #[arg(long, value_name = "NAME", requires = "web_identity_token_file")]
    kms_role: Option<String>,
    /// The file in which the SDK finds its token for that role
    #[arg(long, value_name = "FILE", requires = "kms_role")]
    web_identity_token_file: Option<PathBuf>,
    /// The role's account, if you gave this option to `init` [default: the region's; 111122223333 for servers]
    #[arg(long, value_name = "ID", requires = "kms_role")]
    kms_account: Option<String>,
    /// The role's region, if you gave this option to `init` [default: the region's name; sr-central-1 for servers]
    #[arg(long, value_name = "NAME", requires = "kms_role")]
    kms_region: Option<String>,
}

/// Prints `export` lines, or a JSON object.
///
/// # Errors
/// If there is no region, or it has no credentials yet.
pub(crate) fn print_env(options: EnvOptions) -> Result {
    let target = options.region.open()?;
    let (account, region) = (options.kms_account, options.kms_region);
    let role = options.kms_role.zip(options.web_identity_token_file);
    let role = role.map(|(name, token_file)| KmsRoleSettings { name, token_file, account, region });
    let variables = match &role {
        Some(role) => env::kms_role_variables(target.dir(), role)?,
        None => {
            env::variables(target.dir(), LIBRARIES, |warning| eprintln!("strongroom: {warning}"))?
        }
    };
    if options.json {
        let object: serde_json::Map<String, serde_json::Value> =
            variables.into_iter().map(|(name, value)| (name.to_owned(), value.into())).collect();
        print(format_args!("{:#}", serde_json::Value::Object(object)));
    } else {
        if role.is_some() {
            // SDKs prefer an access key to the role.
            print(
                "unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN AWS_SECURITY_TOKEN",
            );
        } else if variables.iter().any(|(name, _)| *name == "AWS_ACCESS_KEY_ID") {
            // AWS's tools would send another key's token with ours, and the API would refuse it.
            print("unset AWS_SESSION_TOKEN AWS_SECURITY_TOKEN");
        }
        for (name, value) in variables {
            print(format_args!("export {name}={}", shell_quote(&value)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn embedded_libraries_were_built() {
        let dir = tempfile::tempdir().unwrap();
        for path in strongroom_region::libraries::install(dir.path(), super::LIBRARIES).unwrap() {
            assert!(
                std::fs::read(&path).unwrap().starts_with(b"\x7fELF"),
                "{path:?} was not built"
            );
        }
    }
}
