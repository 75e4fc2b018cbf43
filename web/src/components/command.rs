//! Shows a command so that lines do not break inside its flags.

use yew::prelude::*;

/// The longest flag that is kept on one line. A longer one may not fit on a phone.
const FLAG_LENGTH_MAX: usize = 32;

/// Renders a command without line breaks inside its flags. Browsers break lines after hyphens,
/// which would split `--rev` into `--` and `rev`.
pub(crate) fn with_unbroken_flags(command: &str) -> Html {
    if !command.contains('-') {
        return command.into();
    }
    let piece = |piece: &str| {
        let word = piece.trim_end();
        match word.starts_with('-') && word.len() <= FLAG_LENGTH_MAX {
            true => html! { <><span class="unbroken">{ word }</span>{ &piece[word.len()..] }</> },
            false => piece.into(),
        }
    };
    command.split_inclusive(char::is_whitespace).map(piece).collect()
}
