//! Chooses between virtual-hosted-style requests (bucket in the host name) and path-style requests.

use std::net::{IpAddr, ToSocketAddrs};

const HOSTED_STYLE_SETTING: &str = "AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true";
/// Lowercase substrings of the errors from providers that reject path-style requests.
const PATH_STYLE_REJECTIONS: [&str; 6] =
    ["virtual", "pathstyle", "path style", "path-style", "domainforbidden", "invalidpathaccess"];

/// The virtual-hosted endpoint for a profile with `addressing_style = virtual`, or `None` to fall
/// back to path-style requests. The fallback also keeps profiles working that had this setting when
/// Coracle still ignored it.
pub(super) fn virtual_hosted_endpoint(endpoint: &str, bucket: &str) -> Option<String> {
    virtual_hosted_endpoint_with(endpoint, bucket, |name| (name, 0).to_socket_addrs().is_ok())
}

fn virtual_hosted_endpoint_with(
    endpoint: &str,
    bucket: &str,
    resolves: impl Fn(&str) -> bool,
) -> Option<String> {
    let (scheme, rest) = endpoint.trim_end_matches('/').split_once("://")?;
    let host = rest.split([':', '/']).next()?;
    let is_address = host.starts_with('[') || host.parse::<IpAddr>().is_ok();
    let is_label = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    // A wildcard certificate for `*.HOST` covers only one label, so a bucket name with dots works
    // only over plain HTTP.
    let fits =
        bucket.chars().all(|it| is_label(it) || it == '-' || (it == '.' && scheme == "http"));
    // Behind a proxy, even the plain host does not resolve, so a failed DNS lookup proves nothing.
    let is_reachable = || resolves(&format!("{bucket}.{host}")) || !resolves(host);
    (!is_address && fits && is_reachable()).then(|| format!("{scheme}://{bucket}.{rest}"))
}

/// Returns advice on the addressing style after the server at `endpoint` responded with `error`.
pub(super) fn addressing_advice(
    error: &str,
    endpoint: &str,
    bucket: &str,
    is_hosted: bool,
) -> Option<String> {
    let (scheme, rest) = endpoint.split_once("://")?;
    let has_bucket = rest.starts_with(&format!("{bucket}."));
    let error = error.to_ascii_lowercase();
    let wanted = if has_bucket { rest.to_owned() } else { format!("{bucket}.{rest}") };
    let is_needed = match is_hosted {
        true => !has_bucket,
        false => has_bucket || PATH_STYLE_REJECTIONS.iter().any(|words| error.contains(words)),
    };
    is_needed.then(|| {
        format!(
            "to name the bucket in the host, set both {HOSTED_STYLE_SETTING} and \
             AWS_ENDPOINT_URL={scheme}://{wanted}"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn virtual_hosted_style_falls_back_to_path_style() {
        let resolves = |name: &str| name.ends_with("s3.test") || name == "minio";
        for (endpoint, bucket, expected) in [
            ("https://s3.test:9/", "b-1", Some("https://b-1.s3.test:9")),
            ("https://behind.proxy", "b", Some("https://b.behind.proxy")),
            ("https://s3.test", "b.c", None),
            ("http://127.0.0.1:9", "b", None),
            ("http://[::1]:9", "b", None),
            ("http://minio:9", "b", None),
        ] {
            assert_eq!(
                virtual_hosted_endpoint_with(endpoint, bucket, resolves).as_deref(),
                expected
            );
        }
    }

    #[test]
    fn incomplete_virtual_hosted_settings_get_advice() {
        for (error, endpoint, is_hosted, is_advised) in [
            ("SecondLevelDomainForbidden: no", "https://s3.test", false, true),
            ("NoSuchBucket", "https://s3.test", true, true),
            ("NoSuchKey", "https://b.s3.test", false, true),
            ("AccessDenied", "https://s3.test", false, false),
            ("AccessDenied", "https://b.s3.test", true, false),
        ] {
            let advice = addressing_advice(error, endpoint, "b", is_hosted);
            assert_eq!(advice.is_some_and(|it| it.ends_with("=https://b.s3.test")), is_advised);
        }
    }
}
