//! Decides which web pages may use a port (GW-09).
//!
//! Any page can make its visitor's browser connect to loopback or a private network, and present a
//! client certificate. So a browser's request must not be cross-origin. It must also name a known
//! host, because a page whose own DNS name resolves to this server looks same-origin (DNS
//! rebinding). Other programs may use any name, such as that of a Kubernetes Service.

use std::net::IpAddr;

use bytes::Bytes;
use coracle_gateway::responses::error;
use coracle_net::socket::RemoteInfo;
use coracle_net::urls::Url;
use http::uri::Authority;
use http::{HeaderValue, Method, Response, StatusCode, request};

use crate::config::Config;

/// The host names that browsers may use, in addition to IP addresses and `localhost`.
#[derive(Clone, Debug, Default)]
pub struct KnownHosts(pub(crate) Vec<String>);

impl KnownHosts {
    pub(crate) fn from_urls<'a>(urls: impl IntoIterator<Item = &'a String>) -> KnownHosts {
        let host = |url: &String| Some(Url::parse(url).ok()?.host().to_owned());
        KnownHosts(urls.into_iter().filter_map(host).collect())
    }

    /// The names that a member advertises, and those in `--host-whitelist`, where `*` names none.
    pub(crate) fn of_member(config: &Config) -> KnownHosts {
        let (clients, peers) =
            (&config.node.advertise_client_urls, &config.node.advertise_peer_urls);
        let mut hosts = KnownHosts::from_urls(clients.iter().chain(peers));
        hosts.0.extend(config.http.host_whitelist.iter().filter(|name| *name != "*").cloned());
        hosts
    }

    pub(crate) fn contains(&self, host: &str) -> bool {
        let mut names = self.0.iter().map(String::as_str).chain(["localhost"]);
        host.parse::<IpAddr>().is_ok() || names.any(|name| name.eq_ignore_ascii_case(host))
    }
}

/// The pages that may use a port: its own, and those of the origins in `--cors`.
#[derive(Debug, Default)]
pub struct BrowserPolicy {
    hosts: KnownHosts,
    origins: Vec<String>,
    /// Whether `--cors` applies to the port, so that a rejection can recommend it.
    has_cors_flag: bool,
}

/// Why a browser's request is rejected.
#[derive(Debug)]
pub struct BrowserRejection {
    status: StatusCode,
    pub message: String,
}

impl BrowserRejection {
    pub(crate) fn response(&self) -> Response<Bytes> {
        error(self.status, &self.message)
    }
}

impl BrowserPolicy {
    /// The policy of a port to which `--cors` does not apply.
    pub(crate) fn same_origin(hosts: KnownHosts) -> BrowserPolicy {
        BrowserPolicy { hosts, ..BrowserPolicy::default() }
    }

    /// The policy of a member's client and metrics ports.
    pub(crate) fn of_member(config: &Config) -> BrowserPolicy {
        BrowserPolicy::with_cors(KnownHosts::of_member(config), &config.http.cors)
    }

    fn with_cors(mut hosts: KnownHosts, cors: &[String]) -> BrowserPolicy {
        let origins = Vec::from_iter(cors.iter().map(|origin| normalize_origin(origin)));
        // A listed page that reaches the member through its own reverse proxy sends no `Origin`
        // with a GET.
        let authorities = origins.iter().filter_map(|origin| origin.split_once("://"));
        hosts.0.extend(authorities.map(|(_, authority)| without_port(authority)));
        BrowserPolicy { hosts, origins, has_cors_flag: true }
    }

    /// Whether the request is left to authentication, if that is enabled: a page then gains nothing
    /// without credentials of its own. A client certificate is the visitor's, and `--cors` always
    /// applies.
    pub(crate) fn defers_to_authentication(&self, head: &request::Parts) -> bool {
        self.origins.is_empty() && !remote(head).is_some_and(|remote| remote.has_certificate)
    }

    /// The value of `Access-Control-Allow-Origin`, if `--cors` allows the request's origin.
    pub(crate) fn allowed_origin(&self, head: &request::Parts) -> Option<HeaderValue> {
        if self.origins.iter().any(|origin| origin == "*") {
            return Some(HeaderValue::from_static("*"));
        }
        let origin = head.headers.get("origin")?;
        self.origins.contains(&normalize_origin(origin.to_str().ok()?)).then(|| origin.clone())
    }

