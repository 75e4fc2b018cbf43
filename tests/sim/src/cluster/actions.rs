//! The laboratory's actions with which each fault begins.

use coracle_lab::protocol::{Action, Fault as DiskFault, HungFiles, NetworkChange, NodeNumber};

use super::Cluster;
use crate::fault::{Fault, Kind};

/// For how many milliseconds a starved member runs at a time: one round of the simulator.
const STARVED_RUN: u64 = 100;

impl Cluster {
    /// Pauses and resumes the starved members. Each has another period, so their phases drift.
    pub(super) fn starve(&mut self, now_millis: u64) {
        let starved = self.active.iter().filter(|(fault, _)| fault.kind == Kind::Starved);
        let action = |(fault, node): &(Fault, NodeNumber)| {
            let period = u64::from(fault.amount) * (17 + u64::from(*node)) / 20 + STARVED_RUN;
            let phase = now_millis % period;
            match phase / STARVED_RUN {
                0 => Some(Action::Resume(*node)),
                1 | 2 => Some(Action::Pause(*node)),
                _ => None,
            }
        };
        let actions: Vec<_> = starved.filter_map(action).collect();
        self.act(actions);
    }

    pub(super) fn actions(
        &self,
        fault: Fault,
        node: NodeNumber,
        others: &[NodeNumber],
    ) -> Vec<Action> {
        let amount = fault.amount;
        let network = |change| vec![Action::Network(change)];
        let each =
            |action: &dyn Fn(NodeNumber) -> Action| others.iter().copied().map(action).collect();
        let slow = NetworkChange { delay_ms: Some(amount.into()), ..Default::default() };
        let one = others.get(amount as usize % others.len().max(1)).copied().into_iter();
        let close = |others: &[NodeNumber]| disconnect(node, others);
        match fault.kind {
            Kind::Crash => vec![Action::Crash(node)],
            Kind::Exit => [vec![Action::Crash(node)], close(others)].concat(),
            Kind::ClosedLinks => [vec![Action::Isolate(node)], close(others)].concat(),
            Kind::ClosedLink => {
                one.flat_map(|it| [vec![Action::Cut(node, it)], close(&[it])].concat()).collect()
            }
            Kind::Reconnect => close(others),
            Kind::OtherTimeout => {
                let millis = self.settings.election_ms * amount / 1_000;
                vec![Action::ElectionTimeout(node, millis), Action::Crash(node)]
            }
            Kind::PowerLoss | Kind::Blackout => {
                vec![Action::Fault(node, DiskFault::PowerLoss(amount))]
            }
            Kind::DiskError => vec![Action::Fault(node, DiskFault::DiskError(amount))],
            Kind::FullDisk => vec![Action::FillDisk(node, true)],
            Kind::SlowDisk => vec![Action::SlowDisk(node, amount.into())],
            Kind::SlowBackend => {
                vec![Action::SlowBackend(node, amount.try_into().unwrap_or(u16::MAX))]
            }
            Kind::Pause => vec![Action::Pause(node)],
            Kind::Isolate => vec![Action::Isolate(node)],
            Kind::Partition => partition(node, others, amount),
            Kind::HalfIsolate => {
                let rotated = others.iter().cycle().skip(amount as usize % others.len().max(1));
                rotated.take(others.len() / 2).map(|other| Action::Cut(node, *other)).collect()
            }
            Kind::Split => vec![Action::Partition(Vec::new())],
            Kind::Mute => each(&|other| Action::CutOneWay(node, other)),
            Kind::Deaf => each(&|other| Action::CutOneWay(other, node)),
            Kind::NotDialled => each(&|other| Action::BlockCalls(other, node)),
            Kind::NotDialling => each(&|other| Action::BlockCalls(node, other)),
            Kind::NarrowLinks => each(&|other| Action::Bandwidth(node, other, amount)),
            Kind::LosesLarge | Kind::LosesLargeInbound => lose_large(fault, node, others),
            Kind::SlowLinks => each(&|other| Action::Link(node, other, slow)),
            Kind::SlowLink => one.map(|other| Action::Link(node, other, slow)).collect(),
            Kind::LossyNetwork => network(lossy(amount)),
            Kind::Reordering => {
                network(NetworkChange { jitter_ms: Some(amount.into()), ..Default::default() })
            }
            Kind::WrongClock => vec![Action::SkewClock(node, f64::from(amount) / 1000.0)],
            Kind::JumpingClock => vec![Action::SkewClock(node, 10.0)],
            Kind::Elect => vec![Action::Elect(node)],
            Kind::Transfer => vec![Action::Transfer(node)],
            Kind::AddNode => vec![Action::AddNode(true)],
            Kind::RemoveNode => vec![Action::RemoveNode(node)],
            Kind::LoseDisk => vec![Action::LoseDisk(node)],
            Kind::PutBack => vec![Action::Fault(node, DiskFault::KeepCopy)],
            Kind::FlipBit => vec![Action::Fault(node, DiskFault::FlipBit(amount))],
            Kind::Damage => vec![Action::Fault(node, damage(amount))],
            Kind::DamageLog => vec![Action::CorruptLog(node)],
            Kind::TearLog => vec![Action::TearLog(node)],
            Kind::HungDisk => vec![Action::HangDisk(node, hung_files(amount))],
            Kind::AddVoter => vec![Action::AddVoter(true)],
            Kind::CopyDisks | Kind::RollBack | Kind::Wipe | Kind::AlterValue | Kind::LateDamage => {
                vec![loss(fault, node)]
            }
            // These consist of other faults.
            Kind::FailedChange | Kind::CancelledChange | Kind::Starved => Vec::new(),
        }
    }
}

/// The action of a fault that [is a loss](Kind::is_loss).
fn loss(fault: Fault, node: NodeNumber) -> Action {
    let is_even = fault.amount & 1 == 0;
    let disk_fault = match fault.kind {
        Kind::CopyDisks => DiskFault::KeepCopy,
        Kind::RollBack => DiskFault::PutBack,
        Kind::Wipe => DiskFault::Wipe(is_even),
        Kind::AlterValue if is_even => DiskFault::AlterValue,
        Kind::AlterValue => DiskFault::DropRevision,
        _ if is_even => return Action::CorruptLog(node),
        _ => DiskFault::CutFile(fault.amount / 2),
    };
    Action::Fault(node, disk_fault)
}

/// Each bit of `sides` says whether the node with its number stays with `node`.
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

fn lose_large(fault: Fault, node: NodeNumber, others: &[NodeNumber]) -> Vec<Action> {
    let lose = |from, to| Action::LoseLarge(from, to, fault.amount);
    let mut actions: Vec<_> = others.iter().map(|other| lose(*other, node)).collect();
    if fault.kind == Kind::LosesLarge {
        actions.extend(others.iter().map(|other| lose(node, *other)));
    }
    actions
}

fn lossy(thousandths: u32) -> NetworkChange {
    let loss = f64::from(thousandths) / 1000.0;
    NetworkChange { loss: Some(loss), duplicate: Some(loss / 2.0), ..Default::default() }
}

fn hung_files(amount: u32) -> HungFiles {
    HungFiles { log: amount % 4 != 1, state: amount % 4 != 2 }
}

fn damage(amount: u32) -> DiskFault {
    use DiskFault::*;
    [FlipBit, CutFile, FlipBitLive, CutFileLive][amount as usize % 4](amount / 4)
}
