//! The head of a request: its fields, checked against the rules of RFC 9113, 8.2 and 8.3.

use crate::hpack::Fields;

/// The head of a request.
#[derive(Debug, PartialEq, Eq)]
pub struct Head {
    fields: Fields,
    /// Where the value of each pseudo-header field is in `fields`.
    method: usize,
    path: Option<usize>,
    authority: Option<usize>,
    scheme: Option<usize>,
    /// The number of pseudo-header fields, which come first.
    pseudo: usize,
    content_length: Option<u64>,
}

impl Head {
    /// Checks the fields of a request; returns `None` if they are malformed.
    pub(crate) fn new(fields: Fields) -> Option<Head> {
        let (mut method, mut path, mut authority, mut scheme) = (None, None, None, None);
        let mut pseudo = 0;
        for (index, (name, value)) in fields.iter().enumerate() {
            if name.first() != Some(&b':') {
                break;
            }
            pseudo += 1;
            let place = match name {
                b":method" => &mut method,
                b":path" => &mut path,
                b":authority" => &mut authority,
                b":scheme" => &mut scheme,
                _ => return None,
            };
            if place.replace(index).is_some() || !is_value(value) {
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
        let content_length = check_regular(fields.skip(pseudo))?;
        Some(Head { fields, method, path, authority, scheme, pseudo, content_length })
    }

    pub fn method(&self) -> &[u8] {
        self.value(Some(self.method))
    }

    /// Path and query; empty for CONNECT.
    pub fn path(&self) -> &[u8] {
        self.value(self.path)
    }

    /// The authority as the client wrote it: old gRPC clients send texts that are no authority.
    pub fn authority(&self) -> &[u8] {
        self.value(self.authority)
    }

    pub fn scheme(&self) -> &[u8] {
        self.value(self.scheme)
    }

    /// The fields without pseudo-header fields.
    pub fn fields(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.fields.skip(self.pseudo)
    }

    /// The first value of the field `name`, which must be lower case.
    pub fn get(&self, name: &str) -> Option<&[u8]> {
        let found = self.fields().find(|(field, _)| *field == name.as_bytes());
        found.map(|(_, value)| value)
    }

    /// The size as RFC 9113 counts it (6.5.2).
    pub(crate) fn size(&self) -> usize {
        self.fields.size()
    }

    /// The length of the body that the client has announced.
    pub(crate) fn content_length(&self) -> Option<u64> {
        self.content_length
    }

    fn value(&self, index: Option<usize>) -> &[u8] {
        index.and_then(|index| self.fields.get(index)).map_or(&[], |(_, value)| value)
    }
}

/// Whether these may be the trailers of a request.
pub(crate) fn are_trailers(fields: &Fields) -> bool {
    check_regular(fields.iter()).is_some()
}

/// Checks fields that are no pseudo-header fields; returns the content's length, if it is given.
fn check_regular<'a>(fields: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Option<Option<u64>> {
    let mut content_length = None;
    for (name, value) in fields {
        if !is_name(name) || !is_value(value) {
            return None;
        }
        match name {
            // These concern a single HTTP/1 connection.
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

/// Whether this is the name of a regular field: no capitals, and a colon nowhere, because it marks
/// pseudo-header fields.
fn is_name(name: &[u8]) -> bool {
    let valid = |byte: &u8| matches!(byte, 0x21..=0x7e) && !matches!(byte, b'A'..=b'Z' | b':');
    !name.is_empty() && name.iter().all(valid)
}

/// Whether this may be a field's value: no line ends. Spaces at its ends are accepted, although RFC
/// 9113, 8.2.1 forbids them: Go's server accepts them too, and the values are not passed on to
/// another server.
fn is_value(value: &[u8]) -> bool {
    !value.iter().any(|byte| matches!(byte, 0 | b'\r' | b'\n'))
}
