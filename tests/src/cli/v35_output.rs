//! Converts the output of `coracle ctl`, which follows etcdctl 3.7, to that of etcdctl 3.5.1.
//!
//! The unit tests of `coracle-ctl` check each part that is removed here.

/// The line of `-w fields` that only 3.5.1 prints.
pub(crate) const ZERO_REVISION: &str = "\"Revision\" : 0";

/// The names in `-w fields` that 3.5.1 does not print.
const NEWER_FIELDS: [&str; 6] = [
    "StorageVersion",
    "DBSizeInUse",
    "DBSizeQuota",
    "DowngradeTargetVersion",
    "DowngradeEnabled",
    "HashRevision",
];

/// The names in `-w fields` whose values 3.5.1 prints in decimal even with `--hex`.
const DECIMAL_ID_FIELDS: [&str; 5] = ["ClusterID", "MemberID", "ID", "Lease", "PrevLease"];

/// Strings that 3.7 prints, each with its 3.5.1 equivalent.
const REPLACEMENTS: [(&str, &str); 3] = [
    (" added as learner to cluster ", " added to cluster "),
    ("save expects one argument <filename>", "save expects one argument"),
    (",\"CancelReason\":\"\"}", "}"),
];

/// Converts the output of one command; `is_hex` is true if the command had the `--hex` flag.
pub(crate) fn convert(lines: &[String], is_hex: bool) -> Vec<String> {
    lines.iter().filter_map(|line| convert_line(line, is_hex)).collect()
}

fn convert_line(line: &str, is_hex: bool) -> Option<String> {
    if let Some((name, value)) = line.strip_prefix('"').and_then(|rest| rest.split_once("\" : ")) {
        if NEWER_FIELDS.contains(&name) {
            return None;
        }
        if is_hex
            && DECIMAL_ID_FIELDS.contains(&name)
            && let Ok(id) = i128::from_str_radix(value, 16)
        {
            return Some(format!("\"{name}\" : {id}"));
        }
    }
    if line.starts_with("Finished defragmenting ")
        && let Some((text, _)) = line.split_once(". took ")
    {
        return Some(text.to_owned());
    }
    let line = REPLACEMENTS.iter().fold(line.to_owned(), |line, (new, old)| line.replace(new, old));
    Some(if is_hex { line.replace("\"clientURLs\":", "\"clientURLS\":") } else { line })
}
