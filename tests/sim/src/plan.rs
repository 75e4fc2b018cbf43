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
mod races;
mod scenario;

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{Network, NodeNumber, Settings, StorageKind, Tuning};

pub use self::backlog::Backlog;
use self::directed::DirectedRun;
pub use self::features::Selection;
pub(crate) use self::features::kebab_case;
use crate::fault::{Fault, FaultKind, UNTIL_HEALED, Victim, log_uniform, log_uniform_skewed};

/// There are no faults before this time (virtual milliseconds), so that a first leader is elected.
const WARM_UP_MS: u64 = 2_000;
/// The milliseconds that a member gets to detect that its disk was tampered with, and to be
/// replaced.
const DETECTION_WINDOW_MS: u64 = 12_000;

/// The input of a run. The same plan always gives the same run.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    pub seed: u64,
    pub settings: Settings,
    /// How long the faults and the load run, in virtual milliseconds. No fault begins later.
    pub duration_ms: u64,
    /// Whether the run checks liveness: at first only a majority is healed, and it must serve
    /// requests while the other faults persist.
    pub checks_liveness: bool,
    pub faults: Vec<Fault>,
    pub clients: u32,
    /// A client's mean think time between two commands.
    pub think_time_ms: u64,
    /// Whether authentication is enabled, with a user whose permissions change.
    pub has_users: bool,
    /// What must be true of the leader at the end of each fault.
    pub expected_leader: Option<ExpectedLeader>,
    /// Whether members must repair their files without the operator.
    pub self_healing: bool,
    /// Whether clients mostly delete and compact, and watchers often begin at a compacted revision.
    pub compacts_deletions: bool,
    /// The kind of backlog, if this is a directed run in which members or watchers fall behind.
    pub backlog: Option<Backlog>,
    /// The name of the scenario that a directed (scripted) run sets up, such as `torn-logs`.
    pub situation: Option<String>,
}

/// Which member must lead when a fault ends, relative to the leader when it began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedLeader {
    /// The same member is still the leader, in the same term.
    SameLeader,
    OtherLeader,
    /// The three `*Commits` variants also require that entries are committed shortly before the
    /// fault ends.
    SameLeaderCommits,
    OtherLeaderCommits,
    AnyLeaderCommits,
}

impl Plan {
    /// The plan for `seed`. If `nodes` is `None`, the seed also determines the number of nodes.
    pub fn draw(seed: u64, minutes: f64, nodes: Option<NodeNumber>) -> Plan {
        let mut random = SplitMix64(seed ^ 0x5eed);
        let duration_ms = (minutes * 60_000.0) as u64;
        let mut directed = DirectedRun::draw(seed);
        let races = races::Situation::from_seed(seed).filter(|_| nodes.is_none());
        let backlog = Backlog::from_seed(seed).filter(|_| nodes.is_none());
        let may_resize = nodes.is_none();
        let nodes = nodes.or(directed.as_mut().map(DirectedRun::node_count));
        let checks_liveness = random.chance(50) || directed.is_some();
        // The liveness check takes about the last quarter of the time.
        let duration_ms = if checks_liveness { duration_ms - duration_ms / 4 } else { duration_ms };
        let mut settings = draw_settings(seed, nodes, &mut random);
        let mut faults = draw_faults(&settings, duration_ms, &mut random);
        if checks_liveness {
            add_lasting_faults(&mut faults, &settings, duration_ms, &mut random);
        }
        // Lease-based reads require correct clocks.
        let is_clock_fault =
            |fault: &Fault| matches!(fault.kind, FaultKind::WrongClock | FaultKind::JumpingClock);
        settings.tuning.lease_reads = random.chance(20) && !faults.iter().any(is_clock_fault);
        settings.tuning.batch_interval_ms = log_uniform_skewed(&mut random, 10, 5_000) as u32;
        settings.tuning.low_limits = random.chance(50);
        // One member's NOSPACE alarm blocks writes on all members, so a quota cannot be combined
        // with the liveness check.
        if !checks_liveness && random.chance(30) {
            settings.tuning.quota_bytes = log_uniform(&mut random, 300_000, 1_000_000) as i64;
        }
        let clients = 2 + random.next_below(5) as u32;
        let think_time_ms = log_uniform_skewed(&mut random, 30, 600);
        let has_users = random.chance(15);
        let mut plan = Plan {
            seed,
            settings,
            duration_ms,
            checks_liveness,
            faults,
            clients,
            think_time_ms,
            has_users,
            expected_leader: None,
            self_healing: false,
            compacts_deletions: false,
            backlog: None,
            situation: None,
        };
        scenario::add_scenario(&mut plan, &mut random);
        if let Some(situation) = races {
            situation.apply(&mut plan);
        } else if let Some(backlog) = backlog {
            backlog.apply(&mut plan, minutes);
        } else if bootstrap::is_selected(seed) {
            bootstrap::apply(&mut plan);
        } else if may_resize && degraded::is_selected(&plan) {
            degraded::apply(&mut plan);
        } else if let Some(directed) = directed {
            directed.apply(&mut plan);
        } else {
            connections::add_faults(&mut plan);
            if !leaders::try_apply(&mut plan, nodes.is_none()) {
                healing::add_faults(&mut plan);
                losses::add_faults(&mut plan, nodes);
                backlog::add_slow_backends(&mut plan);
            }
        }
        plan
    }

