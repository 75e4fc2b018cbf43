//! Abbreviates member names for the cluster diagram and the charts, keeping them distinct.

/// Truncates the names to `max_chars` characters plus ellipses, if any of them is longer. Keeps the
/// part that distinguishes them, which is the middle in names like `etcd-prod-1.example.com`.
pub(crate) fn shorten_names(names: &[String], max_chars: usize) -> Vec<String> {
    let names: Vec<Vec<char>> = names.iter().map(|name| name.chars().collect()).collect();
    let full = |name: &Vec<char>| name.iter().collect::<String>();
    if names.iter().all(|name| name.len() <= max_chars) {
        return names.iter().map(full).collect();
    }
    let truncate = |name: &Vec<char>| {
        let shared = |other: &Vec<char>| name.iter().zip(other).take_while(|(a, b)| a == b).count();
        // Keep the first character that differs from the most similar name, and the rest of its
        // word.
        let first_diff = names.iter().filter(|other| *other != name).map(shared).max().unwrap_or(0);
        let word = name[first_diff..].iter().take_while(|it| it.is_alphanumeric()).count();
        let end = (first_diff + word.clamp(1, max_chars)).max(max_chars).min(name.len());
        let start = end.saturating_sub(max_chars);
        let ellipsis = |is_truncated: bool| is_truncated.then_some('…');
        let kept = name[start..end].iter().copied();
        ellipsis(start > 0).into_iter().chain(kept).chain(ellipsis(end < name.len())).collect()
    };
    let short: Vec<String> = names.iter().map(truncate).collect();
    // Disambiguate equal results with the member's position in the member table.
    let unique =
        |(index, name): (usize, &String)| match short.iter().filter(|it| *it == name).count() {
            1 => name.clone(),
            _ => format!("{name} ({})", index + 1),
        };
    short.iter().enumerate().map(unique).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shorten_and_join(names: &[&str]) -> String {
        shorten_names(&names.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>(), 8).join(" ")
    }

    #[test]
    fn long_names_keep_the_part_in_which_they_differ() {
        assert_eq!(shorten_and_join(&["member-1", "member-2"]), "member-1 member-2");
        assert_eq!(shorten_and_join(&["etcd-prod-1", "etcd-prod-12"]), "…d-prod-1 …-prod-12");
        assert_eq!(
            shorten_and_join(&["ip-10-0-1-17.eu", "ip-10-0-1-28.eu"]),
            "…0-0-1-17… …0-0-1-28…"
        );
        assert_eq!(
            shorten_and_join(&["amsterdam-etcd", "berlin-etcd", "m"]),
            "amsterda… berlin-e… m"
        );
    }

    #[test]
    fn colliding_short_names_get_a_number() {
        let names = ["a-long-zone-1", "a-long-zone-2", "b-long-zone-1", "b-long-zone-2"];
        assert_eq!(
            shorten_and_join(&names),
            "…g-zone-1 (1) …g-zone-2 (2) …g-zone-1 (3) …g-zone-2 (4)"
        );
    }
}
