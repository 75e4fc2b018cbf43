//! What a seed determines before a run starts: the settings, the faults and the load.

pub(crate) mod backlog;
mod bootstrap;
mod connections;
mod degraded;
mod directed;
mod features;
mod healing;
mod leaders;
mod losses;
mod narrow;
mod scenario;

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{Network, NodeNumber, Settings, StorageKind, Tuning};

pub use self::backlog::Backlog;
use self::directed::Directed;
pub use self::features::Selection;
use crate::fault::{Fault, Kind, LASTING, Victim, logarithmic, mostly_large};

/// There are no faults before this time (virtual milliseconds), so that a first leader is elected.
const CALM_START: u64 = 2_000;
/// The time in which a member must detect that its disk was changed, and be replaced.
const RECOGNITION: u64 = 12_000;

/// The input of a run. The same plan always gives the same run.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    pub seed: u64,
    pub settings: Settings,
    /// Virtual milliseconds with faults and load. After them no fault begins.
    pub millis: u64,
    /// Whether only a majority is healed at first, which must serve while the other faults last.
    pub checks_liveness: bool,
    pub faults: Vec<Fault>,
    pub clients: u32,
    /// The mean pause of a client between two commands, in milliseconds.
    pub pause: u64,
    /// Whether authentication is enabled, with a user whose permissions change.
    pub has_users: bool,
    /// What must be true at the end of each fault.
    pub expects: Option<Expected>,
    /// Whether members must repair their files without the operator.
    pub self_healing: bool,
    /// Whether clients mostly delete and compact, and watchers often begin at a compacted revision.
    pub compacts_deletions: bool,
    /// What the members fall behind with, in a run that is directed at that.
    pub backlog: Option<Backlog>,
    /// The name of the situation at which the run is directed, such as `torn-logs`.
    pub situation: Option<String>,
}

/// Which member must lead, compared with the beginning of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// The same one, in the same term.
    SameLeader,
    OtherLeader,
    /// With the next three, entries must also be committed shortly before the fault ends.
    SameLeaderCommits,
    OtherLeaderCommits,
    AnyLeaderCommits,
}

impl Plan {
    /// The plan for `seed`. If `nodes` is `None`, the seed also determines the number of nodes.
    pub fn draw(seed: u64, minutes: f64, nodes: Option<NodeNumber>) -> Plan {
        let mut random = SplitMix64(seed ^ 0x5eed);
        let millis = (minutes * 60_000.0) as u64;
        let mut directed = Directed::draw(seed);
        let narrow = narrow::Situation::of(seed).filter(|_| nodes.is_none());
        let backlog = Backlog::of(seed).filter(|_| nodes.is_none());
        let nodes_are_free = nodes.is_none();
        let nodes = nodes.or(directed.as_mut().map(Directed::nodes));
        let checks_liveness = random.chance(50) || directed.is_some();
        // The check takes about the last quarter of the time.
        let millis = if checks_liveness { millis - millis / 4 } else { millis };
        let mut settings = draw_settings(seed, nodes, &mut random);
        let mut faults = draw_faults(&settings, millis, &mut random);
        if checks_liveness {
            add_lasting_faults(&mut faults, &settings, millis, &mut random);
        }
        // Reads with the leader's lease require correct clocks.
        let is_wrong = |fault: &Fault| matches!(fault.kind, Kind::WrongClock | Kind::JumpingClock);
        settings.tuning.lease_reads = random.chance(20) && !faults.iter().any(is_wrong);
        settings.tuning.batch_interval_ms = mostly_large(&mut random, 10, 5_000) as u32;
        settings.tuning.low_limits = random.chance(50);
        // The alarm of one member stops the writes of all, so it cannot be a lasting fault.
        if !checks_liveness && random.chance(30) {
            settings.tuning.quota_bytes = logarithmic(&mut random, 300_000, 1_000_000) as i64;
        }
        let clients = 2 + random.below(5) as u32;
        let pause = mostly_large(&mut random, 30, 600);
        let has_users = random.chance(15);
        let mut plan = Plan {
            seed,
            settings,
            millis,
            checks_liveness,
            faults,
            clients,
            pause,
            has_users,
            expects: None,
            self_healing: false,
            compacts_deletions: false,
            backlog: None,
            situation: None,
        };
        scenario::add(&mut plan, &mut random);
        if let Some(situation) = narrow {
            situation.apply(&mut plan);
        } else if let Some(backlog) = backlog {
            backlog.apply(&mut plan, minutes);
        } else if bootstrap::is_disturbed(seed) {
            bootstrap::disturb(&mut plan);
        } else if nodes_are_free && degraded::is_selected(&plan) {
            degraded::apply(&mut plan);
        } else if let Some(directed) = directed {
            directed.apply(&mut plan);
        } else {
            connections::add(&mut plan);
            if !leaders::direct(&mut plan, nodes.is_none()) {
                healing::add(&mut plan);
                losses::add(&mut plan, nodes);
                backlog::add_slow_backends(&mut plan);
            }
        }
        plan
    }

