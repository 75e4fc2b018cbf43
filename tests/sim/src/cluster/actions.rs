//! The laboratory actions that inject each kind of fault.

use coracle_lab::protocol::{Action, Fault as DiskFault, HungFiles, NetworkChange, NodeNumber};

use super::Cluster;
use crate::fault::{Fault, FaultKind};

/// For how many milliseconds a starved member runs at a time: one tick of the simulator.
const STARVED_RUN_MS: u64 = 100;

impl Cluster {
    /// Pauses and resumes the starved members. Each has a different period, so their phases drift.
    pub(super) fn starve(&mut self, now_millis: u64) {
        let starved =
            self.active_faults.iter().filter(|(fault, _)| fault.kind == FaultKind::Starved);
        let action = |(fault, node): &(Fault, NodeNumber)| {
            let period = u64::from(fault.amount) * (17 + u64::from(*node)) / 20 + STARVED_RUN_MS;
            let phase = now_millis % period;
            match phase / STARVED_RUN_MS {
                0 => Some(Action::Resume(*node)),
                1 | 2 => Some(Action::Pause(*node)),
                _ => None,
            }
        };
        let actions: Vec<_> = starved.filter_map(action).collect();
        self.act(actions);
    }

    pub(super) fn fault_actions(
        &self,
        fault: Fault,
        node: NodeNumber,
        others: &[NodeNumber],
    ) -> Vec<Action> {
        let amount = fault.amount;
        let network = |change| vec![Action::Network(change)];
        let disk = |disk_fault| vec![Action::Fault(node, disk_fault)];
        let each =
            |action: &dyn Fn(NodeNumber) -> Action| others.iter().copied().map(action).collect();
        let slow = NetworkChange { delay_ms: Some(amount.into()), ..Default::default() };
        let one = others.get(amount as usize % others.len().max(1)).copied().into_iter();
        let close = |others: &[NodeNumber]| disconnect(node, others);
        match fault.kind {
            FaultKind::Crash => vec![Action::Crash(node)],
            FaultKind::Exit => [vec![Action::Crash(node)], close(others)].concat(),
            FaultKind::ClosedLinks => [vec![Action::Isolate(node)], close(others)].concat(),
            FaultKind::ClosedLink => {
                one.flat_map(|it| [vec![Action::Cut(node, it)], close(&[it])].concat()).collect()
            }
            FaultKind::Reconnect => close(others),
            FaultKind::OtherTimeout => {
                let millis = self.settings.election_ms * amount / 1_000;
                vec![Action::ElectionTimeout(node, millis), Action::Crash(node)]
            }
            FaultKind::PowerLoss | FaultKind::Blackout => disk(DiskFault::PowerLoss(amount)),
            FaultKind::DiskError => disk(DiskFault::DiskError(amount)),
            FaultKind::FullDisk => vec![Action::FillDisk(node, true)],
            FaultKind::SlowDisk => vec![Action::SlowDisk(node, amount.into())],
            FaultKind::SlowBackend => {
                vec![Action::SlowBackend(node, amount.try_into().unwrap_or(u16::MAX))]
            }
            FaultKind::Pause => vec![Action::Pause(node)],
            FaultKind::Isolate => vec![Action::Isolate(node)],
            FaultKind::Partition => partition(node, others, amount),
            FaultKind::HalfIsolate => {
                let rotated = others.iter().cycle().skip(amount as usize % others.len().max(1));
                rotated.take(others.len() / 2).map(|other| Action::Cut(node, *other)).collect()
            }
            FaultKind::Split => vec![Action::Partition(Vec::new())],
            FaultKind::Mute => each(&|other| Action::CutOneWay(node, other)),
            FaultKind::Deaf => each(&|other| Action::CutOneWay(other, node)),
            FaultKind::NotDialled => each(&|other| Action::BlockCalls(other, node)),
            FaultKind::NotDialling => each(&|other| Action::BlockCalls(node, other)),
            FaultKind::NarrowLinks => each(&|other| Action::Bandwidth(node, other, amount)),
            FaultKind::LosesLarge | FaultKind::LosesLargeInbound => {
                drop_large_messages(fault, node, others)
            }
            FaultKind::SlowLinks => each(&|other| Action::Link(node, other, slow)),
            FaultKind::SlowLink => one.map(|other| Action::Link(node, other, slow)).collect(),
            FaultKind::LossyNetwork => network(lossy_network(amount)),
            FaultKind::Reordering => {
                network(NetworkChange { jitter_ms: Some(amount.into()), ..Default::default() })
            }
            FaultKind::WrongClock => vec![Action::SkewClock(node, f64::from(amount) / 1000.0)],
            FaultKind::JumpingClock => vec![Action::SkewClock(node, 10.0)],
            FaultKind::Elect => vec![Action::Elect(node)],
            FaultKind::Transfer => vec![Action::Transfer(node)],
            FaultKind::AddNode => vec![Action::AddNode(true)],
            FaultKind::RemoveNode => vec![Action::RemoveNode(node)],
            FaultKind::LoseDisk => vec![Action::LoseDisk(node)],
            FaultKind::PutBack => disk(DiskFault::KeepCopy),
            FaultKind::FlipBit => disk(DiskFault::FlipBit(amount)),
            FaultKind::Damage => disk(corruption(amount)),
            FaultKind::DamageLog => vec![Action::CorruptLog(node)],
            FaultKind::TearLog => vec![Action::TearLog(node)],
            FaultKind::HungDisk => vec![Action::HangDisk(node, hung_files(amount))],
            FaultKind::AddVoter => vec![Action::AddVoter(true)],
            FaultKind::CopyDisks
            | FaultKind::RollBack
            | FaultKind::Wipe
            | FaultKind::AlterValue
            | FaultKind::LateDamage => vec![data_loss_action(fault, node)],
            // These faults are composed of other faults, and have no actions of their own.
            FaultKind::FailedChange | FaultKind::CancelledChange | FaultKind::Starved => Vec::new(),
        }
    }
}

