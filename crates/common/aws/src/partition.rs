//! AWS's partitions: each has its own domain, and the region's name tells which.

/// The regions' prefixes, and their domain. The commercial regions and GovCloud have the default.
const DOMAINS: [(&str, &str); 6] = [
    ("cn-", "amazonaws.com.cn"),
    ("eusc-", "amazonaws.eu"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("us-isof-", "csp.hci.ic.gov"),
    ("eu-isoe-", "cloud.adc-e.uk"),
];
const DEFAULT_DOMAIN: &str = "amazonaws.com";

/// The URL of a service in a region.
pub(crate) fn endpoint(service: &str, region: &str) -> String {
    let partition = DOMAINS.iter().find(|(prefix, _)| region.starts_with(prefix));
    format!("https://{service}.{region}.{}", partition.map_or(DEFAULT_DOMAIN, |(_, domain)| domain))
}

/// Whether `text` can be a region's name, and so a label of a host name.
pub(crate) fn is_region_name(text: &str) -> bool {
    (1..64).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_selects_its_partitions_domain() {
        assert_eq!(endpoint("s3", "us-gov-west-1"), "https://s3.us-gov-west-1.amazonaws.com");
        assert_eq!(endpoint("sts", "cn-north-1"), "https://sts.cn-north-1.amazonaws.com.cn");
        assert_eq!(endpoint("s3", "eusc-de-east-1"), "https://s3.eusc-de-east-1.amazonaws.eu");
        assert_eq!(endpoint("s3", "us-isob-east-1"), "https://s3.us-isob-east-1.sc2s.sgov.gov");
    }
}
