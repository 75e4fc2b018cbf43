//! The part of the console that is shown, as the fragment of the page's address.

use std::fmt::Write;

use coracle_api::console::Data;

use super::escapes::hex_byte;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum View {
    #[default]
    Overview,
    Charts,
    Clients,
    Keys,
    Changes,
    History,
    Leases,
    Users,
}

impl View {
    pub(crate) const ALL: [View; 8] = [
        View::Overview,
        View::Charts,
        View::Clients,
        View::Keys,
        View::Changes,
        View::History,
        View::Leases,
        View::Users,
    ];

    pub(crate) fn id(self) -> &'static str {
        match self {
            View::Overview => "overview",
            View::Charts => "charts",
            View::Clients => "clients",
            View::Keys => "keys",
            View::Changes => "changes",
            View::History => "history",
            View::Leases => "leases",
            View::Users => "users",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) view: View,
    pub(crate) prefix: Data,
    /// The open key. It is empty if there is none.
    pub(crate) key: Data,
}

impl Place {
    pub(crate) fn new(view: View, prefix: &[u8]) -> Place {
        Place { view, prefix: prefix.into(), key: Data::default() }
    }

    /// A key among the others of its folder.
    pub(crate) fn of_key(key: &[u8]) -> Place {
        let end = key.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
        Place { key: key.into(), ..Place::new(View::Keys, &key[..end]) }
    }

    pub(crate) fn parse(fragment: &str) -> Place {
        let parts = || fragment.split(['#', '&']);
        let bytes = |name| parts().find_map(|part| decode(part.strip_prefix(name)?));
        let view = View::ALL.into_iter().find(|view| parts().any(|part| part == view.id()));
        Place {
            view: view.unwrap_or_default(),
            prefix: Data(bytes("prefix=").unwrap_or_default()),
            key: Data(bytes("key=").unwrap_or_default()),
        }
    }

    pub(crate) fn fragment(&self) -> String {
        let mut text = format!("#{}", self.view.id());
        for (name, bytes) in [("&prefix=", &self.prefix), ("&key=", &self.key)] {
            text.extend((!bytes.is_empty()).then_some(name));
            for byte in bytes.iter() {
                match byte.is_ascii_alphanumeric() || b"/-_.".contains(byte) {
                    true => text.push(char::from(*byte)),
                    false => _ = write!(text, "%{byte:02X}"),
                }
            }
        }
        text
    }
}

/// Unlike the browser's function, it accepts bytes that are not UTF-8.
fn decode(part: &str) -> Option<Vec<u8>> {
    let (mut bytes, mut rest) = (Vec::new(), part.bytes());
    while let Some(byte) = rest.next() {
        bytes.push(if byte == b'%' { hex_byte(&mut rest)? } else { byte });
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_key_has_an_address() {
        let place = Place::of_key(b"/a b/&leases#%\xff");
        assert_eq!(place.fragment(), "#keys&prefix=/a%20b/&key=/a%20b/%26leases%23%25%FF");
        assert_eq!(Place::parse(&place.fragment()), place);
        assert_eq!(Place::parse("#other&key=%f"), Place::default());
    }
}