    /// Fails if a browser sent the request for a page that may not use the port.
    pub fn check(&self, head: &request::Parts) -> Result<(), BrowserRejection> {
        if !is_from_browser(head) || self.allowed_origin(head).is_some() {
            return Ok(());
        }
        let (status, mut message) = if is_cross_origin(head) {
            (StatusCode::FORBIDDEN, "this port rejects requests from other web pages".to_owned())
        } else if self.hosts.contains(&host(head)) {
            return Ok(());
        } else {
            let text = format!(
                "browsers may not use the host name {:?}, because of DNS rebinding; use the IP \
                 address or an advertised name",
                host(head)
            );
            (StatusCode::MISDIRECTED_REQUEST, text)
        };
        if self.has_cors_flag {
            message += "; to allow a page, start the member with --cors=SCHEME://HOST:PORT";
        }
        Err(BrowserRejection { status, message })
    }
}

/// Whether a browser sent the request on behalf of a page from another origin.
pub(crate) fn is_cross_origin(head: &request::Parts) -> bool {
    let is_secure = remote(head).is_some_and(|remote| remote.secure);
    // A proxy may have terminated TLS, so `https` is accepted on a plain connection too.
    let is_own = |origin: &str| {
        let plain = origin.strip_prefix("http://").filter(|_| !is_secure);
        plain.or(origin.strip_prefix("https://")) == Some(authority(head))
    };
    let site = header(head, "sec-fetch-site");
    // The response to a typed address or a followed link is shown only to the user.
    let is_navigation = head.method == Method::GET
        && (site == Some("none") || header(head, "sec-fetch-dest") == Some("document"));
    !(header(head, "origin").is_none_or(is_own)
        && (is_navigation || site.is_none_or(|site| site == "same-origin")))
}

/// Whether a browser sent the request, judged by headers that a page cannot remove.
///
/// Browsers send `Sec-Fetch-*` only to `https` and loopback URLs, and no `Origin` with a
/// same-origin GET, so neither alone reveals DNS rebinding.
fn is_from_browser(head: &request::Parts) -> bool {
    let has = |name| head.headers.contains_key(name);
    // `Mozilla/` would also match PowerShell and uptime monitors.
    let agent = header(head, "user-agent").unwrap_or_default();
    if has("sec-fetch-site") || agent.contains("AppleWebKit/") || agent.contains("Gecko/") {
        return true;
    }
    match header(head, "origin") {
        // Python's websocket-client and Netty send the server's own origin in a handshake.
        Some(origin) if has("sec-websocket-key") && !has("accept-language") => {
            origin.split_once("://").is_none_or(|(_, named)| named != authority(head))
        }
        Some(_) => true,
        // Firefox lets a page replace `User-Agent` and imitate the values that Node sends, but not
        // their order: Node sends `Connection` first, and Deno omits it.
        None => {
            let mut names = head.headers.keys();
            matches!(head.method, Method::GET | Method::HEAD)
                && header(head, "connection") == Some("keep-alive")
                && names.any(|name| name == "accept-language")
                && names.any(|name| name == "connection")
        }
    }
}

/// The host name that the client used, without the port.
pub(crate) fn host(head: &request::Parts) -> String {
    without_port(authority(head))
}

/// The host and port that the client used. HTTP/2 carries them in `:authority`.
fn authority(head: &request::Parts) -> &str {
    head.uri.authority().map(Authority::as_str).or(header(head, "host")).unwrap_or_default()
}

fn without_port(authority: &str) -> String {
    match authority.parse::<Authority>() {
        Ok(parsed) => parsed.host().trim_matches(['[', ']']).to_owned(),
        Err(_) => authority.to_owned(),
    }
}

/// An origin as browsers write it: in lower case, without a slash or its scheme's default port.
fn normalize_origin(origin: &str) -> String {
    let origin = origin.trim_end_matches('/').to_ascii_lowercase();
    let default_port = if origin.starts_with("https://") { ":443" } else { ":80" };
    origin.strip_suffix(default_port).unwrap_or(&origin).to_owned()
}

/// The value of a header, which is empty if it is not ASCII.
fn header<'a>(head: &'a request::Parts, name: &str) -> Option<&'a str> {
    head.headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

