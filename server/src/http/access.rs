//! The host whitelist and CORS for plain HTTP (GW-09).

use std::collections::HashSet;

use bytes::Bytes;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, HOST,
};
use http::{HeaderMap, HeaderValue, Response, StatusCode, Uri};

use super::error;

/// A list of allowed host names or origins.
#[derive(Clone, Debug, PartialEq, Eq)]
enum AllowList {
    All,
    Only(HashSet<String>),
}

impl AllowList {
    /// As in etcd, an empty list allows all names, and so does `*`.
    fn new(names: &[String]) -> AllowList {
        if names.is_empty() || names.iter().any(|name| name == "*") {
            return AllowList::All;
        }
        AllowList::Only(names.iter().cloned().collect())
    }

    fn contains(&self, name: &str) -> bool {
        match self {
            AllowList::All => true,
            AllowList::Only(names) => names.contains(name),
        }
    }
}

/// The access rules from `--host-whitelist` and `--cors`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AccessPolicy {
    hosts: AllowList,
    origins: AllowList,
}

impl AccessPolicy {
    pub(super) fn new(host_whitelist: &[String], cors: &[String]) -> AccessPolicy {
        AccessPolicy { hosts: AllowList::new(host_whitelist), origins: AllowList::new(cors) }
    }

    /// Rejects a request over an unencrypted connection whose host is not whitelisted. A page of
    /// another site could otherwise use a DNS name of its own that resolves to this server, and
    /// read the response (DNS rebinding).
    pub(super) fn rejection(&self, uri: &Uri, headers: &HeaderMap) -> Option<Response<Bytes>> {
        let host = host(uri, headers);
        if self.hosts.contains(&host) {
            return None;
        }
        let text = format!(
            "\netcd received your request, but the Host header was unrecognized.\n\n\
             To fix this, choose one of the following options:\n\
             - Enable TLS, then any HTTPS request will be allowed.\n\
             - Add the hostname you want to use to the whitelist in settings.\n  \
             - e.g. etcd --host-whitelist {host:?}\n\n\
             This requirement has been added to help prevent \"DNS Rebinding\" attacks \
             (CVE-2018-5702).\n"
        );
        Some(error(StatusCode::MISDIRECTED_REQUEST, &text))
    }

    /// Adds the CORS headers that tell a browser which origins may read the response.
    pub(super) fn allow_origin<B>(&self, origin: Option<HeaderValue>, response: &mut Response<B>) {
        let origin = match (&self.origins, origin) {
            (AllowList::All, _) => HeaderValue::from_static("*"),
            (some, Some(origin)) if origin.to_str().is_ok_and(|name| some.contains(name)) => origin,
            _ => return,
        };
        let headers = response.headers_mut();
        let methods = HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE");
        let accepted = HeaderValue::from_static("accept, content-type, authorization");
        headers.insert(ACCESS_CONTROL_ALLOW_METHODS, methods);
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, accepted);
    }
}

/// The host name that the client used, without the port.
fn host(uri: &Uri, headers: &HeaderMap) -> String {
    let header = headers.get(HOST).and_then(|host| host.to_str().ok());
    // HTTP/2 carries the host in `:authority`.
    let authority = uri.authority().map(|authority| authority.as_str()).or(header);
    let Some(authority) = authority else { return String::new() };
    match authority.parse::<http::uri::Authority>() {
        Ok(parsed) => parsed.host().trim_matches(['[', ']']).to_owned(),
        Err(_) => authority.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(host: &str) -> HeaderMap {
        HeaderMap::from_iter([(HOST, host.parse().unwrap())])
    }

    #[test]
    fn gw_09_hosts_outside_the_whitelist_are_rejected() {
        let uri = Uri::from_static("/health");
        let access = AccessPolicy::new(&["localhost".to_owned(), "::1".to_owned()], &[]);
        for (host, known) in [
            ("localhost", true),
            ("localhost:2379", true),
            ("[::1]:2379", true),
            ("evil.example", false),
            ("evil.example:2379", false),
        ] {
            let rejection = access.rejection(&uri, &headers(host));
            assert_eq!(rejection.is_none(), known, "{host}");
            if let Some(rejection) = rejection {
                assert_eq!(rejection.status().as_u16(), 421);
                let text = String::from_utf8(rejection.body().to_vec()).unwrap();
                assert!(text.contains("etcd --host-whitelist \"evil.example\"\n"), "{text}");
            }
        }
        assert!(
            access.rejection(&Uri::from_static("http://x.y/z"), &headers("localhost")).is_some()
        );
        assert!(
            AccessPolicy::new(&["*".to_owned()], &[])
                .rejection(&uri, &headers("anything"))
                .is_none()
        );
    }

    #[test]
    fn gw_09_cors_headers_allow_only_listed_origins() {
        let allowed = |cors: &str, origin: Option<&str>| {
            let mut response = Response::new(());
            let origin = origin.map(|origin| origin.parse().unwrap());
            AccessPolicy::new(&[], &[cors.to_owned()]).allow_origin(origin, &mut response);
            let header = response.headers().get(ACCESS_CONTROL_ALLOW_ORIGIN).cloned();
            header.map(|origin| origin.to_str().unwrap().to_owned())
        };
        assert_eq!(allowed("*", None).as_deref(), Some("*"));
        assert_eq!(allowed("http://a", Some("http://a")).as_deref(), Some("http://a"));
        assert_eq!(allowed("http://a", Some("http://b")), None);
        assert_eq!(allowed("http://a", None), None);
    }
}
