//! Scales the memory budgets for responses to the process's memory limit.

use std::path::Path;

use coracle_core::node::Limits;
use rustix::process::{Resource, getrlimit};

use super::sources::FlagValues;

/// Each budget is at most the memory limit divided by this. Responses can use twice their budget
/// plus one response, and each response is copied when it is encoded.
const MEMORY_LIMIT_DIVISOR: u64 = 8;
const MIN_BUDGET_BYTES: usize = 32 << 20;

pub(super) fn limits(values: &FlagValues) -> Limits {
    let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
    let share = memory_limit().map_or(usize::MAX, |bytes| size(bytes / MEMORY_LIMIT_DIVISOR));
    let fit = |bytes: usize| bytes.min(share.max(MIN_BUDGET_BYTES));
    let flag = "max-buffered-read-bytes";
    let buffered = Some(size(values.number(flag))).filter(|bytes| *bytes > 0);
    Limits {
        buffered_read_bytes: if values.is_given(flag) { buffered } else { buffered.map(fit) },
        response_budget_bytes: fit(Limits::DEFAULT.response_budget_bytes),
        ..Limits::DEFAULT
    }
}

fn memory_limit() -> Option<u64> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let of_process = [Resource::Data, Resource::As].map(|resource| getrlimit(resource).current);
    of_process.into_iter().flatten().chain(cgroup_limit(Path::new("/sys/fs/cgroup"), &groups)).min()
}

/// The lowest memory limit of the cgroups in `groups` (the content of `/proc/self/cgroup`) and of
/// their parents.
fn cgroup_limit(root: &Path, groups: &str) -> Option<u64> {
    let limit = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let (root, file) = match controllers {
            "" => (root.to_owned(), "memory.max"),
            "memory" => (root.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        let read = |group| {
            std::fs::read_to_string(root.join(group).join(file)).ok()?.trim().parse::<u64>().ok()
        };
        Path::new(group).ancestors().filter_map(read).min()
    };
    groups.lines().filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parent_cgroup_limit_applies_in_cgroup_v1_and_v2() {
        let root = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("pod/app/memory.max", "max\n"),
            ("pod/memory.max", "500\n"),
            ("memory/memory.limit_in_bytes", "700\n"),
        ] {
            let path = root.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let limits = ["0::/pod/app\n", "3:cpu:/pod\n2:memory:/docker/1\n", "0::/\n"];
        assert_eq!(
            limits.map(|groups| cgroup_limit(root.path(), groups)),
            [Some(500), Some(700), None]
        );
    }
}
