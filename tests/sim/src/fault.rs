//! The kinds of faults, and when and for how long each occurs.

use std::fmt;

use coracle_core::platform::SplitMix64;

/// The `end` of a fault that lasts until its member is healed.
pub const UNTIL_HEALED: u64 = u64::MAX;

/// One fault of a run. Times are virtual milliseconds since its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fault {
    pub kind: FaultKind,
    pub begin: u64,
    pub end: u64,
    pub victim: Victim,
    /// The fault's parameter, such as its strength; its meaning depends on the [`FaultKind`].
    pub amount: u32,
}

/// The node that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Victim {
    /// The leader when the fault begins, or the first node if there is none.
    Leader,
    /// The leader, at the moment when a follower appends a lease revocation from it. The fault is
    /// delayed until then, and clients then try to renew that lease.
    RevokingLeader,
    /// The leader, at the moment when it applies the first entry of the next membership change. The
    /// fault is delayed until then.
    ChangingLeader,
    /// One of the nodes that exist when the fault begins, by its position.
    Node(u8),
    /// One of the non-leader nodes that exist when the fault begins, by its position.
    Follower(u8),
}

impl Fault {
    /// The time halfway between the fault's beginning and its end.
    pub fn midpoint_ms(&self) -> u64 {
        self.begin.midpoint(self.end)
    }
}

