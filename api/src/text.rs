//! Tolerant parsing of lists, as people write them in flags and environment files.

/// Strips surrounding whitespace and one pair of quotes, which environment files and YAML lists may
/// leave in place.
pub fn unquoted(text: &str) -> &str {
    let text = text.trim();
    let inner = ['"', '\''].iter().find_map(|quote| {
        let inner = text.strip_prefix(*quote)?.strip_suffix(*quote)?;
        (!inner.contains(*quote)).then_some(inner)
    });
    inner.unwrap_or(text).trim()
}

/// Splits a comma-separated list, dropping whitespace, quotes and empty items.
pub fn split_list(list: &str) -> impl Iterator<Item = &str> {
    unquoted(list).split(',').map(unquoted).filter(|item| !item.is_empty())
}

/// Splits a list of URLs or addresses at commas or whitespace. The list may be enclosed in
/// brackets: etcdctl prints it that way, and accepted that form until 3.2.
pub fn split_addresses(list: &str) -> impl Iterator<Item = &str> {
    let list = unquoted(list);
    let inner = list.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    // Do not mistake the brackets of an IPv6 address for those of the list.
    let inner = inner.filter(|inner| !inner.contains('[') || inner.starts_with('['));
    split_list(inner.unwrap_or(list)).flat_map(str::split_whitespace).map(unquoted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_parsing_accepts_all_separators_and_quotes() {
        for list in ["a,b", " a , b ", "\"a,b\"", "'a', 'b'", "\"a\",\"b\",", ",a,,b\n"] {
            assert_eq!(split_list(list).collect::<Vec<_>>(), ["a", "b"], "{list:?}");
        }
        assert_eq!(split_list(" \"\" ").count(), 0);
        for list in ["a:1,b:2", "[a:1,b:2]", "a:1 b:2", "\"[a:1, b:2]\"", "[a:1 b:2]\n"] {
            assert_eq!(split_addresses(list).collect::<Vec<_>>(), ["a:1", "b:2"], "{list:?}");
        }
        for list in ["[::1]:1,[::2]:2", "[[::1]:1,[::2]:2]"] {
            assert_eq!(
                split_addresses(list).collect::<Vec<_>>(),
                ["[::1]:1", "[::2]:2"],
                "{list:?}"
            );
        }
        assert_eq!(unquoted("it's"), "it's");
    }
}
