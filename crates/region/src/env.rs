//! `strongroom env`: the variables that a shell needs to use a region.

use crate::api::Api;
use crate::clusters;
use crate::error::Error;
use crate::libraries;
use crate::region::Region;
use crate::steps::say;
use crate::stored_secret::StoredSecret;

/// Prints `export` lines, or a JSON object.
///
/// # Errors
/// If there is no region, or it has no credentials yet.
pub(crate) fn run(region: &Region, json: bool) -> Result<(), Error> {
    let variables = variables(region)?;
    if json {
        let object: serde_json::Map<String, serde_json::Value> =
            variables.into_iter().map(|(name, value)| (name.to_owned(), value.into())).collect();
        say(format_args!("{:#}", serde_json::Value::Object(object)));
    } else {
        if variables.iter().any(|(name, _)| *name == "AWS_ACCESS_KEY_ID") {
            // AWS's tools would send another key's token with ours, and the API would refuse it.
            say("unset AWS_SESSION_TOKEN AWS_SECURITY_TOKEN");
        }
        for (name, value) in variables {
            say(format_args!("export {name}={}", quoted(&value)));
        }
    }
    Ok(())
}

fn variables(region: &Region) -> Result<Vec<(&'static str, String)>, Error> {
    let has_cluster = clusters::all(region)?.iter().any(|(folder, _)| folder.dir() == region.dir());
    let text = |path: &std::path::Path| path.display().to_string();
    let mut variables = vec![
        ("STRONGROOM_DIR", text(region.dir())),
        ("STRONGROOM_CONFIG", text(&region.client_config())),
        ("STRONGROOM_PKCS11", text(&libraries::module(region)?)),
    ];
    // Only `up` knows a user's password.
    if has_cluster && !clusters::is_made_by_api(region) {
        let credentials =
            region.credentials()?.ok_or_else(|| Error::NoRegion(region.dir().into()))?;
        let user = &credentials.crypto_user.user;
        // Programs would try it until the user is locked.
        match StoredSecret::password(region, &region.credentials_file(), user).check() {
            Ok(()) => variables.extend([
                ("CLOUDHSM_ROLE", "crypto-user".to_owned()),
                ("CLOUDHSM_PIN", credentials.pin.clone()),
            ]),
            Err(e) => eprintln!("strongroom: CLOUDHSM_PIN is left out: {e}"),
        }
    }
    if let Ok(cluster) = clusters::default(region) {
        variables.push(("HSM_CA_FILE", text(&cluster.customer_ca().certificate)));
        variables.push(("CLUSTER_ID", clusters::id(&cluster)?));
    }
    if let Some(api) = Api::of(region)? {
        // The keys stay usable while the region file is broken.
        match api.variables() {
            Ok(more) => variables.extend(more),
            Err(e) if has_cluster => eprintln!("strongroom: no variables for AWS's tools: {e}"),
            Err(e) => return Err(e),
        }
    }
    match crate::kms::beside::variables(region) {
        Ok(more) => variables.extend(more),
        Err(e) => eprintln!("strongroom: no variables for the KMS API: {e}"),
    }
    Ok(variables)
}

/// A word for a POSIX shell.
pub(crate) fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-:@%+=,".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_back_every_word() {
        for word in ["", "plain/word-1.2", "two words", "it's", "$(reboot)", "`id`", "a;b\n\"c\\"] {
            let output = std::process::Command::new("sh")
                .arg("-c")
                .arg(format!("printf %s {}", quoted(word)))
                .output()
                .unwrap();
            assert_eq!(String::from_utf8(output.stdout).unwrap(), word);
        }
    }
}