    /// Whether members are wiped or rolled back alongside other faults.
    pub fn has_data_loss_faults(&self) -> bool {
        self.faults.iter().any(|fault| fault.kind.is_data_loss())
    }

    /// The longest time that a cluster of healthy members may take to recover, in milliseconds:
    /// some elections, and a transfer of the whole state to members that were replaced.
    pub fn recovery_timeout(&self, entries: u64) -> u64 {
        30_000 + 20 * u64::from(self.settings.election_ms) + self.catch_up_time(entries)
    }

    /// The time after which a healed majority must serve, in milliseconds. Its members may wait ten
    /// election timeouts for a faulty one before their elections begin.
    pub fn liveness_timeout(&self, entries: u64) -> u64 {
        10_000 + 30 * u64::from(self.settings.election_ms) + self.catch_up_time(entries)
    }

    /// How many milliseconds a member may need to catch up. With low limits, a message contains at
    /// most three of the log's `entries`.
    fn catch_up_time(&self, entries: u64) -> u64 {
        let round_trips =
            if self.settings.tuning.low_limits { (entries / 2).max(200) } else { 200 };
        round_trips * self.round_trip_us() / 1_000
    }

    /// The maximum duration of a request, a sync and the response, without faults.
    pub fn round_trip_us(&self) -> u64 {
        round_trip_us(&self.settings)
    }

    /// The most memory that all nodes, their disks and the recorded history may use together, in
    /// bytes: about ten times what most runs use.
    pub fn memory_limit(&self) -> isize {
        const BYTES_PER_NODE: u64 = 64 << 20;
        const HISTORY_BYTES_PER_MINUTE: u64 = 256 << 20;
        let nodes = u64::from(self.settings.nodes) + 2;
        (nodes * BYTES_PER_NODE + self.duration_ms.div_ceil(60_000) * HISTORY_BYTES_PER_MINUTE)
            as isize
    }
}

/// See [`Plan::round_trip_us`].
pub(crate) fn round_trip_us(settings: &Settings) -> u64 {
    let Network { delay_us, jitter_us, .. } = settings.network;
    2 * u64::from(delay_us + jitter_us) + u64::from(settings.disk_latency_us)
}

fn draw_settings(seed: u64, nodes: Option<NodeNumber>, random: &mut SplitMix64) -> Settings {
    const CLUSTER_SIZES: [NodeNumber; 10] = [3, 3, 3, 3, 3, 3, 5, 5, 4, 1];
    let drawn = CLUSTER_SIZES[random.next_below(CLUSTER_SIZES.len() as u64) as usize];
    let heartbeat_ms = log_uniform_skewed(random, 10, 500) as u32;
    let election_ms = (heartbeat_ms * (5 + random.next_below(15) as u32)).clamp(50, 5_000);
    // A healthy cluster must be able to elect a leader: an election timeout is at least as long as
    // a round trip with a sync, and usually several times as long.
    let slowest = u64::from(election_ms) * 1_000 / if random.chance(25) { 6 } else { 20 };
    let delay_us = log_uniform(random, 100, slowest) as u32;
    let disk_latency_us = log_uniform(random, 50, slowest) as u32;
    let snapshot_count = log_uniform(random, 1, 5_000) as u32 - 1;
    let tuning = Tuning {
        catchup_entries: Some(random.next_below(u64::from(snapshot_count) + 1) as u32),
        segment_bytes: log_uniform(random, 4 * 1024, 1024 * 1024) as u32,
        pre_vote: random.chance(85),
        lease_reads: false,
        loses_unsynced: true,
        compare_seconds: Some(7),
        bootstraps: true,
        keeps_log_for_lagging: SplitMix64(seed ^ 0x10c5).chance(30),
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
            jitter_us: random.next_below(u64::from(delay_us)) as u32,
            ..Network::default()
        },
        disk_latency_us,
        storage: StorageKind::Memory,
        tuning,
        ..Settings::default()
    }
}

