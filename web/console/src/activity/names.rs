//! Shortens members' names for the ring and the charts, and keeps them distinguishable.

/// Shortens the names to `most` characters and ellipses, if any of them is longer. Names such as
/// `etcd-prod-1.example.com` differ only in the middle, so that is the part that remains.
pub(crate) fn shortened(names: &[String], most: usize) -> Vec<String> {
    let names: Vec<Vec<char>> = names.iter().map(|name| name.chars().collect()).collect();
    let whole = |name: &Vec<char>| name.iter().collect::<String>();
    if names.iter().all(|name| name.len() <= most) {
        return names.iter().map(whole).collect();
    }
    let cut = |name: &Vec<char>| {
        let shared = |other: &Vec<char>| name.iter().zip(other).take_while(|(a, b)| a == b).count();
        // The character that tells this name from the most similar one, with the rest of its word.
        let telling = names.iter().filter(|other| *other != name).map(shared).max().unwrap_or(0);
        let word = name[telling..].iter().take_while(|it| it.is_alphanumeric()).count();
        let end = (telling + word.clamp(1, most)).max(most).min(name.len());
        let start = end.saturating_sub(most);
        let ellipsis = |is_cut: bool| is_cut.then_some('…');
        let kept = name[start..end].iter().copied();
        ellipsis(start > 0).into_iter().chain(kept).chain(ellipsis(end < name.len())).collect()
    };
    let short: Vec<String> = names.iter().map(cut).collect();
    // The number is the member's place in the table of members.
    let unique =
        |(place, name): (usize, &String)| match short.iter().filter(|it| *it == name).count() {
            1 => name.clone(),
            _ => format!("{name} ({})", place + 1),
        };
    short.iter().enumerate().map(unique).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn short(names: &[&str]) -> String {
        shortened(&names.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>(), 8).join(" ")
    }

    #[test]
    fn long_names_keep_the_part_in_which_they_differ() {
        assert_eq!(short(&["member-1", "member-2"]), "member-1 member-2");
        assert_eq!(short(&["etcd-prod-1", "etcd-prod-12"]), "…d-prod-1 …-prod-12");
        assert_eq!(short(&["ip-10-0-1-17.eu", "ip-10-0-1-28.eu"]), "…0-0-1-17… …0-0-1-28…");
        assert_eq!(short(&["amsterdam-etcd", "berlin-etcd", "m"]), "amsterda… berlin-e… m");
    }

    #[test]
    fn names_that_would_be_equal_get_their_numbers() {
        let names = ["a-long-zone-1", "a-long-zone-2", "b-long-zone-1", "b-long-zone-2"];
        assert_eq!(short(&names), "…g-zone-1 (1) …g-zone-2 (2) …g-zone-1 (3) …g-zone-2 (4)");
    }
}
