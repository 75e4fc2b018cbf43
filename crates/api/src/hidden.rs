//! Escapes the characters with which a name could control a terminal, or reverse the text after it.

use std::fmt::Write;

/// Whether a character is invisible, changes the direction of the text, or is changed by a text
/// field, as a carriage return is.
pub fn is_hidden(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
        || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
}

/// Writes each hidden character as `\uNNNN`. One line of JSON keeps its meaning, and a second call
/// changes nothing.
pub fn visible(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for letter in text.chars() {
        match is_hidden(letter) {
            true => _ = write!(shown, "\\u{:04x}", u32::from(letter)),
            false => shown.push(letter),
        }
    }
    shown
}
