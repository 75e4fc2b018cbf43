//! Splits a command line into words, as a shell does.

/// Splits `line` at whitespace. In single quotes, all characters are literal. In double quotes,
/// `\"` and `\\` are escapes. Outside of quotes, a backslash makes the next character literal.
///
/// # Errors
/// Fails if a quote is not closed.
pub fn split_words(line: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match character {
            ' ' | '\t' | '\n' | '\r' => words.extend(word.take()),
            '\'' => {
                let word = word.get_or_insert_default();
                loop {
                    match characters.next() {
                        Some('\'') => break,
                        Some(other) => word.push(other),
                        None => return Err("unmatched '; close the quote".to_owned()),
                    }
                }
            }
            '"' => {
                let word = word.get_or_insert_default();
                loop {
                    match characters.next() {
                        Some('"') => break,
                        Some('\\') => match characters.next() {
                            Some(escaped @ ('"' | '\\')) => word.push(escaped),
                            Some(other) => word.extend(['\\', other]),
                            None => return Err("unmatched \"; close the quote".to_owned()),
                        },
                        Some(other) => word.push(other),
                        None => return Err("unmatched \"; close the quote".to_owned()),
                    }
                }
            }
            '\\' => match characters.next() {
                Some(next) => word.get_or_insert_default().push(next),
                None => return Err("a trailing \\ escapes nothing; remove it".to_owned()),
            },
            other => word.get_or_insert_default().push(other),
        }
    }
    words.extend(word);
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::split_words;

    #[test]
    fn a_line_is_split_like_in_a_shell() {
        assert_eq!(split_words("put  a 1\n").unwrap(), ["put", "a", "1"]);
        assert_eq!(
            split_words(r#"put 'a b' "c \"d\" \e" f\ g """#).unwrap(),
            ["put", "a b", "c \"d\" \\e", "f g", ""]
        );
        assert_eq!(split_words("a'b'\"c\"").unwrap(), ["abc"]);
        assert!(split_words("").unwrap().is_empty());
        for open in ["'a", "\"a", "a\\", "\"a\\"] {
            assert!(split_words(open).is_err(), "{open}");
        }
    }
}
