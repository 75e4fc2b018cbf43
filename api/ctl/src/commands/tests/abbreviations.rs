//! Finding a command in the real tree.

use crate::args::resolve_command;
use crate::commands::ROOT;

fn words(line: &str) -> Vec<Vec<u8>> {
    line.split_whitespace().map(|word| word.as_bytes().to_vec()).collect()
}

#[test]
fn ctl_01_commands_may_be_abbreviated_and_follow_flags() {
    let root = &ROOT;
    for (line, path, rest) in [
        ("get foo", "etcdctl get", "foo"),
        ("-w json --hex mem li -x", "etcdctl member list", "-w json --hex -x"),
        ("--endpoints=a ge b", "etcdctl get", "--endpoints=a b"),
        ("lease list", "etcdctl lease list", ""),
        ("lease bogus", "etcdctl lease", "bogus"),
        ("m", "etcdctl", "m"),
        ("-- get", "etcdctl", "-- get"),
        ("endpoint --cluster health", "etcdctl endpoint health", "--cluster"),
    ] {
        let mut words = words(line);
        let names: Vec<_> = resolve_command(root, &mut words).iter().map(|c| c.name).collect();
        assert_eq!(names.join(" "), path, "{line}");
        assert_eq!(words, self::words(rest), "{line}");
    }
}
