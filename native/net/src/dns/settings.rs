//! The system's resolver configuration files. They are read for each lookup, because they can
//! change while a member runs.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use super::parse_address;

const PORT: u16 = 53;
const MAX_SERVERS: usize = 3;
const MAX_NAME_BYTES: usize = 253;

/// The resolver settings from `/etc/resolv.conf`.
pub(super) struct ResolverSettings {
    /// The name servers; never empty.
    pub(super) servers: Vec<SocketAddr>,
    pub(super) options: resolv_conf::Config,
    search: Vec<String>,
}

impl ResolverSettings {
    pub(super) fn read() -> ResolverSettings {
        ResolverSettings::parse(&read("/etc/resolv.conf"), &crate::host_name())
    }

    fn parse(text: &str, host_name: &str) -> ResolverSettings {
        // Put each option on its own line, because the parser skips the rest of a line after an
        // unknown option.
        let lines = text.lines().flat_map(|line| match line.trim_start().strip_prefix("options") {
            Some(options) => {
                options.split_whitespace().map(|option| format!("options {option}\n")).collect()
            }
            None => vec![format!("{line}\n")],
        });
        let (options, _) =
            resolv_conf::Config::parse_with_errors(String::from_iter(lines).as_bytes());
        let servers = options
            .nameservers
            .iter()
            .filter_map(|server| parse_address(&server.to_string(), PORT));
        let mut servers: Vec<_> = servers.take(MAX_SERVERS).collect();
        if servers.is_empty() {
            servers = vec![(Ipv4Addr::LOCALHOST, PORT).into(), (Ipv6Addr::LOCALHOST, PORT).into()];
        }
        if options.rotate {
            let first = rand::random_range(0..servers.len());
            servers.rotate_left(first);
        }
        let mut search: Vec<_> = options.get_last_search_or_domain().cloned().collect();
        if search.is_empty() {
            search.extend(host_name.split_once('.').map(|(_, domain)| domain.to_owned()));
        }
        ResolverSettings { servers, options, search }
    }

    /// The names to query for `name` according to the search list, in order and without trailing
    /// dots.
    pub(super) fn candidates(&self, name: &str) -> Vec<String> {
        let mut names: Vec<_> = self
            .search
            .iter()
            .map(|domain| format!("{name}.{}", domain.trim_end_matches('.')))
            .collect();
        match name.strip_suffix('.') {
            Some(absolute) => names = vec![absolute.to_owned()],
            None if name.matches('.').count() >= self.options.ndots as usize => {
                names.insert(0, name.to_owned())
            }
            None => names.push(name.to_owned()),
        }
        names.retain(|name| {
            name.len() <= MAX_NAME_BYTES
                && name.split('.').all(|label| (1..64).contains(&label.len()))
        });
        names
    }
}

/// Calls `visit` with the address and the name, for each name in `/etc/hosts`.
pub(super) fn visit_hosts_file(mut visit: impl FnMut(&str, &str)) {
    for line in read("/etc/hosts").lines() {
        let mut words = words(line);
        let Some(address) = words.next() else { continue };
        words.for_each(|name| visit(address, name.trim_end_matches('.')));
    }
}

/// Whether the C library has sources of names besides the hosts file and DNS, such as mDNS or LDAP.
pub(super) fn has_other_name_services() -> bool {
    let is_listed = || {
        let file = read("/etc/nsswitch.conf");
        let mut services =
            file.lines().filter_map(|line| line.strip_prefix("hosts:")).flat_map(words);
        services.any(|service| !matches!(service, "files" | "dns"))
    };
    cfg!(target_os = "macos") || (!cfg!(target_feature = "crt-static") && is_listed())
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split('#').next().unwrap_or_default().split_whitespace()
}

/// Reads a file, treating a missing file as empty.
fn read(path: &str) -> String {
    String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_domains_are_tried_in_gos_order() {
        for (file, name, expected) in [
            ("search x y.", "a", "a.x a.y a"),
            ("search x .", "a.b", "a.b a.b.x"),
            ("search x\r\noptions unknown ndots:5\r\n", "a.b", "a.b.x a.b"),
            ("search x\ndomain y", "a", "a.y a"),
            ("search x", "a.", "a"),
            ("", "a", "a.example a"),
            ("search x", "a..b", ""),
        ] {
            assert_eq!(
                ResolverSettings::parse(file, "host.example").candidates(name).join(" "),
                expected,
                "{file}"
            );
        }
    }
}
