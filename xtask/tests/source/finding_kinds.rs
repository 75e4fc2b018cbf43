//! Generates and checks the list of finding kinds in `docs/troubleshooting.md`.

#[path = "../../../api/ctl/src/findings/kind.rs"]
#[expect(unreachable_pub, reason = "coracle-ctl exports this type")]
mod kind;

use self::kind::FindingKind;

const HEADING: &str = "\n## Kinds of findings\n\n";

/// Run with `CORACLE_BLESS=1` to regenerate the list.
#[test]
fn the_manual_lists_every_kind_of_finding() {
    let path = &crate::root().join("docs/troubleshooting.md");
    let page = std::fs::read_to_string(path).unwrap();
    let (before, section) = page.split_once(HEADING).unwrap();
    let (_, after) = section.split_once("\n\n").unwrap();
    let item = |kind: &FindingKind| format!("- `{}`: {}\n", kind.name(), kind.description());
    let list = String::from_iter(FindingKind::ALL.iter().map(item));
    let expected = format!("{before}{HEADING}{list}\n{after}");
    if std::env::var_os("CORACLE_BLESS").is_some() {
        std::fs::write(path, expected).unwrap();
    } else {
        assert!(page == expected, "the list is outdated: run this test with CORACLE_BLESS=1");
    }
}
