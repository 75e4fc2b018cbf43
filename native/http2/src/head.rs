//! A request's header fields, validated according to RFC 9113, 8.2 and 8.3.

use crate::hpack::HeaderFields;

/// The validated header fields of a request, including its pseudo-headers.
#[derive(Debug, PartialEq, Eq)]
pub struct RequestHead {
    fields: HeaderFields,
    /// The index in `fields` of each pseudo-header field.
    method: usize,
    path: Option<usize>,
    authority: Option<usize>,
    scheme: Option<usize>,
    /// The number of pseudo-header fields, which come first.
    pseudo_count: usize,
    content_length: Option<u64>,
}

impl RequestHead {
    /// Checks the fields of a request; returns `None` if they are malformed.
    pub(crate) fn new(fields: HeaderFields) -> Option<RequestHead> {
        let (mut method, mut path, mut authority, mut scheme) = (None, None, None, None);
        let mut pseudo_count = 0;
        for (index, (name, value)) in fields.iter().enumerate() {
            if name.first() != Some(&b':') {
                break;
            }
            pseudo_count += 1;
            let slot = match name {
                b":method" => &mut method,
                b":path" => &mut path,
                b":authority" => &mut authority,
                b":scheme" => &mut scheme,
                _ => return None,
            };
            if slot.replace(index).is_some() || !is_valid_value(value) {
                return None;
            }
        }
        let method = method?;
        let is_connect = fields.get(method)?.1 == b"CONNECT";
        let has_target = path.is_some() && scheme.is_some();
        let names_path =
            path.and_then(|path| fields.get(path)).is_none_or(|(_, path)| !path.is_empty());
        // CONNECT names only an authority (RFC 9113, 8.5).
        let is_complete = match is_connect {
            true => path.is_none() && scheme.is_none() && authority.is_some(),
            false => has_target && names_path,
        };
        if !is_complete {
            return None;
        }
        let content_length = check_regular_fields(fields.skip(pseudo_count))?;
        Some(RequestHead { fields, method, path, authority, scheme, pseudo_count, content_length })
    }

    pub fn method(&self) -> &[u8] {
        self.value(Some(self.method))
    }

    /// Path and query; empty for CONNECT.
    pub fn path(&self) -> &[u8] {
        self.value(self.path)
    }

    /// The `:authority` exactly as the client sent it. Old gRPC clients send values that are not
    /// valid authorities.
    pub fn authority(&self) -> &[u8] {
        self.value(self.authority)
    }

    pub fn scheme(&self) -> &[u8] {
        self.value(self.scheme)
    }

    /// The regular header fields, without the pseudo-headers.
    pub fn fields(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.fields.skip(self.pseudo_count)
    }

    /// The first value of the field `name`, which must be lower case.
    pub fn get(&self, name: &str) -> Option<&[u8]> {
        let found = self.fields().find(|(field, _)| *field == name.as_bytes());
        found.map(|(_, value)| value)
    }

    /// The header list size, as RFC 9113 counts it (6.5.2).
    pub(crate) fn size(&self) -> usize {
        self.fields.size()
    }

    /// The body length that the client declared in `content-length`.
    pub(crate) fn content_length(&self) -> Option<u64> {
        self.content_length
    }

    fn value(&self, index: Option<usize>) -> &[u8] {
        index.and_then(|index| self.fields.get(index)).map_or(&[], |(_, value)| value)
    }
}

/// Whether `fields` are valid as the trailers of a request.
pub(crate) fn are_valid_trailers(fields: &HeaderFields) -> bool {
    check_regular_fields(fields.iter()).is_some()
}

/// Validates regular (non-pseudo) header fields. Returns `None` if they are malformed, and
/// otherwise the `content-length`, if any.
fn check_regular_fields<'a>(
    fields: impl Iterator<Item = (&'a [u8], &'a [u8])>,
) -> Option<Option<u64>> {
    let mut content_length = None;
    for (name, value) in fields {
        if !is_valid_name(name) || !is_valid_value(value) {
            return None;
        }
        match name {
            // Connection-specific HTTP/1 headers are forbidden.
            b"connection" | b"proxy-connection" | b"keep-alive" | b"transfer-encoding"
            | b"upgrade" => return None,
            b"te" if value != b"trailers" => return None,
            b"content-length" => {
                let length = std::str::from_utf8(value).ok()?;
                if !length.bytes().all(|byte| byte.is_ascii_digit()) {
                    return None;
                }
                let length: u64 = length.parse().ok()?;
                if content_length.replace(length).is_some_and(|other| other != length) {
                    return None;
                }
            }
            _ => {}
        }
    }
    Some(content_length)
}

/// Whether `name` is a valid regular field name: no uppercase letters, and no colon, which marks
/// pseudo-header fields.
fn is_valid_name(name: &[u8]) -> bool {
    let valid = |byte: &u8| matches!(byte, 0x21..=0x7e) && !matches!(byte, b'A'..=b'Z' | b':');
    !name.is_empty() && name.iter().all(valid)
}

/// Whether `value` is a valid field value: no line breaks. Leading and trailing spaces are
/// accepted, although RFC 9113, 8.2.1 forbids them: Go's server accepts them too, and the values
/// are not passed on to another server.
fn is_valid_value(value: &[u8]) -> bool {
    !value.iter().any(|byte| matches!(byte, 0 | b'\r' | b'\n'))
}
