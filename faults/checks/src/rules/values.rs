//! Guesses how a program derives a value from the previous one, without knowing its format.

use std::collections::BTreeMap;

/// Larger numbers are more likely times or IDs than counts.
const MAX_COUNT: i64 = 1_000_000_000;

/// What a write did to a value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Edit<'a> {
    /// This much was added to one number in the value.
    Added(i64),
    /// Bytes were inserted in one place, as into a list.
    Inserted(&'a [u8]),
}

pub(super) fn edit<'a>(old: &[u8], new: &'a [u8]) -> Option<Edit<'a>> {
    let prefix = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let sum = || {
        let is_numeric = |byte: &&u8| byte.is_ascii_digit() || **byte == b'-';
        let start = prefix - old[..prefix].iter().rev().take_while(is_numeric).count();
        let end = |value: &[u8]| start + value[start..].iter().take_while(is_numeric).count();
        let added = count(&new[start..end(new)])? - count(&old[start..end(old)])?;
        (added != 0
            && !has_clock_time(&old[start.saturating_sub(3)..end(old)])
            && old[end(old)..] == new[end(new)..])
            .then_some(Edit::Added(added))
    };
    let insertion = || new[prefix..].strip_suffix(&old[prefix..]).filter(|it| !it.is_empty());
    sum().or_else(|| insertion().map(Edit::Inserted))
}

fn count(bytes: &[u8]) -> Option<i64> {
    str::from_utf8(bytes)
        .ok()?
        .trim()
        .parse()
        .ok()
        .filter(|it| (-MAX_COUNT..MAX_COUNT).contains(it))
}

fn has_clock_time(text: &[u8]) -> bool {
    text.array_windows().any(|[a, b, colon, c, d]| {
        *colon == b':' && [a, b, c, d].into_iter().all(u8::is_ascii_digit)
    })
}

/// The words and numbers of `value`, apart from times.
pub(super) fn timeless_words(value: &[u8]) -> impl Iterator<Item = &[u8]> {
    let is_time = |word: &[u8]| {
        let digits = word.iter().filter(|byte| byte.is_ascii_digit()).count();
        (digits >= 10 && digits * 3 >= word.len() * 2) || has_clock_time(word)
    };
    let is_separator = |byte: &u8| !byte.is_ascii_alphanumeric() && !b".:-".contains(byte);
    let texts = value.split(is_separator).filter(move |text| !is_time(text));
    texts.flat_map(|text| text.split(|byte| *byte == b':')).filter(|word| !word.is_empty())
}

/// How often each of the [`timeless_words`] occurs.
fn words(value: &[u8]) -> BTreeMap<&[u8], usize> {
    let mut counts = BTreeMap::new();
    timeless_words(value).for_each(|word| *counts.entry(word).or_default() += 1);
    counts
}

/// Whether `next` keeps, or counts up from, everything that `current` added to `previous`. `None`
/// if it added nothing.
pub(super) fn builds_on(previous: &[u8], current: &[u8], next: &[u8]) -> Option<bool> {
    let (before, after) = (words(previous), words(next));
    let added = words(current).into_iter().filter(|(word, count)| before.get(word) < Some(count));
    let is_kept = |word: &[u8]| {
        after.contains_key(word)
            || count(word).is_some_and(|it| after.contains_key((it + 1).to_string().as_bytes()))
    };
    added.map(|(word, _)| is_kept(word)).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_maps_and_lists_build_on_a_value_but_heartbeats_do_not() {
        for (values, expected) in [
            ([r#"{"n":7}"#, r#"{"n":8}"#, r#"{"n":9}"#], Some(true)),
            ([r#"{"a":5,"b":7}"#, r#"{"a":5,"b":8}"#, r#"{"a":6,"b":8}"#], Some(true)),
            (["x", "x,y", "x,y,z"], Some(true)),
            (["one 1799999990", "two 1799999991", "one 1799999991"], Some(false)),
            (["2027-01-09T10:00:00Z", "2027-01-09T10:00:01Z", "2027-01-09T10:00:01Z"], None),
            (["2027-01-09 10:00:00", "2027-01-09 10:00:01", "2027-01-09 10:00:02"], None),
        ] {
            let [previous, current, next] = values.map(str::as_bytes);
            assert_eq!(builds_on(previous, current, next), expected, "{values:?}");
        }
    }

    #[test]
    fn an_edit_is_a_sum_or_one_insertion() {
        assert!(edit(b"10", b"7") == Some(Edit::Added(-3)));
        assert!(edit(b"{a:19,b:5}", b"{a:20,b:5}") == Some(Edit::Added(1)));
        assert!(edit(b"[a]", b"[a,b]") == Some(Edit::Inserted(b",b")));
        assert!(edit(b"10:00:01", b"10:00:02").is_none());
        assert!(edit(b"[a]", b"[b]").is_none() && edit(b"ab", b"a").is_none());
    }
}
