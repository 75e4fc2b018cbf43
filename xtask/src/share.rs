//! Divides the tests between `cargo xtask test` and `cargo xtask test --rest`. Each test and check
//! belongs to exactly one of the two.

/// The tests that drive each host once: real members with etcdctl, a cluster in a browser, the
/// edge and the simulator.
pub(crate) const HOSTS: [&str; 4] = [
    "processes::transcripts::transcripts_are_etcds",
    "browser::cluster",
    "edge::unary_calls_are_answered_as_by_the_native_server",
    "sim::seeds_1_to_5",
];

/// Tests in a module with this name open the data of neither the oldest nor the newest release.
const INTERMEDIATE_RELEASES: &str = "::intermediate_releases::";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Share {
    /// The tests that need only Rust except [`INTERMEDIATE_RELEASES`], and [`HOSTS`].
    First,
    Rest,
    /// Both at once, for parts and tests that are selected by name.
    Whole,
}

impl Share {
    /// Whether it has the test or check `name`.
    pub(crate) fn has(self, name: &str, needs_only_rust: bool) -> bool {
        let is_first =
            (needs_only_rust && !name.contains(INTERMEDIATE_RELEASES)) || HOSTS.contains(&name);
        match self {
            Share::First => is_first,
            Share::Rest => !is_first,
            Share::Whole => true,
        }
    }
}