/// Generates random faults. Each run uses only a subset of the fault kinds, so that each of them
/// occurs more often.
fn draw_faults(settings: &Settings, duration_ms: u64, random: &mut SplitMix64) -> Vec<Fault> {
    let mut kinds: Vec<FaultKind> = FaultKind::base_kinds().collect();
    kinds.retain(|_| random.chance(40));
    let leader_churn = if random.chance(30) {
        draw_leader_churn(settings, duration_ms, random)
    } else {
        Vec::new()
    };
    if !leader_churn.is_empty() {
        kinds.retain(|kind| !kind.loses_data_silently());
    }
    let rate = log_uniform(random, 500, 10_000);
    let longest = log_uniform(random, 300, 15_000);
    let mut faults = Vec::new();
    let mut at = WARM_UP_MS;
    // A fault that loses data silently must not overlap any other: it starts after all earlier
    // faults have ended, and the next one starts after it ends.
    let mut latest_end = 0;
    while !kinds.is_empty() {
        at += log_uniform(random, rate / 10, rate * 3);
        let kind = kinds[random.next_below(kinds.len() as u64) as usize];
        let mut end = at + log_uniform(random, 20, longest);
        if kind == FaultKind::FailedChange {
            end += membership_change_ms(settings);
        }
        if kind.loses_data_silently() {
            at = at.max(latest_end + 2 * u64::from(settings.election_ms) + 1_000);
            end = at + DETECTION_WINDOW_MS + 10 * u64::from(settings.election_ms);
        }
        if end >= duration_ms {
            break;
        }
        let victim = draw_victim(40, random);
        faults.push(Fault { kind, begin: at, end, victim, amount: kind.draw_amount(random) });
        latest_end = latest_end.max(end);
        if kind.loses_data_silently() {
            at = end;
        }
    }
    faults.extend(leader_churn);
    faults.sort_by_key(|fault| fault.begin);
    faults
}

/// Draws the leader with a probability of `percent`, and otherwise any node.
fn draw_victim(percent: u64, random: &mut SplitMix64) -> Victim {
    match random.chance(percent) {
        true => Victim::Leader,
        false => Victim::Node(random.next_below(9) as u8),
    }
}

/// The milliseconds within which most membership changes complete.
fn membership_change_ms(settings: &Settings) -> u64 {
    1_000 + 4 * u64::from(settings.election_ms)
}

/// Adds up to three faults that begin shortly before `duration_ms` and do not end.
fn add_lasting_faults(
    faults: &mut Vec<Fault>,
    settings: &Settings,
    duration_ms: u64,
    random: &mut SplitMix64,
) {
    let kinds: Vec<FaultKind> = FaultKind::base_kinds().filter(|kind| kind.can_persist()).collect();
    let silent_losses = faults.iter().filter(|fault| fault.kind.loses_data_silently());
    let earliest = silent_losses.map(|fault| fault.end).max().unwrap_or(WARM_UP_MS);
    for number in 0..=random.next_below(3) {
        let (kind, lead_time) = match number == 0 && random.chance(30) {
            true => (FaultKind::FailedChange, membership_change_ms(settings)),
            false => {
                let kind = kinds[random.next_below(kinds.len() as u64) as usize];
                (kind, log_uniform(random, 20, membership_change_ms(settings)))
            }
        };
        let begin = duration_ms.saturating_sub(lead_time).max(earliest);
        let victim = draw_victim(70, random);
        faults.push(Fault {
            kind,
            begin,
            end: UNTIL_HEALED,
            victim,
            amount: kind.draw_amount(random),
        });
    }
    faults.sort_by_key(|fault| fault.begin);
}

/// Draws faults that hit successive leaders soon after their election. This leaves members with
/// uncommitted entries from several terms.
fn draw_leader_churn(settings: &Settings, duration_ms: u64, random: &mut SplitMix64) -> Vec<Fault> {
    const KINDS: [FaultKind; 6] = [
        FaultKind::Crash,
        FaultKind::PowerLoss,
        FaultKind::Pause,
        FaultKind::Isolate,
        FaultKind::Mute,
        FaultKind::Deaf,
    ];
    let election = u64::from(settings.election_ms);
    let mut at = WARM_UP_MS + random.next_below(duration_ms);
    let mut faults = Vec::new();
    for _ in 0..5 + random.next_below(25) {
        at += log_uniform(random, election / 5, election * 4);
        let end = at + log_uniform(random, election / 2, election * 8);
        if end >= duration_ms {
            break;
        }
        let kind = KINDS[random.next_below(KINDS.len() as u64) as usize];
        let amount = match kind {
            // Fail within the first few disk operations, while the new leader writes its first
            // entries.
            FaultKind::PowerLoss => random.next_below(8) as u32,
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
    fn plans_are_deterministic_and_isolate_silent_data_loss() {
        for seed in 0..300 {
            let plan = Plan::draw(seed, 1.0, None);
            assert_eq!(plan, Plan::draw(seed, 1.0, None));
            // In this situation the member can query the leader, so it detects its data loss.
            let is_detectable =
                races::Situation::from_seed(seed) == Some(races::Situation::OlderCopyVotes);
            let is_silent = |fault: &&Fault| fault.kind.loses_data_silently() && !is_detectable;
            for silent_loss in plan.faults.iter().filter(is_silent) {
                let overlaps = |other: &&Fault| {
                    *other != silent_loss
                        && other.begin < silent_loss.end
                        && silent_loss.begin < other.end
                };
                assert_eq!(plan.faults.iter().find(overlaps), None, "seed {seed}: {silent_loss}");
            }
        }
    }
}
