//! The faults of a standby run, and their effects on processes, disks and messages.

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{DiskFaults, Fault as DiskFault, Input, MILLISECOND, Nanos};

use super::machines::{Arrival, Machines};
use super::{Address, Site, pick};
use crate::fault::{FaultKind, log_uniform};

/// The faults within a site. None of them loses acknowledged data, or changes the membership.
const SITE_FAULTS: &[FaultKind] = {
    use FaultKind::*;
    &[
        Crash,
        Exit,
        PowerLoss,
        Blackout,
        DiskError,
        FullDisk,
        SlowDisk,
        HungDisk,
        SlowBackend,
        Pause,
        Isolate,
        Partition,
        Mute,
        Deaf,
        SlowLinks,
        LossyNetwork,
        Reordering,
        WrongClock,
        Elect,
        Transfer,
    ]
};
const LINK_FAULTS: &[LinkFault] = {
    use LinkFault::*;
    &[Cut, CutMember, Slow, LostReplies, Reset]
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LinkFault {
    Cut,
    /// Only the victim loses the link.
    CutMember,
    /// Messages are delayed by up to `amount` milliseconds.
    Slow,
    /// Requests arrive, but some replies do not.
    LostReplies,
    /// All connections close once.
    Reset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Site(FaultKind),
    Link(LinkFault),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    kind: Kind,
    victim: Address,
    amount: u32,
    end: Nanos,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Request,
    Reply,
}

impl Fault {
    fn keeps_down(&self, at: Address) -> bool {
        use FaultKind::{Crash, DiskError, Exit, FullDisk, PowerLoss};
        self.victim == at
            && matches!(self.kind, Kind::Site(Crash | Exit | PowerLoss | DiskError | FullDisk))
    }
}

impl Machines<'_> {
    pub(super) fn start_random_fault(&mut self, random: &mut SplitMix64) {
        let kind = match random.chance(30) {
            true => Kind::Link(pick(random, LINK_FAULTS)),
            false => Kind::Site(pick(random, SITE_FAULTS)),
        };
        let site = pick(random, &Site::ALL);
        let any = self.random_member(site, random);
        let victim = if random.chance(50) { self.leader(site) } else { any };
        if self.sites[site].is_supervised {
            self.start_fault(kind, victim, log_uniform(random, 50, 6_000));
        }
    }

    /// Cuts the link until [`Machines::heal`].
    pub(super) fn cut_link(&mut self) {
        const DAY_MS: u64 = 86_400_000;
        self.start_fault(Kind::Link(LinkFault::Cut), self.leader(Site::East), DAY_MS);
    }

    pub(super) fn start_fault(&mut self, kind: Kind, victim: Address, millis: u64) {
        use FaultKind::*;
        let amount = match kind {
            Kind::Site(SlowBackend) => log_uniform(&mut self.random, 2, 100) as u32,
            Kind::Site(kind) => kind.draw_amount(&mut self.random),
            Kind::Link(_) => log_uniform(&mut self.random, 20, 5_000) as u32,
        };
        self.note(format_args!("FAULT {kind:?} ({amount}) at {victim} for {millis} ms"));
        self.faults.push(Fault { kind, victim, amount, end: self.now + millis * MILLISECOND });
        let kind = match kind {
            Kind::Site(kind) => kind,
            Kind::Link(LinkFault::Reset) => return self.reset_link(),
            Kind::Link(_) => return,
        };
        self.get_mut(victim).may_exit |= matches!(kind, PowerLoss | DiskError | FullDisk);
        match kind {
            Crash | Exit => self.kill(victim, kind == Exit),
            Blackout => {
                for member in self.members(victim.site) {
                    self.start_fault(Kind::Site(PowerLoss), member, millis);
                }
            }
            PowerLoss => self.input(victim, Input::Fault(DiskFault::PowerLoss(amount))),
            DiskError => self.input(victim, Input::Fault(DiskFault::DiskError(amount))),
            FullDisk | SlowDisk | HungDisk | SlowBackend => self.update_disk(victim),
            Pause if self.get(victim).process.is_some() => {
                self.get_mut(victim).backlog.get_or_insert_default();
            }
            WrongClock => self.input(victim, Input::Clock { permille: amount }),
            Elect => self.input(victim, Input::Elect),
            Transfer => self.input(self.leader(victim.site), Input::Transfer { to: victim.node }),
            _ => {}
        }
    }

    fn end_fault(&mut self, Fault { kind, victim, .. }: Fault) {
        use FaultKind::*;
        match kind {
            // The planned number of disk operations may not have been reached.
            Kind::Site(PowerLoss | DiskError) => self.kill(victim, false),
            Kind::Site(FullDisk | SlowDisk | HungDisk | SlowBackend) => self.update_disk(victim),
            Kind::Site(WrongClock) => self.input(victim, Input::Clock { permille: 1_000 }),
            Kind::Site(Pause) => {
                for arrival in self.get_mut(victim).backlog.take().unwrap_or_default() {
                    self.deliver(victim, arrival);
                }
            }
            _ => {}
        }
    }

    /// Ends the faults that are due to end, and restarts the members that nothing keeps down.
    pub(super) fn supervise(&mut self) {
        let now = self.now;
        for fault in Vec::from_iter(self.faults.extract_if(.., |fault| fault.end <= now)) {
            self.end_fault(fault);
        }
        for at in self.all() {
            let is_down = self.sites[at.site].is_supervised && self.get(at).process.is_none();
            if is_down && !self.faults.iter().any(|fault| fault.keeps_down(at)) {
                self.start(at);
            }
        }
    }

    pub(super) fn heal(&mut self) {
        self.note("ACTION heal");
        self.faults.iter_mut().for_each(|fault| fault.end = 0);
        self.supervise();
    }

    fn input(&mut self, at: Address, input: Input) {
        self.deliver(at, Arrival::Input(input));
    }

    fn update_disk(&mut self, at: Address) {
        self.input(at, Input::Disk(self.disk_faults(at)));
    }

    pub(super) fn disk_faults(&self, at: Address) -> DiskFaults {
        let mut disk = DiskFaults { latency_us: self.plan.disk_latency_us, ..<_>::default() };
        for Fault { kind, amount, .. } in self.faults.iter().filter(|fault| fault.victim == at) {
            match kind {
                Kind::Site(FaultKind::FullDisk) => disk.full = true,
                Kind::Site(FaultKind::SlowDisk) => disk.latency_us = amount * 1_000,
                Kind::Site(FaultKind::SlowBackend) => disk.backend_latency_ms = *amount as u16,
                Kind::Site(FaultKind::HungDisk) => {
                    (disk.hung.log, disk.hung.state) = (amount % 3 != 0, amount % 3 != 1);
                }
                _ => {}
            }
        }
        disk
    }

    /// The delay of a message within a site; `None` if it is lost.
    pub(super) fn peer_delay(&mut self, from: Address, to: Address) -> Option<Nanos> {
        use FaultKind::*;
        let random = &mut self.random;
        let mut delay_us = self.plan.delay_us + random.next_below(self.plan.delay_us / 2);
        for &Fault { kind, victim, amount, .. } in &self.faults {
            let Kind::Site(kind) = kind else { continue };
            let (sends, receives) = (victim == from, victim == to);
            let side = |at: Address| amount >> at.node & 1;
            match kind {
                _ if victim.site != from.site => {}
                Isolate | Mute if sends => return None,
                Isolate | Deaf if receives => return None,
                Partition if side(from) != side(to) => return None,
                LossyNetwork if random.next_below(1_000) < u64::from(amount) => return None,
                SlowLinks if sends || receives => delay_us += u64::from(amount) * 1_000,
                Reordering => delay_us += random.next_below(u64::from(amount) * 1_000),
                _ => {}
            }
        }
        Some(delay_us * 1_000)
    }

    /// The delay of a message between a standby's member and the primary's; `None` if it is lost.
    pub(super) fn link_delay(
        &mut self,
        caller: Address,
        server: Address,
        direction: Direction,
    ) -> Option<Nanos> {
        let random = &mut self.random;
        let mut delay_us = self.plan.link_delay_us + random.next_below(self.plan.link_delay_us / 2);
        for &Fault { kind, victim, amount, .. } in &self.faults {
            let Kind::Link(kind) = kind else { continue };
            match kind {
                LinkFault::Cut => return None,
                LinkFault::CutMember if victim == caller || victim == server => return None,
                LinkFault::LostReplies if direction == Direction::Reply && random.chance(30) => {
                    return None;
                }
                LinkFault::Slow => delay_us += random.next_below(u64::from(amount) * 1_000),
                _ => {}
            }
        }
        Some(delay_us * 1_000)
    }
}
