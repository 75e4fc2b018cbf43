//! Reads an `EnvironmentFile=` as systemd.exec(5) describes it. A shell, and the libraries for
//! `.env` files, treat `export`, `$`, quotes and trailing comments differently.

use std::iter::Peekable;
use std::str::Chars;

type CharStream<'a> = Peekable<Chars<'a>>;

/// Parses the assignments in `text`, in order. `systemd` is the version of systemd to emulate.
pub(super) fn parse(text: &str, systemd: u32) -> Vec<(String, String)> {
    let (mut text, mut variables) = (text.chars().peekable(), Vec::new());
    while let Some(first) = text.find(|letter| !letter.is_ascii_whitespace()) {
        if matches!(first, '#' | ';') {
            while let Some(letter) = text.next_if(|letter| !is_line_end(*letter)) {
                // Older systemd versions continue a comment on the next line after a backslash.
                text.next_if(|_| letter == '\\' && systemd < 254);
            }
            continue;
        }
        let mut name = String::from(first);
        name.extend(std::iter::from_fn(|| text.next_if(|it| *it != '=' && !is_line_end(*it))));
        if text.next_if_eq(&'=').is_none() {
            continue;
        }
        let (name, value) = (name.trim_end(), read_value(&mut text));
        if name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_') {
            variables.push((name.to_owned(), value));
        }
    }
    variables
}

fn is_line_end(letter: char) -> bool {
    matches!(letter, '\n' | '\r')
}

fn read_value(text: &mut CharStream) -> String {
    let mut value = String::new();
    // Quotes have no special meaning after the first unquoted character.
    while let Some(letter) = text.next_if(|letter| matches!(letter, ' ' | '\t' | '\'' | '"')) {
        match letter {
            '\'' => value.extend(text.by_ref().take_while(|letter| *letter != '\'')),
            '"' => read_double_quoted(text, &mut value),
            _ => {}
        }
    }
    let mut without_trailing_blanks = value.len();
    while let Some(letter) = text.next_if(|letter| !is_line_end(*letter)) {
        match letter {
            '\\' => value.extend(text.next().filter(|escaped| !is_line_end(*escaped))),
            _ => value.push(letter),
        }
        if !matches!(letter, ' ' | '\t') {
            without_trailing_blanks = value.len();
        }
    }
    value.truncate(without_trailing_blanks);
    value
}

fn read_double_quoted(text: &mut CharStream, value: &mut String) {
    while let Some(letter) = text.next().filter(|letter| *letter != '"') {
        match text.next_if(|next| letter == '\\' && "\"\\`$\n".contains(*next)) {
            Some('\n') => {}
            escaped => value.push(escaped.unwrap_or(letter)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_parsed_with_systemd_rules_not_shell_rules() {
        for (text, expected) in [
            ("A=1\r\n\r\n  B = two words \t\n", "A=1|B=two words"),
            ("# A=1\n; A=2\nexport A=3\nno assignment\nB=", "B="),
            ("A=$HOME # no comment", "A=$HOME # no comment"),
            ("A='a \\ \"' \"b\\\" \\n\"c'd'", "A=a \\ \"b\" \\nc'd'"),
            ("A=a,\\\nb\\ \nB=\"x\\\ny\nz\"", "A=a,b |B=xy\nz"),
        ] {
            let found = parse(text, 257).into_iter().map(|(name, value)| format!("{name}={value}"));
            assert_eq!(Vec::from_iter(found).join("|"), expected, "{text:?}");
        }
        assert_eq!([253, 254].map(|version| parse("# \\\nA=1", version).len()), [0, 1]);
    }
}