    /// Whether members are wiped or rolled back beside other faults.
    pub fn has_losses(&self) -> bool {
        self.faults.iter().any(|fault| fault.kind.is_loss())
    }

    /// The longest time that a cluster of healthy members may take to recover, in milliseconds:
    /// some elections, and a transfer of the whole state to members that were replaced.
    pub fn patience(&self, entries: u64) -> u64 {
        30_000 + 20 * u64::from(self.settings.election_ms) + self.catch_up_time(entries)
    }

    /// The time after which a healed majority must serve, in milliseconds. Its members may wait ten
    /// election timeouts for a faulty one before their elections begin.
    pub fn liveness_limit(&self, entries: u64) -> u64 {
        10_000 + 30 * u64::from(self.settings.election_ms) + self.catch_up_time(entries)
    }

    /// How many milliseconds a member may need to catch up. With low limits, a message contains at
    /// most three of the log's `entries`.
    fn catch_up_time(&self, entries: u64) -> u64 {
        let round_trips =
            if self.settings.tuning.low_limits { (entries / 2).max(200) } else { 200 };
        round_trips * self.round_trip_us() / 1_000
    }

    /// The longest duration of a message, a sync and the answer without faults.
    pub fn round_trip_us(&self) -> u64 {
        round_trip_us(&self.settings)
    }

    /// The most memory that all nodes, their disks and the recorded history may use together, in
    /// bytes: about ten times what most runs use.
    pub fn most_memory(&self) -> isize {
        const A_NODE: u64 = 64 << 20;
        const A_MINUTE_OF_HISTORY: u64 = 256 << 20;
        let nodes = u64::from(self.settings.nodes) + 2;
        (nodes * A_NODE + self.millis.div_ceil(60_000) * A_MINUTE_OF_HISTORY) as isize
    }
}

/// See [`Plan::round_trip_us`].
pub(crate) fn round_trip_us(settings: &Settings) -> u64 {
    let Network { delay_us, jitter_us, .. } = settings.network;
    2 * u64::from(delay_us + jitter_us) + u64::from(settings.disk_latency_us)
}

fn draw_settings(seed: u64, nodes: Option<NodeNumber>, random: &mut SplitMix64) -> Settings {
    const MOSTLY: [NodeNumber; 10] = [3, 3, 3, 3, 3, 3, 5, 5, 4, 1];
    let drawn = MOSTLY[random.below(MOSTLY.len() as u64) as usize];
    let heartbeat_ms = mostly_large(random, 10, 500) as u32;
    let election_ms = (heartbeat_ms * (5 + random.below(15) as u32)).clamp(50, 5_000);
    // A healthy cluster must be able to elect a leader: an election timeout is at least as long as
    // a round trip with a sync, and usually several times as long.
    let slowest = u64::from(election_ms) * 1_000 / if random.chance(25) { 6 } else { 20 };
    let delay_us = logarithmic(random, 100, slowest) as u32;
    let disk_latency_us = logarithmic(random, 50, slowest) as u32;
    let snapshot_count = logarithmic(random, 1, 5_000) as u32 - 1;
    let tuning = Tuning {
        catchup_entries: Some(random.below(u64::from(snapshot_count) + 1) as u32),
        segment_bytes: logarithmic(random, 4 * 1024, 1024 * 1024) as u32,
        pre_vote: random.chance(85),
        lease_reads: false,
        loses_unsynced: true,
        compare_seconds: Some(7),
        // The laboratory and the edge use the other timing.
        server_timing: SplitMix64(seed ^ 0x71de).chance(50),
        tolerates_slowness: SplitMix64(seed ^ 0x5104).chance(80),
        keeps_log_for_lagging: SplitMix64(seed ^ 0x10c5).chance(30),
        streams_catch_up: SplitMix64(seed ^ 0x57e4).chance(70),
        ..Tuning::default()
    };
    Settings {
        seed,
        nodes: nodes.unwrap_or(drawn),
        heartbeat_ms,
        election_ms,
        snapshot_count,
        network: Network {
            delay_us,
            jitter_us: random.below(u64::from(delay_us)) as u32,
            ..Network::default()
        },
        disk_latency_us,
        storage: StorageKind::Memory,
        tuning,
    }
}

