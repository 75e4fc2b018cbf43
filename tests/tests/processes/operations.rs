//! Checks the log messages that the operations manual lists. `tests/machines` runs the manual's
//! commands.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

/// Every log message that `log-messages.md` explains must still appear in the source code.
#[test]
fn documented_log_messages_exist_in_the_source() -> Result<()> {
    let page = fs::read_to_string("../docs/operations/log-messages.md")?;
    let rows = page.lines().filter(|line| line.starts_with("| `"));
    let texts: Vec<&str> = rows
        .filter_map(|row| row.split('|').nth(1))
        .flat_map(|cell| cell.split('`').skip(1).step_by(2))
        .collect();
    ensure!(texts.len() > 10, "the table has another form: {texts:?}");
    let mut sources = String::new();
    let mut dirs = [
        "core",
        "server",
        "cli",
        "faults/supervisor",
        "api",
        "native/backup",
        "native/files",
        "native/net",
        "native/tools",
    ]
    .map(|it| Path::new("..").join(it).join("src"))
    .to_vec();
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            if path.is_dir() {
                dirs.push(path);
            } else {
                sources += &String::from_utf8_lossy(&fs::read(path)?);
            }
        }
    }
    for text in texts {
        ensure!(sources.contains(text), "no message contains {text:?}");
    }
    Ok(())
}
