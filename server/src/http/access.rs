//! etcd's host whitelist and CORS headers (GW-09).

use bytes::Bytes;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
};
use http::{HeaderMap, HeaderValue, Response, StatusCode, request};

use super::error;
use crate::security::browsers;

/// Rejects a request whose host is not in `--host-whitelist`, whichever program sent it. As in
/// etcd, an empty list allows all names, and so does `*`.
pub(super) fn whitelist_rejection(
    whitelist: &[String],
    head: &request::Parts,
) -> Option<Response<Bytes>> {
    if whitelist.is_empty() || whitelist.iter().any(|name| name == "*") {
        return None;
    }
    let host = browsers::host(head);
    if whitelist.contains(&host) {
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

/// Adds the CORS headers that let the pages of `origin` read a response.
pub(super) fn allow_origin(origin: HeaderValue, headers: &mut HeaderMap) {
    let methods = HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE");
    let accepted = HeaderValue::from_static("accept, content-type, authorization");
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, methods);
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, accepted);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(uri: &str, host: &str) -> request::Parts {
        http::Request::get(uri).header("host", host).body(()).unwrap().into_parts().0
    }

    #[test]
    fn gw_09_hosts_outside_the_whitelist_are_rejected() {
        let whitelist = ["localhost".to_owned(), "::1".to_owned()];
        for (host, known) in [
            ("localhost", true),
            ("localhost:2379", true),
            ("[::1]:2379", true),
            ("evil.example", false),
            ("evil.example:2379", false),
        ] {
            let rejection = whitelist_rejection(&whitelist, &head("/health", host));
            assert_eq!(rejection.is_none(), known, "{host}");
            if let Some(rejection) = rejection {
                assert_eq!(rejection.status().as_u16(), 421);
                let text = String::from_utf8(rejection.body().to_vec()).unwrap();
                assert!(text.contains("etcd --host-whitelist \"evil.example\"\n"), "{text}");
            }
        }
        assert!(whitelist_rejection(&whitelist, &head("http://x.y/z", "localhost")).is_some());
        assert!(whitelist_rejection(&["*".to_owned()], &head("/health", "anything")).is_none());
    }
}