/// Draws the faults. Each run has only some of the kinds, so that it has more faults of each.
fn draw_faults(settings: &Settings, millis: u64, random: &mut SplitMix64) -> Vec<Fault> {
    let mut kinds: Vec<Kind> = Kind::independent().collect();
    kinds.retain(|_| random.chance(40));
    let unrest = if random.chance(30) { draw_unrest(settings, millis, random) } else { Vec::new() };
    if !unrest.is_empty() {
        kinds.retain(|kind| !kind.deceives());
    }
    let rate = logarithmic(random, 500, 10_000);
    let longest = logarithmic(random, 300, 15_000);
    let mut faults = Vec::new();
    let mut at = CALM_START;
    // A fault for which `deceives` holds starts only after all earlier ones have ended, and the
    // next fault starts only after it.
    let mut latest_end = 0;
    while !kinds.is_empty() {
        at += logarithmic(random, rate / 10, rate * 3);
        let kind = kinds[random.below(kinds.len() as u64) as usize];
        let mut end = at + logarithmic(random, 20, longest);
        if kind == Kind::FailedChange {
            end += change_time(settings);
        }
        if kind.deceives() {
            at = at.max(latest_end + 2 * u64::from(settings.election_ms) + 1_000);
            end = at + RECOGNITION + 10 * u64::from(settings.election_ms);
        }
        if end >= millis {
            break;
        }
        let victim = draw_victim(40, random);
        faults.push(Fault { kind, begin: at, end, victim, amount: kind.draw_amount(random) });
        latest_end = latest_end.max(end);
        if kind.deceives() {
            at = end;
        }
    }
    faults.extend(unrest);
    faults.sort_by_key(|fault| fault.begin);
    faults
}

/// Draws the leader with a probability of `percent`, and otherwise any node.
fn draw_victim(percent: u64, random: &mut SplitMix64) -> Victim {
    match random.chance(percent) {
        true => Victim::Leader,
        false => Victim::Node(random.below(9) as u8),
    }
}

/// The milliseconds in which most changes of the membership end.
fn change_time(settings: &Settings) -> u64 {
    1_000 + 4 * u64::from(settings.election_ms)
}

/// Adds up to three faults that begin shortly before `millis` and do not end.
fn add_lasting_faults(
    faults: &mut Vec<Fault>,
    settings: &Settings,
    millis: u64,
    random: &mut SplitMix64,
) {
    let kinds: Vec<Kind> = Kind::independent().filter(|kind| kind.can_last()).collect();
    let deceiving = faults.iter().filter(|fault| fault.kind.deceives());
    let earliest = deceiving.map(|fault| fault.end).max().unwrap_or(CALM_START);
    for number in 0..=random.below(3) {
        let (kind, lead) = match number == 0 && random.chance(30) {
            true => (Kind::FailedChange, change_time(settings)),
            false => {
                let kind = kinds[random.below(kinds.len() as u64) as usize];
                (kind, logarithmic(random, 20, change_time(settings)))
            }
        };
        let begin = millis.saturating_sub(lead).max(earliest);
        let victim = draw_victim(70, random);
        faults.push(Fault { kind, begin, end: LASTING, victim, amount: kind.draw_amount(random) });
    }
    faults.sort_by_key(|fault| fault.begin);
}

/// Faults that hit several leaders soon after their election. Members then have entries of several
/// terms that no majority has.
fn draw_unrest(settings: &Settings, millis: u64, random: &mut SplitMix64) -> Vec<Fault> {
    const KINDS: [Kind; 6] =
        [Kind::Crash, Kind::PowerLoss, Kind::Pause, Kind::Isolate, Kind::Mute, Kind::Deaf];
    let election = u64::from(settings.election_ms);
    let mut at = CALM_START + random.below(millis);
    let mut faults = Vec::new();
    for _ in 0..5 + random.below(25) {
        at += logarithmic(random, election / 5, election * 4);
        let end = at + logarithmic(random, election / 2, election * 8);
        if end >= millis {
            break;
        }
        let kind = KINDS[random.below(KINDS.len() as u64) as usize];
        let amount = match kind {
            // While the new leader writes its first entries.
            Kind::PowerLoss => random.below(8) as u32,
            _ => kind.draw_amount(random),
        };
        faults.push(Fault { kind, begin: at, end, victim: Victim::Leader, amount });
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_has_one_plan_without_other_faults_beside_a_deceived_member() {
        for seed in 0..300 {
            let plan = Plan::draw(seed, 1.0, None);
            assert_eq!(plan, Plan::draw(seed, 1.0, None));
            // In this situation the member can ask the leader, so it knows what it lacks.
            let can_know = narrow::Situation::of(seed) == Some(narrow::Situation::OlderCopyVotes);
            let is_open = |fault: &&Fault| fault.kind.deceives() && !can_know;
            for deceived in plan.faults.iter().filter(is_open) {
                let overlaps = |other: &&Fault| {
                    *other != deceived && other.begin < deceived.end && deceived.begin < other.end
                };
                assert_eq!(plan.faults.iter().find(overlaps), None, "seed {seed}: {deceived}");
            }
        }
    }
}
