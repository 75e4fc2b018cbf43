//! Checks a test run's prerequisites before any build, and decides which tests must be skipped.

use std::process::Command;

use anyhow::Result;

use crate::run::capture;
use crate::setup::{self, Etcd34, Prerequisite};

/// Tests whose names contain this cannot run at all without etcd 3.4.
const ETCD34_TEST_MARKER: &str = "_etcd_3_4_";
/// The tests that create a user namespace, which Ubuntu 24.04 and most containers forbid.
const NAMESPACE_TESTS: [&str; 2] = ["processes::name_resolution::", "processes::from_etcd::"];

/// The optional prerequisites of the tests that start real members.
#[derive(Default)]
pub(crate) struct OptionalPrerequisites {
    /// `None` if the run does not use etcd 3.4.
    etcd34: Option<Etcd34>,
    forbids_namespaces: bool,
}

/// Installs `needs`, then the pinned Node if they include npm, and etcd if they include Python.
pub(crate) fn install(needs: &[Prerequisite]) -> Result<()> {
    setup::require(needs)?;
    if needs.contains(&Prerequisite::Npm) {
        setup::node()?;
    }
    if needs.contains(&Prerequisite::Python) {
        setup::etcd()?;
    }
    Ok(())
}

impl OptionalPrerequisites {
    pub(crate) fn find() -> Result<OptionalPrerequisites> {
        let forbids_namespaces = capture(Command::new("unshare").args(["-rnm", "true"])).is_err();
        Ok(OptionalPrerequisites { etcd34: Some(Etcd34::find()?), forbids_namespaces })
    }

    pub(crate) fn set_environment(&self, command: &mut Command) {
        if let Some(etcd34) = &self.etcd34 {
            etcd34.set_environment(command);
        }
    }

    /// Why this machine cannot run the test, if it cannot.
    pub(crate) fn skip_reason(&self, test: &str) -> Option<&'static str> {
        if self.forbids_namespaces && NAMESPACE_TESTS.iter().any(|prefix| test.starts_with(prefix))
        {
            Some("`unshare -rnm` is not permitted")
        } else if self.omitted_cases().is_some() && test.contains(ETCD34_TEST_MARKER) {
            Some("it needs etcd 3.4")
        } else {
            None
        }
    }

    /// Describes the cases that are skipped within tests that otherwise run, if there are any.
    pub(crate) fn omitted_cases(&self) -> Option<String> {
        match self.etcd34.as_ref()? {
            Etcd34::Found { .. } => None,
            Etcd34::Absent { reason } => Some(format!("all cases with etcd 3.4 ({reason})")),
        }
    }
}
