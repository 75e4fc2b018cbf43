//! Divides the tests between `cargo xtask test` and `cargo xtask test --rest`. Each test and check
//! belongs to exactly one of the two.

/// One smoke test for each host: real members with etcdctl, a cluster in a browser, the edge and
/// the simulator.
pub(crate) const SMOKE_TESTS: [&str; 4] = [
    "processes::transcripts::transcripts_are_etcds",
    "browser::cluster",
    "edge::unary_responses_match_the_native_server",
    "sim::seeds_1_to_5",
];

/// Tests in a module with this name open the data of releases between the oldest and the newest.
const INTERMEDIATE_RELEASES: &str = "::intermediate_releases::";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subset {
    /// The tests that need only Rust, except [`INTERMEDIATE_RELEASES`], plus [`SMOKE_TESTS`].
    Default,
    Rest,
    /// Both subsets at once, for `--long` and for parts and tests that are selected by name.
    All,
}

impl Subset {
    /// Whether the subset contains the test or check `name`.
    pub(crate) fn contains(self, name: &str, needs_only_rust: bool) -> bool {
        let is_default = (needs_only_rust && !name.contains(INTERMEDIATE_RELEASES))
            || SMOKE_TESTS.contains(&name);
        match self {
            Subset::Default => is_default,
            Subset::Rest => !is_default,
            Subset::All => true,
        }
    }
}
