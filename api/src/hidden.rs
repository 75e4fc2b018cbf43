//! Escapes control and invisible characters, with which a name could inject terminal commands or
//! reverse the text direction.

use std::fmt::Write;

/// Whether a character is invisible, changes the text direction, or would be altered by a text
/// field (like a carriage return).
pub fn is_hidden(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
        || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
        || matches!(character, '\u{fffe}' | '\u{ffff}')
}

/// Escapes each hidden character as `\uNNNN`. This is idempotent, and preserves the meaning of a
/// single line of JSON.
pub fn escape_hidden(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match is_hidden(character) {
            true => _ = write!(escaped, "\\u{:04x}", u32::from(character)),
            false => escaped.push(character),
        }
    }
    escaped
}
