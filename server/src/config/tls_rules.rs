//! Finds TLS settings that would encrypt nothing or authenticate no caller.
//!
//! Plain listeners on loopback addresses and Unix sockets are intended ways around client
//! certificates, and so are metrics URLs. Contradictions that etcd rejects too are left to
//! `security`, which has etcd's messages.

use std::net::IpAddr;

use coracle_api::text;
use coracle_net::urls::{Address, Url, parse_initial_cluster};

use super::protections::is_requested;
use super::sources::FlagValues;

/// The flags of the client ports or of the peer port.
struct Side {
    listeners: &'static [&'static str],
    /// The flags that provide the member's certificates.
    identity: &'static [&'static str],
    ca: &'static str,
    cert_auth: &'static str,
    /// The flags that reject some of the CA's certificates.
    restrictions: [&'static str; 3],
}

const CLIENTS: Side = Side {
    listeners: &["listen-client-urls", "listen-client-http-urls"],
    identity: &["cert-file", "key-file", "auto-tls"],
    ca: "trusted-ca-file",
    cert_auth: "client-cert-auth",
    restrictions: ["client-crl-file", "client-cert-allowed-cn", "client-cert-allowed-hostname"],
};

const PEERS: Side = Side {
    listeners: &["listen-peer-urls"],
    identity: &[
        "peer-cert-file",
        "peer-key-file",
        "peer-auto-tls",
        "peer-client-cert-file",
        "peer-client-key-file",
    ],
    ca: "peer-trusted-ca-file",
    cert_auth: "peer-client-cert-auth",
    restrictions: ["peer-crl-file", "peer-cert-allowed-cn", "peer-cert-allowed-hostname"],
};

/// etcd's sample configuration file lists these alongside `http` URLs, and is widely copied.
const SAMPLE_CIPHER_SUITES: [&str; 2] =
    ["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"];

pub(super) fn violations(values: &FlagValues) -> Vec<String> {
    let serves_other_tls = has_tls_url(values, &["listen-metrics-urls", "listen-console-urls"]);
    let members = parse_initial_cluster(values.get("initial-cluster")).unwrap_or_default();
    let dials_tls = members.iter().any(|(name, url)| {
        name != values.get("name") && Url::parse(url).is_ok_and(|url| url.secure)
    });
    let mut found = CLIENTS.violations(values, serves_other_tls);
    found.extend(PEERS.violations(values, dials_tls));
    let serves_tls = [CLIENTS, PEERS].iter().any(|side| has_tls_url(values, side.listeners));
    if !(serves_tls || serves_other_tls || dials_tls) {
        found.extend(idle_policy_settings(values));
    }
    let is_on = |name: &str| is_requested(values, name);
    if is_on("peer-auto-tls") && !is_on("peer-cert-file") && is_on(PEERS.ca) {
        found.push(
            "--peer-auto-tls disables the verification of peers by --peer-trusted-ca-file; use \
             --peer-cert-file and --peer-key-file instead"
                .to_owned(),
        );
    }
    found.extend(outgoing_violations(values));
    let lists = [CLIENTS, PEERS].into_iter().flat_map(|side| side.restrictions);
    let lists = lists.filter(|name| !values.get(name).trim().is_empty() && !is_on(name));
    found.extend(
        lists.map(|name| format!("--{name} has only commas; list the names, or remove it")),
    );
    found
}

