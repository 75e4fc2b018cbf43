//! The errors that `coracle ctl` prints for common mistakes.

use coracle_api::etcdserverpb::Member;

use super::error;
use super::host::{RunResult, Script, run};
use crate::Invocation;

fn run_invoked_as(invocation: Invocation, line: &str) -> RunResult {
    let member = |name: &str, id| Member { name: name.into(), id, ..Member::default() };
    let members = vec![member("node1", 0x8e9e), member("db1", 0x91bc)];
    let errors = vec![("MemberRemoveRequest", error(5, "etcdserver: member not found"))];
    run(line, Script { invocation, members, errors, ..Script::default() })
}

#[test]
fn errors_suggest_a_fix_and_keep_the_etcdctl_exit_code() {
    for (line, fix) in [
        ("lease grant 10s", "as in `coracle ctl lease grant 10`"),
        ("lease grant 2m", "as in `coracle ctl lease grant 120`"),
        ("lease revoke mine", "ID that `coracle ctl lease list` prints"),
        ("lease keep-alive 0x1f", "ID that `coracle ctl lease list` prints"),
        ("put a b --lease=10s", "ID that `coracle ctl lease list` prints"),
        ("compaction latest", "give a whole number"),
        ("lock a --ttl=30s", "expected a number without a unit, such as 30"),
        ("get a --limit=all", "expected a whole number"),
        ("get a --prefix=yes", "expected true or false"),
        ("get a --command-timeout=5", "expected a duration with a unit, such as 5s"),
        ("member remove node1", "\"node1\" is a member's name; give its ID instead: 8e9e"),
        ("member promote node1", "give its ID instead: 8e9e"),
        ("member update node1 --peer-urls=http://a:1", "give its ID instead: 8e9e"),
        ("move-leader node1", "give its ID instead: 8e9e"),
        ("member remove db1", "give its ID instead: 91bc"),
        ("member remove node7", "the first column of `coracle ctl member list`"),
        ("rm a", "Instead of `rm`, use `coracle ctl del KEY`."),
        ("ls /", "Instead of `ls`, use `coracle ctl get PREFIX --prefix --keys-only`."),
        ("member rm 1", "Instead of `rm`, use `coracle ctl member remove`."),
        ("lease ls", "Instead of `ls`, use `coracle ctl lease list`."),
    ] {
        let (coracle, etcd) =
            (run_invoked_as(Invocation::Coracle, line), run_invoked_as(Invocation::Etcd, line));
        assert!(coracle.stderr.contains(fix), "{line}: {}", coracle.stderr);
        assert!(!coracle.stderr.contains("strconv"), "{line}: {}", coracle.stderr);
        assert!(!etcd.stderr.contains(fix), "{line}: {}", etcd.stderr);
        // etcdctl succeeds after an unknown subcommand.
        assert_eq!(coracle.code, etcd.code.max(1), "{line}");
    }
}
