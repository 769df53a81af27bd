//! Chooses the proxy for a URL from the environment, as AWS's CLI does. Loopback addresses never use one.

use std::io;
use std::net::IpAddr;

use ureq::Proxy;
use ureq::http::Uri;

use crate::Environment;

/// The environment's proxies, and the hosts that bypass them.
#[derive(Clone, Default)]
pub(crate) struct ProxyRules {
    http: Option<Proxy>,
    https: Option<Proxy>,
    /// `NO_PROXY`, in lower case.
    exceptions: String,
}

impl ProxyRules {
    /// # Errors
    /// If a variable is not a proxy's URL.
    pub(crate) fn read(env: Environment<'_>) -> io::Result<Self> {
        // The lower-case name wins.
        let variable = |name: &str| env(&name.to_ascii_lowercase()).or_else(|| env(name));
        let proxy = |name| {
            let found =
                [name, "ALL_PROXY"].into_iter().find_map(|name| Some((name, variable(name)?)));
            // The value may hold a password, so the message does not quote it.
            let parse = |(name, url): (&str, String)| {
                Proxy::new(&url).map_err(|_| {
                    io::Error::other(format!(
                        "{name} is invalid: expected a URL such as http://HOST:PORT"
                    ))
                })
            };
            found.map(parse).transpose()
        };
        let exceptions = variable("NO_PROXY").unwrap_or_default().to_ascii_lowercase();
        Ok(Self { http: proxy("HTTP_PROXY")?, https: proxy("HTTPS_PROXY")?, exceptions })
    }

    pub(crate) fn for_url(&self, url: &Uri) -> Option<Proxy> {
        let proxy = if url.scheme_str() == Some("https") { &self.https } else { &self.http };
        proxy.clone().filter(|_| !self.is_direct(url))
    }

    /// An entry of `NO_PROXY` names a host and all below it, with or without a port. There are no wildcards or networks,
    /// except `*` alone.
    fn is_direct(&self, url: &Uri) -> bool {
        let host = url.host().unwrap_or_default().to_ascii_lowercase();
        let bare_host = host.trim_matches(['[', ']']);
        let with_port = url.port_u16().map(|port| format!("{host}:{port}"));
        let names = [Some(&*host), Some(bare_host), with_port.as_deref()];
        let matches = |entry: &str| {
            let mut prefixes = names.iter().flatten().filter_map(|name| name.strip_suffix(entry));
            !entry.is_empty() && prefixes.any(|prefix| prefix.is_empty() || prefix.ends_with('.'))
        };
        let mut entries =
            self.exceptions.split(',').map(|entry| entry.trim().trim_start_matches('.'));
        bare_host.parse::<IpAddr>().is_ok_and(|address| address.to_canonical().is_loopback())
            || matches("localhost")
            || self.exceptions.trim() == "*"
            || entries.any(matches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxy_host(variables: &[(&str, &str)], url: &str) -> Option<String> {
        let env = |name: &str| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
        let proxy = ProxyRules::read(&env).unwrap().for_url(&url.parse().unwrap());
        proxy.map(|proxy| proxy.host().to_owned())
    }

    #[test]
    fn each_scheme_has_its_own_proxy_and_loopback_has_none() {
        let https = [("HTTPS_PROXY", "http://upper:1"), ("https_proxy", "lower:1")];
        assert_eq!(proxy_host(&https, "https://s3.example").unwrap(), "lower");
        assert_eq!(proxy_host(&https, "http://s3.example"), None);
        assert_eq!(proxy_host(&[("HTTP_PROXY", "plain:1")], "http://s3.example").unwrap(), "plain");
        for url in ["https://localhost:9000", "https://127.0.1.1", "http://[::1]:9000"] {
            assert_eq!(proxy_host(&[("ALL_PROXY", "all:1")], url), None, "{url}");
        }
    }

    /// The answers are those of Python's `proxy_bypass_environment`, which AWS's CLI calls.
    #[test]
    fn no_proxy_matches_domains_and_ports() {
        for (exceptions, is_direct) in [
            ("*", true),
            ("other, Store.Example", true),
            (".store.example", true),
            (".s3.store.example", true),
            ("s3.store.example:9000", true),
            ("s3.store.example:443", false),
            ("ore.example", false),
            ("*.store.example", false),
            ("other,*", false),
            (",", false),
        ] {
            let variables = [("HTTPS_PROXY", "proxy:1"), ("NO_PROXY", exceptions)];
            let proxy = proxy_host(&variables, "https://s3.store.example:9000");
            assert_eq!(proxy.is_none(), is_direct, "{exceptions}");
        }
    }

    #[test]
    fn an_invalid_proxy_is_named_but_not_quoted() {
        let env = |name: &str| (name == "HTTPS_PROXY").then(|| "http://me:se cret@".to_owned());
        let message = ProxyRules::read(&env).err().unwrap().to_string();
        assert!(message.contains("HTTPS_PROXY") && !message.contains("cret"), "{message}");
    }
}
