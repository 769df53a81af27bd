//! Identifiers: their patterns in the model, and new ones.

use strongroom_files::hex;

use crate::error::Error;

/// The length of a new cluster id after its prefix, as at AWS.
const BASE32_CHARS: usize = 11;
/// The length of a new interface's or security group's id after its prefix.
const HEX_CHARS: usize = 17;

/// `cluster-[2-7a-zA-Z]{11,16}` and its like.
pub(crate) fn is_base32_id(id: &str, prefix: &str) -> bool {
    id.strip_prefix(prefix).is_some_and(|rest| {
        (11..=16).contains(&rest.len())
            && rest.bytes().all(|byte| byte.is_ascii_alphabetic() || (b'2'..=b'7').contains(&byte))
    })
}

/// `subnet-[0-9a-fA-F]{8,17}` and its like.
pub(crate) fn is_hex_id(id: &str, prefix: &str) -> bool {
    id.strip_prefix(prefix).is_some_and(|rest| {
        (8..=17).contains(&rest.len()) && rest.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

/// Twelve digits.
#[must_use]
pub fn is_account(id: &str) -> bool {
    id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_digit())
}

/// `[a-z]{2}(-gov)?-(east|west|north|south|central){1,2}-\d`
#[must_use]
pub fn is_region(name: &str) -> bool {
    let Some((country, rest)) = name.split_at_checked(2) else { return false };
    if !country.bytes().all(|byte| byte.is_ascii_lowercase()) {
        return false;
    }
    let rest = rest.strip_prefix("-gov").unwrap_or(rest);
    let Some(rest) = rest.strip_prefix('-') else { return false };
    let Some((mut points, number)) = rest.rsplit_once('-') else { return false };
    let mut count = 0;
    while !points.is_empty() {
        let known = ["east", "west", "north", "south", "central"];
        let Some(left) = known.iter().find_map(|point| points.strip_prefix(point)) else {
            return false;
        };
        points = left;
        count += 1;
    }
    (1..=2).contains(&count) && number.len() == 1 && number.bytes().all(|b| b.is_ascii_digit())
}

/// A region's name and a letter.
pub(crate) fn is_zone(name: &str) -> bool {
    let Some((region, letter)) = name.split_at_checked(name.len().saturating_sub(1)) else {
        return false;
    };
    letter.bytes().all(|byte| byte.is_ascii_lowercase()) && is_region(region)
}

/// `((p|)hsm[0-9][a-z.]*\.[a-zA-Z]+)`, of at most 32 characters.
pub(crate) fn is_hsm_type(name: &str) -> bool {
    let rest = name.strip_prefix('p').unwrap_or(name).strip_prefix("hsm").unwrap_or_default();
    let Some((middle, size)) = rest.rsplit_once('.') else { return false };
    let mut middle = middle.bytes();
    name.len() <= 32
        && middle.next().is_some_and(|byte| byte.is_ascii_digit())
        && middle.all(|byte| byte.is_ascii_lowercase() || byte == b'.')
        && !size.is_empty()
        && size.bytes().all(|byte| byte.is_ascii_alphabetic())
}

/// The id in the ARN of a backup, or the id itself if there is no ARN around it.
pub(crate) fn backup_id(text: &str) -> Option<&str> {
    let id = match text.rsplit_once("/") {
        None => text,
        Some((arn, id)) => {
            let parts: Vec<_> = arn.split(':').collect();
            let ["arn", "aws" | "aws-us-gov", "cloudhsm", region, account, "backup"] = *parts
            else {
                return None;
            };
            if !is_account(account) || !is_region(region) {
                return None;
            }
            id
        }
    };
    is_base32_id(id, "backup-").then_some(id)
}

/// A new `cluster-…`, `hsm-…`.
///
/// # Errors
/// If the system gives no random bytes.
pub(crate) fn new_base32(prefix: &str) -> Result<String, Error> {
    const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
    let random: [u8; BASE32_CHARS] = random()?;
    let id = random.iter().map(|byte| char::from(ALPHABET[usize::from(byte % 32)]));
    Ok(prefix.chars().chain(id).collect())
}

/// A new `eni-…`, `sg-…`.
///
/// # Errors
/// As [`new_base32`].
pub(crate) fn new_hex(prefix: &str) -> Result<String, Error> {
    let random: [u8; 16] = random()?;
    let digits = hex(&random);
    // One more digit than 16 bits give: AWS's newer ids begin with 0.
    Ok(format!("{prefix}0{}", &digits[..HEX_CHARS - 1]))
}

/// A new UUID of version 4.
///
/// # Errors
/// As [`new_base32`].
pub(crate) fn new_uuid() -> Result<String, Error> {
    random().map(strongroom_aws::encoding::uuid)
}

/// Random bytes.
///
/// # Errors
/// If the system's random generator fails.
pub(crate) fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| Error::Random)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_models_patterns_hold() {
        for good in ["cluster-abcdefghijk", "cluster-ABCDEFGHIJ234567"] {
            assert!(is_base32_id(good, "cluster-"), "{good}");
        }
        for bad in ["cluster-abcdefghij", "cluster-abcdefghij1", "hsm-abcdefghijk", "cluster-", ""]
        {
            assert!(!is_base32_id(bad, "cluster-"), "{bad}");
        }
        for good in ["us-east-1", "us-gov-west-1", "ap-southeast-2", "sr-central-1"] {
            assert!(is_region(good), "{good}");
            assert!(is_zone(&format!("{good}b")), "{good}");
        }
        for bad in [
            "",
            "us",
            "us-east",
            "us-east-12",
            "Us-east-1",
            "us-up-1",
            "us--1",
            "us-eastwestnorth-1",
        ] {
            assert!(!is_region(bad), "{bad}");
        }
        for good in ["hsm1.medium", "hsm2m.medium", "phsm2m.large"] {
            assert!(is_hsm_type(good), "{good}");
        }
        for bad in ["hsm.medium", "hsm1.", "hsm1", "hsm2M.medium", ""] {
            assert!(!is_hsm_type(bad), "{bad}");
        }
        let arn = "arn:aws:cloudhsm:us-east-1:111122223333:backup/backup-abcdefghijk";
        assert_eq!(backup_id(arn), Some("backup-abcdefghijk"));
        assert_eq!(backup_id("backup-abcdefghijk"), Some("backup-abcdefghijk"));
        assert_eq!(backup_id("arn:aws:s3:us-east-1:111122223333:backup/backup-abcdefghijk"), None);
    }

    #[test]
    fn new_ids_keep_the_patterns() {
        assert!(is_base32_id(&new_base32("cluster-").unwrap(), "cluster-"));
        assert!(is_hex_id(&new_hex("eni-").unwrap(), "eni-"));
        let uuid = new_uuid().unwrap();
        assert_eq!(uuid.len(), 36);
        assert_eq!(&uuid[14..15], "4");
    }
}
