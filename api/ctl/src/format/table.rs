//! `-w table`: columns and rows for members and endpoints.

use coracle_api::etcdserverpb::{HashKvResponse, Member, StatusResponse};
use coracle_api::hidden::escape_hidden;
use coracle_api::humanize::humanize_bytes;

use super::{EndpointHealth, Output, Style, Unsupported};

pub(super) fn render(output: &Output, style: Style) -> Result<Vec<u8>, Unsupported> {
    let (heading, rows) = rows(output, style).ok_or(Unsupported)?;
    Ok(draw(&heading, &rows).into_bytes())
}

/// The columns that are printed only with `--all-columns`.
const OPTIONAL_COLUMNS: [&str; 7] = [
    "STORAGE VERSION",
    "IN USE",
    "PERCENTAGE NOT IN USE",
    "QUOTA",
    "DOWNGRADE TARGET VERSION",
    "DOWNGRADE ENABLED",
    "HASH REVISION",
];

type Rows = (&'static [&'static str], Vec<Vec<String>>);

/// The headings and rows for `output`; `None` if this result has no table format.
pub(super) fn rows(output: &Output, style: Style) -> Option<(Vec<&'static str>, Vec<Vec<String>>)> {
    let (heading, mut rows) = rows_with_all_columns(output)?;
    let mut heading = heading.to_vec();
    for index in (0..heading.len()).rev() {
        if !style.all_columns && OPTIONAL_COLUMNS.contains(&heading[index]) {
            heading.remove(index);
            for row in &mut rows {
                row.remove(index);
            }
        }
    }
    Some((heading, rows))
}

fn rows_with_all_columns(output: &Output) -> Option<Rows> {
    Some(match output {
        Output::MemberList(response) => (
            &["ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER"],
            response.members.iter().map(member_row).collect(),
        ),
        Output::EndpointHealth(list) => {
            (&["ENDPOINT", "HEALTH", "TOOK", "ERROR"], list.iter().map(health_row).collect())
        }
        Output::EndpointStatus(list) => (
            &[
                "ENDPOINT",
                "ID",
                "VERSION",
                "STORAGE VERSION",
                "DB SIZE",
                "IN USE",
                "PERCENTAGE NOT IN USE",
                "QUOTA",
                "IS LEADER",
                "IS LEARNER",
                "RAFT TERM",
                "RAFT INDEX",
                "RAFT APPLIED INDEX",
                "ERRORS",
                "DOWNGRADE TARGET VERSION",
                "DOWNGRADE ENABLED",
            ],
            list.iter().map(status_row).collect(),
        ),
        Output::EndpointHashKv(list) => {
            (&["ENDPOINT", "HASH", "HASH REVISION"], list.iter().map(hash_kv_row).collect())
        }
        _ => return None,
    })
}

fn member_row(member: &Member) -> Vec<String> {
    let status = if member.name.is_empty() { "unstarted" } else { "started" };
    vec![
        format!("{:x}", member.id),
        status.into(),
        escape_hidden(&member.name),
        member.peer_ur_ls.join(","),
        member.client_ur_ls.join(","),
        member.is_learner.to_string(),
    ]
}

fn health_row(health: &EndpointHealth) -> Vec<String> {
    let EndpointHealth { endpoint, is_healthy, duration, error } = health.clone();
    vec![endpoint, is_healthy.to_string(), duration, error]
}

