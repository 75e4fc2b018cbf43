//! Writes CSV, escaped so that a spreadsheet never evaluates a cell as a formula.
//!
//! The crate `csv` would replace only the quoting, and not that guard.

/// The characters that start a formula, including their full-width forms.
const FORMULA_PREFIXES: &str = "=+-@＝＋－＠";

/// Formats the rows as RFC 4180 CSV, with the byte order mark that Excel needs to detect UTF-8.
pub fn write(rows: &[Vec<String>]) -> String {
    let line =
        |row: &Vec<String>| row.iter().map(|it| escape_field(it)).collect::<Vec<_>>().join(",");
    rows.iter().fold("\u{feff}".to_owned(), |text, row| text + &line(row) + "\r\n")
}

fn escape_field(text: &str) -> String {
    let guard = |part: &str| {
        let first = part.chars().find(|character| !character.is_whitespace() && *character != '"');
        let is_formula = first.is_some_and(|character| FORMULA_PREFIXES.contains(character));
        format!("{}{}", if is_formula { "'" } else { "" }, part.replace('"', "\"\""))
    };
    // In many locales, spreadsheets also treat a semicolon as a cell separator.
    let parts: Vec<_> = text.replace(char::is_control, " ").split(';').map(guard).collect();
    format!("\"{}\"", parts.join(";"))
}
