//! Helpers for HTTP responses, and the `/version` endpoint. All hosts use them.

use std::borrow::Cow;

use bytes::Bytes;
use coracle_core::cluster::Version;
use coracle_core::node::{ETCD_VERSION, Node};
use http::header::{ALLOW, CONTENT_TYPE, HeaderName};
use http::{HeaderValue, Method, Response, StatusCode};

pub const TEXT_PLAIN: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
pub const JSON: HeaderValue = HeaderValue::from_static("application/json");
pub const CONTENT_TYPE_OPTIONS: HeaderName = HeaderName::from_static("x-content-type-options");
pub const NO_SNIFF: HeaderValue = HeaderValue::from_static("nosniff");

/// A 200 response with this content type and body.
pub fn ok_response(content_type: HeaderValue, body: impl Into<Bytes>) -> Response<Bytes> {
    let mut response = Response::new(body.into());
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}

/// An error response in the format of Go's `http.Error`: the text and a newline.
pub fn error(status: StatusCode, text: &str) -> Response<Bytes> {
    let mut response = ok_response(TEXT_PLAIN, format!("{text}\n"));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE_OPTIONS, NO_SNIFF);
    response
}

pub fn not_found() -> Response<Bytes> {
    error(StatusCode::NOT_FOUND, "404 page not found")
}

/// Returns `page()` for a GET request, and 405 for other methods.
pub fn only_get(method: &Method, page: impl FnOnce() -> Response<Bytes>) -> Response<Bytes> {
    if *method == Method::GET { page() } else { method_not_allowed() }
}

/// The response to methods other than GET.
pub fn method_not_allowed() -> Response<Bytes> {
    let mut response = error(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET"));
    response
}

/// The body of `/version` for `node`.
pub fn version_body(node: &Node) -> String {
    format_version_body(node.reporter().cluster_version(), &node.reporter().storage_version())
}

/// Formats the body of `/version`. The cluster version is "not_decided" until the first leader has
/// recorded it.
fn format_version_body(cluster: Option<Version>, storage: &str) -> String {
    let cluster = cluster.map_or_else(|| "not_decided".to_owned(), Version::to_semver);
    format!(
        "{{\"etcdserver\":\"{ETCD_VERSION}\",\"etcdcluster\":\"{cluster}\",\
         \"storage\":\"{storage}\"}}"
    )
}

/// A URL's query string, without the `?`.
pub struct Query<'a>(pub &'a str);

impl<'a> Query<'a> {
    /// All values of the parameter `name`. A parameter without a value yields an empty string.
    pub fn all(&self, name: &str) -> impl Iterator<Item = Cow<'a, str>> {
        let parameters = form_urlencoded::parse(self.0.as_bytes());
        parameters.filter(move |(key, _)| key == name).map(|(_, value)| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn h_03_version_body_has_etcds_fields() {
        for (cluster, text) in
            [(Some(Version { major: 3, minor: 7 }), "3.7.0"), (None, "not_decided")]
        {
            let page = format_version_body(cluster, "3.6.0");
            let parsed: serde_json::Value = serde_json::from_str(&page).unwrap();
            let expected = serde_json::json!({
                "etcdserver": ETCD_VERSION, "etcdcluster": text, "storage": "3.6.0"
            });
            assert_eq!(parsed, expected);
        }
    }

    #[test]
    fn errors_match_gos_format() {
        let response = not_found();
        assert_eq!(response.body(), "404 page not found\n");
        assert_eq!(response.headers()["x-content-type-options"], "nosniff");
        let response = method_not_allowed();
        assert_eq!(
            (response.status().as_u16(), &response.headers()["allow"]),
            (405, &"GET".parse().unwrap())
        );
    }

    #[test]
    fn query_returns_all_values_of_a_parameter() {
        let query = Query("verbose&exclude=a&exclude=b");
        assert_eq!(query.all("exclude").collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(query.all("verbose").next().as_deref(), Some(""));
        assert_eq!(query.all("x").next(), None);
    }

    #[test]
    fn h_02_query_parameters_are_unescaped() {
        let query = Query("exclude=linearizable%5Fread&ex%63lude=a+b&exclude=%c3%BC");
        let values: Vec<_> = query.all("exclude").collect();
        assert_eq!(values, ["linearizable_read", "a b", "ü"]);
        // A `%` that begins no escape stays in the text.
        for (query, value) in [("a=%", "%"), ("a=%5", "%5"), ("a=%5g", "%5g"), ("a=%+1", "% 1")] {
            assert_eq!(Query(query).all("a").collect::<Vec<_>>(), [value], "{query}");
        }
        assert_eq!(Query("a%=1").all("a").next(), None);
    }
}
