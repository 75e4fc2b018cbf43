//! Previews of values for the console's lists. `www/values/secrets.js` hides the same secrets.

use std::borrow::Cow;

use prost::Message;

const PREVIEW_BYTES: usize = 120;
/// Words that indicate a secret, with separators removed.
const SECRET_WORDS: [&str; 10] = [
    "password",
    "passwd",
    "passphrase",
    "secret",
    "secretkey",
    "token",
    "privatekey",
    "apikey",
    "accesskey",
    "keydata",
];

/// The envelope at the start of a protobuf-encoded Kubernetes object.
#[derive(Message)]
struct Envelope {
    #[prost(message, required, tag = "1")]
    meta: TypeMeta,
}

#[derive(Message)]
struct TypeMeta {
    #[prost(string, tag = "2")]
    kind: String,
}

/// The first bytes of `value`, or a description in parentheses if it should not be shown.
pub(super) fn preview<'v>(key: &[u8], value: &'v [u8]) -> Cow<'v, [u8]> {
    if value.starts_with(b"k8s:enc:") {
        return b"(encrypted)".into();
    }
    if let Some(envelope) = value.strip_prefix(b"k8s\0") {
        let kind = Envelope::decode(envelope).map_or("object".into(), |it| it.meta.kind);
        return format!("(Kubernetes {kind:.60})").into_bytes().into();
    }
    let head = &value[..value.len().min(PREVIEW_BYTES)];
    // Search the whole value, because a manifest's `kind` can come after its data.
    let is_manifest = || str::from_utf8(value).is_ok_and(|text| text.contains("Secret"));
    if !value.is_empty() && (is_secret_key(key) || mentions_secret(head) || is_manifest()) {
        return b"(may contain a secret)".into();
    }
    head.into()
}

fn is_secret_key(key: &[u8]) -> bool {
    let key = normalize(key);
    key.split('/').any(|part| part == "secrets")
        || SECRET_WORDS.iter().any(|word| key.ends_with(word))
}

fn mentions_secret(text: &[u8]) -> bool {
    let (is_full, text) = (text.len() == PREVIEW_BYTES, normalize(text));
    // The `@` after a URL's password may lie beyond the end of the truncated text.
    let has_password = |url: &str| {
        let authority = url.split(['/', '"', ',', '\n']).next().unwrap_or_default();
        let is_cut = text.ends_with(authority) && is_full;
        authority.contains(':') && (authority.contains('@') || is_cut)
    };
    SECRET_WORDS.iter().any(|word| text.contains(word))
        || text.split("://").skip(1).any(has_password)
}

fn normalize(text: &[u8]) -> String {
    String::from_utf8_lossy(text).to_ascii_lowercase().replace(['-', '_', ' '], "")
}
