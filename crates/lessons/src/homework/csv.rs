//! Writes a table so that a spreadsheet runs none of its cells as a formula.

/// The signs with which a formula begins, also in their wide forms.
const FORMULA: &str = "=+-@＝＋－＠";

/// The rows in the format of RFC 4180. Excel needs the byte order mark to read UTF-8.
pub fn write(rows: &[Vec<String>]) -> String {
    let line = |row: &Vec<String>| row.iter().map(|it| field(it)).collect::<Vec<_>>().join(",");
    rows.iter().fold("\u{feff}".to_owned(), |text, row| text + &line(row) + "\r\n")
}

fn field(text: &str) -> String {
    let guard = |part: &str| {
        let first = part.chars().find(|sign| !sign.is_whitespace() && *sign != '"');
        let is_formula = first.is_some_and(|sign| FORMULA.contains(sign));
        format!("{}{}", if is_formula { "'" } else { "" }, part.replace('"', "\"\""))
    };
    // In many countries, a spreadsheet begins a new cell at each semicolon.
    let parts: Vec<_> = text.replace(char::is_control, " ").split(';').map(guard).collect();
    format!("\"{}\"", parts.join(";"))
}
