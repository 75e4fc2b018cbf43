//! Faults that affect the main process of a copy, when `coracle test` runs without `--faults`.

use anyhow::Result;
use rustix::process::Signal;

use super::{FaultEffect, FaultInjector, rejection_error};
use crate::children::{Child, ChildState};

struct Program<'a> {
    /// The copy's number, from 1.
    number: usize,
    process: &'a Child,
}

/// Resumes a process when it is dropped, so also if `heal` interrupts the fault.
struct Paused<'a>(&'a Child);

impl Drop for Paused<'_> {
    fn drop(&mut self) {
        self.0.signal(Signal::CONT);
    }
}

impl FaultInjector {
    /// Copy `number`, or else the one with the oldest leased key.
    async fn program(&self, number: Option<usize>) -> Result<Program<'_>> {
        let given = self.cluster.copy_index(number)?;
        let programs = self.programs.get().ok_or_else(|| {
            rejection_error(
                "this fault needs a process of `coracle test -- COMMAND`; send the signal yourself",
            )
        })?;
        let index = match given {
            Some(index) => index,
            None => {
                let lease =
                    self.cluster.oldest_lease(self.cluster.leader().await?, "", None).await?;
                let owner = self.cluster.clients()?.traffic.lease_owner(lease);
                owner.ok_or_else(|| rejection_error("no copy has the oldest lease; pass --copy"))?
            }
        };
        Ok(Program { number: index + 1, process: &programs[index] })
    }

    pub(super) async fn pause_holder(&self, copy: Option<usize>) -> Result<FaultEffect> {
        let Program { number, process } = self.program(copy).await?;
        let _paused = Paused(process);
        process.signal(Signal::STOP);
        process.wait_for_state(ChildState::Stopped).await;
        let expired = self.expire_lease(None, None, Some(number)).await?.message;
        Ok(FaultEffect::new(format!("paused copy {number}, and {expired}"), []))
    }

    pub(super) async fn kill_copy(&self, copy: Option<usize>) -> Result<FaultEffect> {
        let Program { number, process } = self.program(copy).await?;
        process.signal(Signal::KILL);
        process.wait_for_exit().await;
        Ok(FaultEffect::new(format!("killed copy {number}"), []))
    }
}