fn remote(head: &request::Parts) -> Option<&RemoteInfo> {
    head.extensions.get()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHROMIUM: &str = "user-agent: Mozilla/5.0 AppleWebKit/537.36 Chrome/156.0.0.0";
    const HANDSHAKE: &str = "connection: Upgrade|sec-websocket-key: a2V5";

    /// Parses `METHOD HOST|NAME: VALUE|…`.
    fn head(text: &str) -> request::Parts {
        let mut lines = text.split('|');
        let (method, host) = lines.next().unwrap().split_once(' ').unwrap();
        let mut request = http::Request::builder().method(method).header("host", host);
        for (name, value) in lines.map(|line| line.split_once(": ").unwrap()) {
            request = request.header(name, value.as_bytes());
        }
        request.body(()).unwrap().into_parts().0
    }

    fn status(cors: &[&str], head: &request::Parts) -> u16 {
        let cors = Vec::from_iter(cors.iter().map(ToString::to_string));
        let policy = BrowserPolicy::with_cors(KnownHosts(vec!["known".to_owned()]), &cors);
        policy.check(head).map_or_else(|rejection| rejection.status.as_u16(), |()| 200)
    }

    #[test]
    fn gw_09_other_programs_may_use_any_host_name() {
        let node = "user-agent: node|accept-language: *";
        for request in [
            "GET etcd.svc:2379|user-agent: Go-http-client/1.1",
            &format!("GET etcd.svc:2379|connection: keep-alive|{node}"),
            &format!("GET etcd.svc:2379|{HANDSHAKE}|{node}"),
            "GET etcd.svc:2379|user-agent: Deno/2.9.10|accept-language: *",
            "GET etcd.svc:2379|user-agent: Bun/1.5.0|connection: keep-alive",
            "GET etcd.svc:2379|user-agent: Mozilla/5.0 (Windows NT 10.0) PowerShell/7.5",
            "POST etcd.svc:2379|accept-language: en|connection: keep-alive",
            &format!("GET etcd.svc:2379|{HANDSHAKE}"),
            &format!("GET etcd.svc:2379|{HANDSHAKE}|origin: http://etcd.svc:2379"),
        ] {
            assert_eq!(status(&[], &head(request)), 200, "{request}");
        }
    }

    #[test]
    fn gw_09_browsers_need_the_same_origin_and_a_known_host() {
        for (request, expected) in [
            ("POST localhost:1|origin: http://localhost:1", 200),
            ("POST [::1]:1|origin: http://[::1]:1", 200),
            ("POST Known|origin: https://Known", 200),
            ("GET localhost:1|sec-fetch-site: none", 200),
            ("GET localhost:1|sec-fetch-site: cross-site|sec-fetch-dest: document", 200),
            ("GET localhost:1|sec-fetch-site: cross-site|sec-fetch-dest: iframe", 403),
            ("POST localhost:1|sec-fetch-site: cross-site|sec-fetch-dest: document", 403),
            ("POST localhost:1|origin: http://localhost:2", 403),
            ("POST localhost:1|origin: null", 403),
            ("POST localhost:1|origin: http://é", 403),
            (&format!("GET localhost:1|{HANDSHAKE}|origin: null"), 403),
            (&format!("GET localhost:1|{HANDSHAKE}|origin: http://page"), 403),
            ("POST page:1|origin: http://page:1", 421),
            ("POST page:1|origin: http://page:1|user-agent: curl", 421),
            (&format!("GET localhost.page:1|{CHROMIUM}"), 421),
            (&format!("GET page:1|{HANDSHAKE}|origin: http://page:1|{CHROMIUM}"), 421),
            (&format!("GET page:1|{HANDSHAKE}|origin: http://page:1|accept-language: en"), 421),
            ("GET page:1|user-agent: node|accept-language: *|connection: keep-alive", 421),
        ] {
            assert_eq!(status(&[], &head(request)), expected, "{request}");
            assert_eq!(status(&["http://other"], &head(request)), expected, "{request}");
            assert_eq!(status(&["*"], &head(request)), 200, "{request}");
        }
        let mut http2 = head(&format!("GET localhost|{CHROMIUM}"));
        http2.uri = "https://page:1/metrics".parse().unwrap();
        assert_eq!(status(&[], &http2), 421);
    }

    #[test]
    fn gw_09_cors_allows_exactly_its_origins() {
        for (request, expected) in [
            ("POST any:1|origin: http://app", 200),
            (&format!("GET app|{CHROMIUM}"), 200),
            ("POST localhost:1|origin: https://app", 403),
            ("POST localhost:1|origin: http://app:8080", 403),
            ("POST localhost:1|origin: http://app.page", 403),
        ] {
            assert_eq!(status(&["http://App:80/"], &head(request)), expected, "{request}");
        }
    }
}