impl Side {
    /// `has_other_use` says whether the certificate and the CA are needed without these listeners.
    fn violations(&self, values: &FlagValues, has_other_use: bool) -> Vec<String> {
        let Side { listeners, identity, ca, cert_auth, restrictions } = *self;
        let is_on = |name: &&str| is_requested(values, name);
        let mut demands = Vec::from_iter([cert_auth].into_iter().chain(restrictions).filter(is_on));
        let mut found = Vec::new();
        if !is_on(&ca) {
            found.extend(demands.iter().map(|name| {
                format!("--{name} needs --{ca}; set it to the CA that signs the certificates")
            }));
        }
        if !has_tls_url(values, listeners) {
            let files = [ca].into_iter().chain(identity.iter().copied());
            demands.extend(files.filter(|it| is_on(it) && !has_other_use));
            found.extend((!demands.is_empty()).then(|| {
                format!(
                    "--{} has no https URL, so --{} would have no effect; change http to https",
                    listeners[0],
                    demands.join(", --")
                )
            }));
            if !demands.is_empty() {
                return found;
            }
        }
        // A CA file alone requires certificates too. A cluster that moves to TLS without downtime
        // needs it alongside a plain URL, and says so with an explicit `false`.
        let (demand, way_out) = match demands.first() {
            Some(name) => (*name, String::new()),
            None if is_on(&ca) && !values.is_given(cert_auth) => {
                (ca, format!(", or set --{cert_auth}=false"))
            }
            None => return found,
        };
        for name in listeners {
            let open = urls(values, name).into_iter().filter(|url| !url.secure && !is_local(url));
            found.extend(open.map(|url| {
                format!(
                    "--{name} has {url}, where other hosts would bypass --{demand}; use https or a \
                     loopback address{way_out}"
                )
            }));
        }
        found
    }
}

/// The restrictions on TLS versions and cipher suites, for a member that uses no TLS.
fn idle_policy_settings(values: &FlagValues) -> Vec<String> {
    let is_request = |name: &&str| match *name {
        "cipher-suites" if values.list(name) == SAMPLE_CIPHER_SUITES => false,
        _ => is_requested(values, name),
    };
    let idle = ["tls-min-version", "tls-max-version", "cipher-suites"].into_iter();
    let text = "has no effect, because this member has no https URL; change http to https, or \
                remove it";
    idle.filter(is_request).map(|name| format!("--{name} {text}")).collect()
}

/// Checks the connections that a member makes as a client.
fn outgoing_violations(values: &FlagValues) -> Vec<String> {
    let is_on = |name: &&str| is_requested(values, name);
    let mut found = Vec::new();
    for (endpoints, names) in [
        ("join", ["join-cacert", "join-cert"].as_slice()),
        (
            "discovery-endpoints",
            &["discovery-cacert", "discovery-cert", "discovery-insecure-transport"],
        ),
    ] {
        if let Some(url) = plain_endpoint(values.get(endpoints)) {
            found.extend(names.iter().copied().filter(is_on).map(|name| {
                format!("--{name} has no effect on {url} in --{endpoints}; change http to https")
            }));
        }
    }
    if is_on(&"discovery-cacert") && is_on(&"discovery-insecure-skip-tls-verify") {
        let text = "--discovery-cacert has no effect with --discovery-insecure-skip-tls-verify; \
                    remove one of them";
        found.push(text.to_owned());
    }
    found
}

/// An endpoint in `list` that is dialled without the TLS settings, unless it is a local one next to
/// others that use them.
pub(crate) fn plain_endpoint(list: &str) -> Option<Url> {
    let parse = |text| Url::parse(text).ok().filter(|url| !url.secure);
    let all = Vec::from_iter(text::split_addresses(list).map(parse));
    let has_tls = all.contains(&None);
    all.into_iter().flatten().find(|url| !has_tls || !is_local(url))
}

fn has_tls_url(values: &FlagValues, listeners: &[&str]) -> bool {
    listeners.iter().flat_map(|name| urls(values, name)).any(|url| url.secure)
}

fn urls(values: &FlagValues, name: &str) -> Vec<Url> {
    Url::parse_list(values.get(name)).unwrap_or_default()
}

fn is_local(url: &Url) -> bool {
    let is_loopback = |address: IpAddr| address.to_canonical().is_loopback();
    match &url.address {
        Address::Tcp { host, .. } => host == "localhost" || host.parse().is_ok_and(is_loopback),
        Address::Unix(_) => true,
    }
}
