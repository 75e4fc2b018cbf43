//! Checks the prerequisites of a test run before it builds, and decides what cannot be tested here.

use std::process::Command;

use anyhow::Result;

use crate::run::capture;
use crate::setup::{self, Etcd34, Need};

/// Tests with this in their names need etcd 3.4 for all their cases.
const ONLY_ETCD34: &str = "_of_etcd_3_4_";
/// The tests that create a user namespace, which Ubuntu 24.04 and most containers forbid.
const IN_NAMESPACES: [&str; 2] = ["processes::names::", "processes::from_etcd::"];

/// The optional prerequisites of the tests with real members.
#[derive(Default)]
pub(crate) struct Optional {
    /// `None` if the run does not use it.
    etcd34: Option<Etcd34>,
    forbids_namespaces: bool,
}

/// Installs `needs`, and the Node and the Python packages that they are for.
pub(crate) fn install(needs: &[Need]) -> Result<()> {
    setup::require(needs)?;
    if needs.contains(&Need::Npm) {
        setup::node()?;
    }
    if needs.contains(&Need::Python) {
        setup::etcd()?;
    }
    Ok(())
}

impl Optional {
    pub(crate) fn find() -> Result<Optional> {
        let forbids_namespaces = capture(Command::new("unshare").args(["-rnm", "true"])).is_err();
        Ok(Optional { etcd34: Some(Etcd34::find()?), forbids_namespaces })
    }

    pub(crate) fn set_environment(&self, command: &mut Command) {
        if let Some(etcd34) = &self.etcd34 {
            etcd34.set_environment(command);
        }
    }

    /// Why this machine cannot run the test, if it cannot.
    pub(crate) fn obstacle(&self, test: &str) -> Option<&'static str> {
        if self.forbids_namespaces && IN_NAMESPACES.iter().any(|prefix| test.starts_with(prefix)) {
            Some("`unshare -rnm` is not permitted")
        } else if self.omitted_cases().is_some() && test.contains(ONLY_ETCD34) {
            Some("it needs etcd 3.4")
        } else {
            None
        }
    }

    /// What the tests that do run leave out.
    pub(crate) fn omitted_cases(&self) -> Option<String> {
        match self.etcd34.as_ref()? {
            Etcd34::Found { .. } => None,
            Etcd34::Absent { reason } => Some(format!("all cases with etcd 3.4 ({reason})")),
        }
    }
}
