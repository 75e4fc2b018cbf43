//! The difference between two texts, by lines.

/// The maximum size of the table of common lines. Beyond it, the part between the first and the
/// last difference counts as replaced.
const CELLS_MAX: usize = 1_000_000;
/// The number of equal lines that are kept on each side of a change.
const CONTEXT: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Line<'a> {
    Same(&'a str),
    Removed(&'a str),
    Added(&'a str),
    /// This number of equal lines.
    Omitted(usize),
}

/// Lines keep their line feeds, so that a missing one at the end is a difference.
pub(crate) fn diff<'a>(old: &'a str, new: &'a str) -> Vec<Line<'a>> {
    let [old, new] = [old, new].map(|text| text.split_inclusive('\n').collect::<Vec<_>>());
    let head = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
    let ends = old[head..].iter().rev().zip(new[head..].iter().rev());
    let tail = ends.take_while(|(a, b)| a == b).count();
    let mut lines: Vec<_> = old[..head].iter().copied().map(Line::Same).collect();
    align(&old[head..old.len() - tail], &new[head..new.len() - tail], &mut lines);
    lines.extend(old[old.len() - tail..].iter().copied().map(Line::Same));
    shorten(&lines)
}

/// Adds the lines of both texts, with their longest common subsequence as equal ones.
fn align<'a>(old: &[&'a str], new: &[&'a str], lines: &mut Vec<Line<'a>>) {
    let (mut i, mut j, width) = (0, 0, new.len() + 1);
    if (old.len() + 1).saturating_mul(width) <= CELLS_MAX {
        // The number of common lines of `old[i..]` and `new[j..]`.
        let mut common = vec![0_u32; (old.len() + 1) * width];
        for (i, j) in (0..old.len()).flat_map(|i| (0..new.len()).map(move |j| (i, j))).rev() {
            let at = i * width + j;
            common[at] = match old[i] == new[j] {
                true => common[at + width + 1] + 1,
                false => common[at + width].max(common[at + 1]),
            };
        }
        while i < old.len() && j < new.len() {
            let (line, step) = match i * width + j {
                _ if old[i] == new[j] => (Line::Same(old[i]), (1, 1)),
                at if common[at + width] >= common[at + 1] => (Line::Removed(old[i]), (1, 0)),
                _ => (Line::Added(new[j]), (0, 1)),
            };
            lines.push(line);
            (i, j) = (i + step.0, j + step.1);
        }
    }
    lines.extend(old[i..].iter().copied().map(Line::Removed));
    lines.extend(new[j..].iter().copied().map(Line::Added));
}

fn shorten<'a>(lines: &[Line<'a>]) -> Vec<Line<'a>> {
    let is_same = |line: &Line| matches!(line, Line::Same(_));
    let mut kept = Vec::new();
    for run in lines.chunk_by(|one, next| is_same(one) && is_same(next)) {
        if run.len() > 2 * CONTEXT + 1 {
            kept.extend(&run[..CONTEXT]);
            kept.push(Line::Omitted(run.len() - 2 * CONTEXT));
            kept.extend(&run[run.len() - CONTEXT..]);
        } else {
            kept.extend(run);
        }
    }
    kept
}

/// The line that replaces the one at `place`, or that it replaces. Lines are paired in their order
/// if as many were added as removed.
pub(crate) fn counterpart<'a>(lines: &[Line<'a>], place: usize) -> Option<&'a str> {
    let is_change = |line: &&Line| matches!(line, Line::Removed(_) | Line::Added(_));
    let before = lines[..place].iter().rev().take_while(is_change).count();
    let run = &lines[place - before..place + lines[place..].iter().take_while(is_change).count()];
    let half = run.iter().filter(|line| matches!(line, Line::Removed(_))).count();
    match (run.len() == 2 * half).then(|| run.get((before + half) % run.len().max(1)))?? {
        Line::Removed(line) | Line::Added(line) => Some(line),
        _ => None,
    }
}

/// Splits `line` into its beginning that `other` shares, the part that differs, and the shared end.
pub(crate) fn split<'a>(line: &'a str, other: &str) -> [&'a str; 3] {
    let shared = |(one, other): (char, char)| (one == other).then(|| one.len_utf8());
    let head: usize = line.chars().zip(other.chars()).map_while(shared).sum();
    let ends = line[head..].chars().rev().zip(other[head..].chars().rev());
    let end = line.len() - ends.map_while(shared).sum::<usize>();
    [&line[..head], &line[head..end], &line[end..]]
}

#[cfg(test)]
mod tests {
    use super::Line::*;
    use super::*;

    #[test]
    fn common_lines_are_kept() {
        let lines = [Removed("a\n"), Same("b\n"), Removed("c"), Added("c\n"), Added("d")];
        assert_eq!(diff("a\nb\nc", "b\nc\nd"), lines);
        assert_eq!(diff("", "a"), [Added("a")]);
        assert_eq!(counterpart(&diff("a\nb\n", "c\nd\n"), 1), Some("d\n"));
        assert_eq!(counterpart(&lines, 2), None);
        assert_eq!(split("{ä:10}", "{ä:200}"), ["{ä:", "1", "0}"]);
    }

    #[test]
    fn long_texts_are_shortened_and_take_bounded_memory() {
        let text = "line\n".repeat(20);
        assert_eq!(diff(&text, &format!("{text}end"))[3], Omitted(14));
        assert_eq!(diff(&"a\n".repeat(50_000), &"b\n".repeat(50_000)).len(), 100_000);
    }
}
