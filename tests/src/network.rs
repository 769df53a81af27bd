//! A network of the test's own, in which it can cut any HSM off from any other. Needs root.

use crate::program;

/// The network namespace of the thread that made it, and of what that thread starts.
pub struct Network(());

impl Network {
    /// Leaves the machine's network: this thread, the threads and the programs that it starts from now
    /// on see a loopback of their own, with a firewall that is empty yet.
    ///
    /// # Panics
    /// If that is not allowed.
    #[must_use]
    pub fn of_its_own() -> Self {
        // SAFETY: unshare changes the calling thread's namespace alone; no memory is involved.
        let left = unsafe { libc::unshare(libc::CLONE_NEWNET) };
        assert_eq!(left, 0, "a network namespace: {}", std::io::Error::last_os_error());
        program("ip").args(["link", "set", "lo", "up"]).ok();
        let network = Self(());
        network.heal();
        network
    }

    /// Drops all packets from `from` to `to`.
    ///
    /// # Panics
    /// If the firewall refuses.
    pub fn cut(&self, from: &str, to: &str) {
        self.nft(&format!("add rule inet test input ip saddr {from} ip daddr {to} drop"));
    }

    /// Drops what programs on this machine send to the client port of the HSM at `to`.
    ///
    /// # Panics
    /// If the firewall refuses.
    pub fn cut_clients(&self, to: &str) {
        self.cut("127.0.0.1", &format!("{to} tcp dport 2223"));
    }

    /// Drops packets of over `bytes` from `from` to `to`, as a path with too small an MTU does.
    ///
    /// # Panics
    /// If the firewall refuses.
    pub fn drop_large_packets(&self, from: &str, to: &str, bytes: usize) {
        self.cut(from, &format!("{to} meta length > {bytes}"));
    }

    /// Sends new connections from `from` to a port of `to` to another port there.
    ///
    /// # Panics
    /// If the firewall refuses.
    pub fn divert(&self, from: &str, to: &str, port: u16, other_port: u16) {
        self.nft(&format!(
            "add table ip nat; add chain ip nat output {{ type nat hook output priority -100; }}; \
             add rule ip nat output ip saddr {from} ip daddr {to} tcp dport {port} dnat to {to}:{other_port}"
        ));
    }

    /// Cuts both ways between these addresses and those, in one step.
    ///
    /// # Panics
    /// If the firewall refuses.
    pub fn part(&self, these: &[String], those: &[String]) {
        let rule = |from: &[String], to: &[String]| {
            format!(
                "add rule inet test input ip saddr {{ {} }} ip daddr {{ {} }} drop",
                from.join(","),
                to.join(",")
            )
        };
        self.nft(&format!("{}; {}", rule(these, those), rule(those, these)));
    }

    /// Everything arrives again.
    ///
    /// # Panics
    /// If the firewall refuses.
    pub fn heal(&self) {
        self.nft("flush ruleset");
        self.nft("add table inet test");
        self.nft("add chain inet test input { type filter hook input priority 0; }");
    }

    /// Whether something listens on TCP in here.
    ///
    /// # Panics
    /// If `ss` does not run.
    #[must_use]
    pub fn has_listeners(&self) -> bool {
        !program("ss").arg("-Hltn").ok().is_empty()
    }

    fn nft(&self, rule: &str) {
        program("nft").arg(rule).ok();
    }
}
