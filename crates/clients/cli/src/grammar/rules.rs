//! `key set-policy`, `key tag`, `key rotate` and their like: features that CloudHSM lacks.

use clap::{ArgGroup, Args};

use super::ApprovalArg;
use super::values::HexBytes;
use crate::filter::FilterCriterion;
use crate::times;

/// `key set-policy`
#[derive(Args)]
#[command(group = ArgGroup::new("policy").required(true).multiple(true))]
pub(crate) struct PolicyArgs {
    /// Which key: key-reference=0x… or attr.KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE.
    #[arg(long, num_args = 1.., required = true)]
    pub(crate) filter: Vec<FilterCriterion>,
    /// The allowed mechanisms, by PKCS#11's names (CKM_AES_GCM), or `any`.
    #[arg(long, num_args = 1.., value_name = "MECHANISM", group = "policy")]
    pub(crate) mechanisms: Vec<String>,
    /// Refuse all use before this time, in UTC: 2027-01-31, 2027-01-31T12:00:00Z, or `none`.
    #[arg(long, value_name = "TIME", value_parser = times::time, group = "policy")]
    pub(crate) not_before: Option<u64>,
    /// Refuse all use from this time on.
    #[arg(long, value_name = "TIME", value_parser = times::time, group = "policy")]
    pub(crate) not_after: Option<u64>,
    /// From this time on the key can only decrypt, verify and unwrap.
    #[arg(long, value_name = "TIME", value_parser = times::time, group = "policy")]
    pub(crate) expires: Option<u64>,
    /// The networks (10.0.0.0/8) or addresses that may use the key, or `any`. A UNIX socket counts as 127.0.0.1.
    #[arg(long, num_args = 1.., value_name = "NETWORK", group = "policy")]
    pub(crate) client_networks: Vec<String>,
    /// How many more times the key may be used, or `none` for no limit.
    #[arg(long, value_name = "N", value_parser = uses, group = "policy")]
    pub(crate) max_uses: Option<u64>,
    /// How often the key may be used per period, such as 1000/1h, or `none` for no limit. A period begins with its first use, and
    /// setting this restarts the count.
    #[arg(long, value_name = "N/PERIOD", value_parser = rate, group = "policy")]
    pub(crate) max_rate: Option<(u64, u64)>,
    #[command(flatten)]
    pub(crate) approval: ApprovalArg,
}

/// `key attest`
#[derive(Args)]
pub(crate) struct AttestArgs {
    /// Which key: key-reference=0x… or attr.KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE.
    #[arg(long, num_args = 1.., required = true)]
    pub(crate) filter: Vec<FilterCriterion>,
    /// The verifier's nonce: 8 to 64 bytes, in hexadecimal.
    #[arg(long)]
    pub(crate) nonce: HexBytes,
    /// Write the evidence to this file instead of the output.
    #[arg(long)]
    pub(crate) path: Option<std::path::PathBuf>,
}

/// `key tag`
#[derive(Args)]
pub(crate) struct TagArgs {
    /// Which key: key-reference=0x… or attr.KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE.
    #[arg(long, num_args = 1.., required = true)]
    pub(crate) filter: Vec<FilterCriterion>,
    /// One or more tags, as NAME=VALUE.
    #[arg(long, num_args = 1.., required = true, value_name = "NAME=VALUE", value_parser = tag)]
    pub(crate) tags: Vec<(String, String)>,
    #[command(flatten)]
    pub(crate) approval: ApprovalArg,
}

/// `key untag`
#[derive(Args)]
pub(crate) struct UntagArgs {
    /// Which key: key-reference=0x… or attr.KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE.
    #[arg(long, num_args = 1.., required = true)]
    pub(crate) filter: Vec<FilterCriterion>,
    /// One or more tag names.
    #[arg(long, num_args = 1.., required = true, value_name = "NAME")]
    pub(crate) tag_names: Vec<String>,
    #[command(flatten)]
    pub(crate) approval: ApprovalArg,
}

/// `key rotate`
#[derive(Args)]
pub(crate) struct RotateArgs {
    /// Which key: key-reference=0x… or attr.KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE.
    #[arg(long, num_args = 1.., required = true)]
    pub(crate) filter: Vec<FilterCriterion>,
    #[command(flatten)]
    pub(crate) approval: ApprovalArg,
}

/// `key set-rotation`
#[derive(Args)]
pub(crate) struct RotationArgs {
    /// Which key: key-reference=0x… or attr.KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE.
    #[arg(long, num_args = 1.., required = true)]
    pub(crate) filter: Vec<FilterCriterion>,
    /// The time between rotations (90d, 12h, 30m, 45s), or `none`.
    #[arg(long, value_name = "PERIOD", value_parser = times::period)]
    pub(crate) every: u64,
    #[command(flatten)]
    pub(crate) approval: ApprovalArg,
}

fn uses(text: &str) -> Result<u64, String> {
    match (text, text.parse()) {
        ("none", _) => Ok(0),
        (_, Ok(number @ 1..)) => Ok(number),
        _ => Err("expected a positive number or `none`".to_owned()),
    }
}

fn rate(text: &str) -> Result<(u64, u64), String> {
    if text == "none" {
        return Ok((0, 0));
    }
    let unclear = || "expected a number and a period, such as 1000/1h, or `none`".to_owned();
    let (number, period) = text.split_once('/').ok_or_else(unclear)?;
    match (uses(number)?, times::period(period)?) {
        (0, _) | (_, 0) => Err(unclear()),
        rate => Ok(rate),
    }
}

fn tag(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or_else(|| "write NAME=VALUE".to_owned())?;
    Ok((name.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_so_many_in_a_period() {
        assert_eq!(rate("1000/1h"), Ok((1000, 3600)));
        assert_eq!(rate("none"), Ok((0, 0)));
        for bad in ["", "1000", "0/1h", "1/none", "none/1h", "/1h", "1/"] {
            assert!(rate(bad).is_err(), "{bad}");
        }
    }
}
