//! Injects the writes and faults that make the nodes' terms and logs diverge.

use coracle_core::platform::SplitMix64;
use coracle_core::trace::Role;
use coracle_lab::protocol::{Action, Flight, Lab, MILLISECOND, MessageKind, Nanos, NodeNumber};

use super::{NODES, Question};
use crate::play::Laboratory;
use crate::play::local::LocalLab;

/// No faults are injected before this time, so that the cluster can elect a leader.
pub(super) const SETTLE_TIME: Nanos = 2_500 * MILLISECOND;

pub(super) struct FaultInjector {
    question: Question,
    random: SplitMix64,
    next_write_at: Nanos,
    next_partition_at: Nanos,
    write_count: u32,
}

impl FaultInjector {
    pub(super) fn new(question: Question, seed: u64) -> FaultInjector {
        FaultInjector {
            question,
            random: SplitMix64(seed),
            next_write_at: SETTLE_TIME,
            next_partition_at: SETTLE_TIME,
            write_count: 0,
        }
    }

    fn random_below(&mut self, end: u64) -> u64 {
        self.random.next_u64() % end
    }

    /// Injects a new partition and new writes if their scheduled times have been reached.
    pub(super) async fn inject_scheduled(
        &mut self,
        local: &LocalLab,
        lab: &Lab,
    ) -> Result<(), String> {
        let leaders = || lab.nodes.iter().filter(|node| node.role == Role::Leader);
        if lab.time >= self.next_partition_at {
            self.next_partition_at = lab.time + (400 + self.random_below(1_400)) * MILLISECOND;
            local.act(Action::Heal(true)).await?;
            // Put the leader in the minority, so that its next entries are not committed.
            if let Some(leader) = leaders().max_by_key(|node| node.term) {
                let companion = 1 + self.random_below(NODES.into()) as NodeNumber;
                let (few, many) = (1..=NODES).partition(|it| [leader.id, companion].contains(it));
                local.act(Action::Partition(vec![few, many])).await?;
            }
        }
        if lab.time >= self.next_write_at {
            self.next_write_at = lab.time + self.random_below(700) * MILLISECOND;
            for leader in leaders() {
                self.write_count += 1;
                let line = format!("put x {} --command-timeout=200ms", self.write_count);
                local.queue_command(&line, Some(leader.id), None);
            }
        }
        Ok(())
    }

    /// Delays some messages, so that they arrive in a later term or after later messages.
    pub(super) async fn maybe_delay(&mut self, local: &LocalLab, flight: &mut Flight) {
        let is_subject = match self.question {
            Question::Vote => flight.message.kind == MessageKind::Vote,
            Question::Append => flight.message.kind == MessageKind::Append,
            // Delay nothing for commit questions: Coracle's leader ignores a late response, whereas
            // the Raft paper's leader would count it.
            Question::Commit => false,
        };
        if !is_subject || self.random_below(5) > 0 {
            return;
        }
        let millis = self.random_below(1_500);
        if local.act(Action::DelayMessage(flight.id, millis as f64)).await.is_ok() {
            flight.arrives += millis * MILLISECOND;
        }
    }
}
