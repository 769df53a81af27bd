//! AWS's partitions: each has its own name in ARNs and its own domain, and the region's name tells which.

/// The partition of the commercial regions, and of all regions that AWS does not have.
pub const DEFAULT: &str = "aws";
const DEFAULT_DOMAIN: &str = "amazonaws.com";

/// The other partitions: the prefix of their regions, their name, and their domain.
const PARTITIONS: [(&str, &str, &str); 7] = [
    ("us-gov-", "aws-us-gov", DEFAULT_DOMAIN),
    ("cn-", "aws-cn", "amazonaws.com.cn"),
    ("eusc-", "aws-eusc", "amazonaws.eu"),
    ("us-iso-", "aws-iso", "c2s.ic.gov"),
    ("us-isob-", "aws-iso-b", "sc2s.sgov.gov"),
    ("us-isof-", "aws-iso-f", "csp.hci.ic.gov"),
    ("eu-isoe-", "aws-iso-e", "cloud.adc-e.uk"),
];

/// The name of a region's partition.
pub fn name(region: &str) -> &'static str {
    name_and_domain(region).0
}

/// Whether `text` is a partition's name.
pub fn is_name(text: &str) -> bool {
    text == DEFAULT || PARTITIONS.iter().any(|(_, name, _)| *name == text)
}

/// The URL of a service in a region.
pub(crate) fn endpoint(service: &str, region: &str, is_fips: bool) -> String {
    let (name, domain) = name_and_domain(region);
    // In GovCloud, the ordinary endpoint of STS is its FIPS endpoint.
    let suffix = if is_fips && (service, name) != ("sts", "aws-us-gov") { "-fips" } else { "" };
    format!("https://{service}{suffix}.{region}.{domain}")
}

fn name_and_domain(region: &str) -> (&'static str, &'static str) {
    let found = PARTITIONS.into_iter().find(|(prefix, ..)| region.starts_with(prefix));
    found.map_or((DEFAULT, DEFAULT_DOMAIN), |(_, name, domain)| (name, domain))
}

/// Whether `text` can be a region's name, and so a label of a host name.
pub(crate) fn is_region_name(text: &str) -> bool {
    (1..64).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}