macro_rules! kinds {
    ($($(#[$meta:meta])* $kind:ident $description:literal)*) => {
        /// The kinds of faults. The variant names, in kebab case, are values of `--with`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FaultKind {
            $($(#[$meta])* $kind,)*
        }

        impl FaultKind {
            pub const ALL: &[FaultKind] = &[$(FaultKind::$kind),*];

            fn description(self) -> &'static str {
                match self {
                    $(FaultKind::$kind => $description,)*
                }
            }
        }
    };
}

kinds! {
    /// The process dies without closing its connections. As with every fault that kills a process,
    /// it is restarted when the fault ends.
    Crash "is killed"
    /// `amount` is the number of disk operations before the power failure.
    PowerLoss "loses its power during a disk operation"
    /// A cluster-wide power failure. `amount` determines how many disk operations each member still
    /// performs.
    Blackout "and all others lose their power"
    /// `amount` is the number of disk operations that succeed before one fails.
    DiskError "has a write or a sync that fails"
    FullDisk "has a full disk"
    /// `amount` is the sync latency, in milliseconds.
    SlowDisk "has a slow disk"
    Pause "is paused"
    /// The node loses its links to all other nodes.
    Isolate "loses its links to all others"
    /// A network partition. `amount` is a bit mask that assigns the nodes to the two sides.
    Partition "and some others lose their links to the rest"
    /// A one-way partition: the node's outgoing messages are dropped, but incoming ones arrive.
    Mute "sends messages that do not arrive"
    /// A one-way partition: the node's incoming messages are dropped, but outgoing ones arrive.
    Deaf "receives no messages"
    /// `amount` is the message delay on one of the node's links, in milliseconds.
    SlowLink "has a slow link"
    /// `amount` is the probability that a message is lost, in thousandths. The probability that a
    /// message is duplicated is half of that.
    LossyNetwork "and all others lose messages"
    /// `amount` is the maximum random delay of a message, in milliseconds.
    Reordering "and all others receive messages late and in another order"
    /// `amount` is the rate of the node's clock, in thousandths of the correct rate.
    WrongClock "has a clock that runs fast or slow"
    /// The clock runs ten times too fast while the fault lasts.
    JumpingClock "has a clock that jumps ahead"
    Elect "stands for election"
    Transfer "becomes the leader by a transfer"
    AddNode "is joined by a new member"
    RemoveNode "is removed from the cluster"
    /// The member is replaced: it is removed, and a new one is added with an empty disk.
    LoseDisk "loses its disk"
    /// The disk is copied when the fault begins, and rolled back to that copy halfway through the
    /// fault.
    PutBack "gets an older copy of its disk"
    /// `amount` selects the bit to flip.
    FlipBit "is killed, and a bit of its disk flips"
    TearLog "is killed, and its log loses its last bytes"
    /// `amount` determines whether I/O hangs on the log, the backend, or both.
    HungDisk "has a disk that hangs"
    NotDialled "can call the others, but cannot be called"
    NotDialling "can be called, but cannot call the others"
    /// `amount` is the bandwidth of each of the node's links, in bytes per second.
    NarrowLinks "has links with little bandwidth"
    /// `amount` is the message delay on all of the node's links, in milliseconds.
    SlowLinks "has slow links to all others"
    AddVoter "is joined by a new member that votes at once"
    /// `amount` selects the membership change, the step at which the node fails, and the kind of
    /// failure.
    FailedChange "fails right after a step of a membership change"
    /// `amount` selects the membership change, and when its requests are cancelled.
    CancelledChange "sees a membership change whose client gives up"
    /// A partial partition. `amount` selects the links that go down.
    HalfIsolate "loses its links to half of the others"
    Split "and all others lose all their links"
    /// The process is killed as by `kill -9`, so the OS closes its connections.
    Exit "is killed, and its connections close"
    /// `amount` selects the link that goes down.
    ClosedLink "loses a link, whose connections close"
    /// Simulates a member behind a proxy that has stopped.
    ClosedLinks "loses all its links, whose connections close"
    /// Simulates a proxy restart: messages in flight are lost, but the links keep working.
    Reconnect "has to open all its connections again"
    /// `amount` is the new election timeout, in thousandths of the usual one.
    OtherTimeout "is restarted with another election timeout"
    /// File corruption. `amount` determines the file, the offset, whether a bit flips or the file
    /// is truncated, and whether the member keeps running. Used only with self-healing; may overlap
    /// any other fault.
    Damage "has a damaged file"
    DamageLog "is killed, and a bit of its log flips"
    /// For `CopyDisks`, `RollBack` and `Wipe`, `amount` is a bit mask: bit N makes node N a victim
    /// too.
    CopyDisks "and some others have their disks copied"
    RollBack "and some others get the last copies of their disks"
    /// The wiped members restart with `--initial-cluster-state=existing`, unless `amount` is odd.
    Wipe "and some others start with empty disks"
    /// If `amount` is odd, the stored value is removed instead of changed.
    AlterValue "is killed, and a stored value changes without any damage"
    /// Like `Damage` on a stopped member, but injected even if other members have lost data.
    LateDamage "is killed, and a file is damaged"
    /// `amount` is the duration of each job of the node's backend worker, in milliseconds.
    SlowBackend "applies long entries slowly"
    /// `amount` is the mean length of the node's pauses in milliseconds. The node runs for 100 ms
    /// after each pause.
    Starved "is starved of CPU time"
    /// For `LosesLarge` and `LosesLargeInbound`, `amount` is the size in bytes of the largest
    /// message that is delivered.
    LosesLarge "has links that lose large messages"
    LosesLargeInbound "receives no large messages"
}

impl FaultKind {
    /// The fault kinds that any random plan may contain. Later planning stages add the remaining
    /// kinds.
    pub fn base_kinds() -> impl Iterator<Item = FaultKind> {
        FaultKind::ALL.iter().copied().filter(|kind| *kind < FaultKind::HalfIsolate)
    }

    /// Whether the fault can destroy data that the member had acknowledged. Such a fault is only
    /// safe if the other members have all entries.
    pub fn destroys_data(self) -> bool {
        matches!(self, FaultKind::LoseDisk | FaultKind::Damage | FaultKind::DamageLog)
            || self.loses_data_silently()
    }

    /// Whether the member may keep voting although it has lost data that it had acknowledged. No
    /// other fault may overlap it, since Raft does not tolerate such a loss.
    pub fn loses_data_silently(self) -> bool {
        matches!(self, FaultKind::PutBack | FaultKind::FlipBit | FaultKind::TearLog)
    }

    /// Whether the fault is one of those in `cluster/losses.rs`, which may overlap any other.
    pub fn is_data_loss(self) -> bool {
        use FaultKind::*;
        matches!(self, CopyDisks | RollBack | Wipe | AlterValue | LateDamage)
    }

    /// Whether the fault may change the number of members.
    pub fn changes_members(self) -> bool {
        use FaultKind::*;
        matches!(self, AddNode | AddVoter | RemoveNode | FailedChange | CancelledChange)
    }

    /// Whether the fault affects links, and not the member itself.
    pub fn affects_links(self) -> bool {
        use FaultKind::*;
        matches!(self, Isolate | Partition | Mute | Deaf | NotDialled | NotDialling)
            || matches!(self, HalfIsolate | Split | ClosedLink | ClosedLinks)
            || matches!(self, SlowLink | SlowLinks | NarrowLinks | LossyNetwork | Reordering)
            || matches!(self, LosesLarge | LosesLargeInbound)
    }

    /// Whether the fault is a condition that can persist, rather than a one-time event.
    pub fn can_persist(self) -> bool {
        use FaultKind::*;
        let is_request =
            matches!(self, Elect | Transfer | AddNode | AddVoter | RemoveNode | CancelledChange);
        !is_request && self != Reconnect && !self.destroys_data() && !self.is_data_loss()
    }

    /// Draws a random amount for a fault of this kind.
    pub fn draw_amount(self, random: &mut SplitMix64) -> u32 {
        match self {
            FaultKind::PowerLoss | FaultKind::DiskError => log_uniform(random, 1, 200) as u32 - 1,
            FaultKind::NarrowLinks => log_uniform(random, 10_000, 1_000_000) as u32,
            FaultKind::SlowDisk | FaultKind::SlowLink | FaultKind::SlowLinks => {
                log_uniform(random, 5, 2_000) as u32
            }
            FaultKind::OtherTimeout => 800 + random.next_below(800) as u32,
            FaultKind::LossyNetwork => 10 + random.next_below(300) as u32,
            FaultKind::Reordering => log_uniform(random, 5, 1_000) as u32,
            FaultKind::WrongClock => match random.chance(50) {
                true => 1_000 + random.next_below(1_000) as u32,
                false => 500 + random.next_below(500) as u32,
            },
            _ => random.next_u64() as u32,
        }
    }
}

/// A log-uniform random number from `min` to `max`: all orders of magnitude are equally likely.
pub fn log_uniform(random: &mut SplitMix64, min: u64, max: u64) -> u64 {
    let share = random.next_below(1 << 32) as f64 / (1u64 << 32) as f64;
    let drawn = (min as f64) * (max as f64 / min as f64).powf(share);
    (drawn.round() as u64).clamp(min, max)
}

/// Like [`log_uniform`], but returns the larger of two samples. Used for intervals whose smallest
/// values would make a run very slow.
pub fn log_uniform_skewed(random: &mut SplitMix64, min: u64, max: u64) -> u64 {
    log_uniform(random, min, max).max(log_uniform(random, min, max))
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |millis: u64| millis as f64 / 1000.0;
        match self.end {
            UNTIL_HEALED => write!(f, "from {:.3} s on: ", seconds(self.begin))?,
            end => write!(f, "{:.3} s to {:.3} s: ", seconds(self.begin), seconds(end))?,
        }
        match self.victim {
            Victim::Leader => write!(f, "the leader")?,
            Victim::RevokingLeader => write!(f, "the next leader that revokes a lease")?,
            Victim::ChangingLeader => write!(f, "the next leader that changes the membership")?,
            Victim::Node(index) => write!(f, "existing node {}", index + 1)?,
            Victim::Follower(index) => write!(f, "follower {}", index + 1)?,
        }
        write!(f, " {} ({})", self.kind.description(), self.amount)
    }
}