fn status_row((endpoint, status): &(String, StatusResponse)) -> Vec<String> {
    let member_id = status.header.as_ref().map_or(0, |header| header.member_id);
    let percent_in_use =
        (i128::from(status.db_size_in_use) * 100).checked_div(i128::from(status.db_size));
    let downgrade = status.downgrade_info.clone().unwrap_or_default();
    vec![
        endpoint.clone(),
        format!("{member_id:x}"),
        status.version.clone(),
        status.storage_version.clone(),
        humanize_bytes(status.db_size.unsigned_abs()),
        humanize_bytes(status.db_size_in_use.unsigned_abs()),
        format!("{}%", 100 - percent_in_use.unwrap_or(100)),
        humanize_bytes(status.db_size_quota.unsigned_abs()),
        (status.leader == member_id).to_string(),
        status.is_learner.to_string(),
        status.raft_term.to_string(),
        status.raft_index.to_string(),
        status.raft_applied_index.to_string(),
        status.errors.join(", "),
        downgrade.target_version,
        downgrade.enabled.to_string(),
    ]
}

fn hash_kv_row((endpoint, response): &(String, HashKvResponse)) -> Vec<String> {
    vec![endpoint.clone(), response.hash.to_string(), response.hash_revision.to_string()]
}

/// Cells wider than this are wrapped between words.
const WRAP_WIDTH: usize = 30;

/// Draws a table with centred headings, right-aligned cells, and borders of `+`, `-` and `|`.
pub fn draw(heading: &[&str], rows: &[Vec<String>]) -> String {
    let mut widths: Vec<usize> = heading.iter().map(|cell| cell.len()).collect();
    let mut wrapped = Vec::with_capacity(rows.len());
    for row in rows {
        let cells: Vec<Vec<String>> = row.iter().map(|cell| wrap(cell)).collect();
        for ((column, cell), lines) in widths.iter_mut().zip(row).zip(&cells) {
            let lines = lines.iter().map(|line| width(line)).max().unwrap_or(0);
            // As in etcdctl, a wrapped cell takes the full width, even if its lines are shorter.
            *column = (*column).max(lines).max(width(cell).min(WRAP_WIDTH));
        }
        wrapped.push(cells);
    }
    let mut border = String::from("+");
    for column in &widths {
        border.push_str(&"-".repeat(column + 2));
        border.push('+');
    }
    border.push('\n');

    let mut text = border.clone();
    for (cell, column) in heading.iter().zip(&widths) {
        let space = column - cell.len();
        let left = space / 2;
        text.push_str(&format!("| {}{cell}{} ", " ".repeat(left), " ".repeat(space - left)));
    }
    text.push_str("|\n");
    text.push_str(&border);
    for cells in &wrapped {
        let height = cells.iter().map(Vec::len).max().unwrap_or(0);
        for line in 0..height {
            for (cell, column) in cells.iter().zip(&widths) {
                let cell = cell.get(line).map_or("", String::as_str);
                text.push_str(&format!("| {cell:>column$} "));
            }
            text.push_str("|\n");
        }
    }
    text.push_str(&border);
    text
}

fn width(text: &str) -> usize {
    text.chars().count()
}

/// Word-wraps a cell with minimum raggedness: it minimises the sum of the squared space left on all
/// lines but the last.
fn wrap(cell: &str) -> Vec<String> {
    let words: Vec<&str> = cell.split([' ', '\n']).collect();
    let widest = words.iter().map(|word| width(word)).max().unwrap_or(0);
    let limit = widest.max(width(cell).min(WRAP_WIDTH));
    // `best[i]` describes the cheapest wrapping of `words[i..]`: its cost, and the index at which
    // its first line ends.
    let mut best = vec![(usize::MAX, words.len()); words.len()];
    for start in (0..words.len()).rev() {
        let mut line = 0;
        for end in start + 1..=words.len() {
            line += width(words[end - 1]) + usize::from(end > start + 1);
            if line > limit {
                break;
            }
            let cost = match best.get(end) {
                Some((rest, _)) => rest + (limit - line).pow(2),
                None => 0,
            };
            if cost < best[start].0 {
                best[start] = (cost, end);
            }
        }
    }
    let mut lines = Vec::new();
    let mut start = 0;
    while start < words.len() {
        let end = best[start].1;
        lines.push(words[start..end].join(" "));
        start = end;
    }
    lines
}