/// The action that injects a [data loss fault](FaultKind::is_data_loss).
fn data_loss_action(fault: Fault, node: NodeNumber) -> Action {
    let is_even = fault.amount & 1 == 0;
    let disk_fault = match fault.kind {
        FaultKind::CopyDisks => DiskFault::KeepCopy,
        FaultKind::RollBack => DiskFault::PutBack,
        FaultKind::Wipe => DiskFault::Wipe(is_even),
        FaultKind::AlterValue if is_even => DiskFault::AlterValue,
        FaultKind::AlterValue => DiskFault::DropRevision,
        _ if is_even => return Action::CorruptLog(node),
        _ => DiskFault::CutFile(fault.amount / 2),
    };
    Action::Fault(node, disk_fault)
}

/// Partitions the network. Bit N of `sides` says whether node N is on the same side as `node`.
fn partition(node: NodeNumber, others: &[NodeNumber], sides: u32) -> Vec<Action> {
    let is_with = |other: &NodeNumber| sides >> *other & 1 == 1;
    let (mut with, without): (Vec<NodeNumber>, Vec<NodeNumber>) =
        others.iter().copied().partition(is_with);
    with.push(node);
    let pairs = with.iter().flat_map(|one| without.iter().map(move |two| (*one, *two)));
    pairs.map(|(one, two)| Action::Cut(one, two)).collect()
}

fn disconnect(node: NodeNumber, others: &[NodeNumber]) -> Vec<Action> {
    let both_ends = |other| [Action::Disconnect(node, other), Action::Disconnect(other, node)];
    others.iter().copied().flat_map(both_ends).collect()
}

fn drop_large_messages(fault: Fault, node: NodeNumber, others: &[NodeNumber]) -> Vec<Action> {
    let inject_loss = |from, to| Action::LoseLarge(from, to, fault.amount);
    let mut actions: Vec<_> = others.iter().map(|other| inject_loss(*other, node)).collect();
    if fault.kind == FaultKind::LosesLarge {
        actions.extend(others.iter().map(|other| inject_loss(node, *other)));
    }
    actions
}

fn lossy_network(thousandths: u32) -> NetworkChange {
    let loss = f64::from(thousandths) / 1000.0;
    NetworkChange { loss: Some(loss), duplicate: Some(loss / 2.0), ..Default::default() }
}

fn hung_files(amount: u32) -> HungFiles {
    HungFiles { log: amount % 4 != 1, state: amount % 4 != 2 }
}

fn corruption(amount: u32) -> DiskFault {
    use DiskFault::*;
    [FlipBit, CutFile, FlipBitLive, CutFileLive][amount as usize % 4](amount / 4)
}
