//! Every revision that a primary has written, with which each state of each member is compared.
//!
//! The *main* history is that of the primary which the standby follows, and a promotion passes it
//! to the other site. A replaced primary, and a former one after a failover, write other histories,
//! which no standby may show.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use coracle_api::standby::{Promotion, StandbyRole};
use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::api::mvccpb::event::EventType;
use coracle_core::api::mvccpb::{Event, KeyValue};
use coracle_core::node::Node;

use super::{Address, BySite, Site};
use crate::violation::{Property, Violation};

/// How many of a member's new revisions have their events compared, after it has made a jump.
const COMPARED_REVISIONS: i64 = 16;

#[derive(Default)]
pub(super) struct Revision {
    /// The events, with their previous values. A raised revision has none.
    pub events: Vec<Event>,
    /// All keys after the events.
    pub kvs: Vec<KeyValue>,
}

pub(super) type History = BTreeMap<i64, Rc<Revision>>;

/// A promotion, whose consequences for the clients have not been drawn yet.
pub(super) struct Takeover {
    pub from: Site,
    pub promotion: Promotion,
    /// The main history before the promotion.
    pub former: History,
}

pub(super) struct Ledger {
    histories: Vec<History>,
    main: usize,
    /// The history to which each site may add revisions.
    writes: BySite<Option<usize>>,
    /// The fences of the promotions so far.
    promotions: BTreeSet<u64>,
    /// The revision that the last promotion took over.
    pub promoted_at: i64,
    pub takeover: Option<Takeover>,
    /// The highest revision of any member since the site's disks were last replaced.
    pub highest: BySite<i64>,
    /// Whether a member has been in the role `Switching` since this was reset.
    pub has_seen_switching: bool,
}

pub(super) fn all_keys() -> RangeRequest {
    RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() }
}

pub(super) fn last_revision(history: &History) -> i64 {
    history.last_key_value().map_or(0, |(revision, _)| *revision)
}

impl Ledger {
    pub(super) fn new() -> Ledger {
        Ledger {
            histories: vec![History::from([(1, Rc::default())])],
            main: 0,
            writes: BySite([Some(0), None]),
            promotions: BTreeSet::new(),
            promoted_at: 1,
            takeover: None,
            highest: BySite([1, 1]),
            has_seen_switching: false,
        }
    }

    pub(super) fn main(&self) -> &History {
        &self.histories[self.main]
    }

    /// The site that writes the main history; `None` after it was replaced.
    pub(super) fn primary(&self) -> Option<Site> {
        Site::ALL.into_iter().find(|site| self.writes[*site] == Some(self.main))
    }

    /// The last revision that `site` has written, unless it has passed its history on.
    pub(super) fn last_written(&self, site: Site) -> Option<i64> {
        self.writes[site].map(|history| last_revision(&self.histories[history]))
    }

    /// Records that `site` has only the main history up to `revision`, and starts its own there.
    pub(super) fn branch(&mut self, site: Site, revision: i64) {
        let kept = self.main().range(..=revision).map(|(number, it)| (*number, it.clone()));
        self.histories.push(kept.collect());
        (self.writes[site], self.highest[site]) = (Some(self.histories.len() - 1), revision);
    }

    /// Records that `site` is a standby now, and writes no history of its own.
    pub(super) fn demote(&mut self, site: Site) {
        self.writes[site] = None;
    }

    /// Checks the visible state of a member, whose process had `former_revision` before.
    pub(super) fn observe(
        &mut self,
        at: Address,
        node: &Node,
        former_revision: i64,
    ) -> Result<(), Violation> {
        let fail = |property, text| Err(Violation::new(property, format!("{at} {text}")));
        // A read fails only if the disk does.
        let Ok((found, compacted)) = node.inspector().peek_keys(&all_keys()) else { return Ok(()) };
        let (status, revision) = (node.standby(), found.header.unwrap_or_default().revision);
        let follows = status.role().is_standby() && status.role() != StandbyRole::Joining;
        self.has_seen_switching |= status.role() == StandbyRole::Switching;
        if let Some(promotion) = status.promotion.filter(|it| self.promotions.insert(it.fence)) {
            self.promote(at.site, promotion)?;
        }
        if revision < former_revision && !status.saved_copy.is_some_and(|it| it.has_lost_writes) {
            return fail(Property::GoodCopy, format!("went from {former_revision} to {revision}"));
        }
        self.highest[at.site] = self.highest[at.site].max(revision);
        if let Some(own) = self.writes[at.site].filter(|_| !follows) {
            extend(&mut self.histories[own], node, revision, compacted);
        }
        let allowed =
            if follows { &self.histories[self.main..=self.main] } else { &self.histories };
        let mut candidates = allowed.iter().filter(|it| it.contains_key(&revision)).peekable();
        if candidates.peek().is_none() {
            let property = if follows { Property::StandbyPrefix } else { Property::SinglePrimary };
            return fail(property, format!("has revision {revision}, which the primary lacks"));
        }
        let first = (former_revision + 1).max(compacted + 1).max(revision - COMPARED_REVISIONS);
        let matches = |history: &History| {
            history[&revision].kvs == found.kvs
                && (first..=revision).all(|number| has_events(node, number, history))
        };
        if candidates.any(matches) {
            return Ok(());
        }
        let expected = self.main().get(&revision).map(|it| &it.kvs);
        let property = if follows { Property::StandbyPrefix } else { Property::EqualStates };
        fail(property, format!("differs at revision {revision}: {:?}, not {expected:?}", found.kvs))
    }

    fn promote(&mut self, site: Site, promotion: Promotion) -> Result<(), Violation> {
        let (former, from) = (self.main().clone(), site.other());
        let (last, revision) = (last_revision(&former), promotion.revision);
        if promotion.is_failover {
            self.branch(site, revision);
            self.main = self.histories.len() - 1;
        } else if last == revision {
            (self.writes[site], self.writes[from]) = (Some(self.main), None);
        } else {
            let detail = format!("a switchover ends at {revision}, but the primary is at {last}");
            return Err(Violation::new(Property::SinglePrimary, detail));
        }
        self.promoted_at = revision;
        self.takeover = Some(Takeover { from, promotion, former });
        Ok(())
    }
}

/// Whether the events of `revision` are those in `history`, or cannot be read.
fn has_events(node: &Node, revision: i64, history: &History) -> bool {
    let expected = history.get(&revision).map_or(&[][..], |it| &it.events);
    node.inspector().peek_changes(revision).is_none_or(|events| {
        events
            .iter()
            .map(|it| (it.r#type, &it.kv))
            .eq(expected.iter().map(|it| (it.r#type, &it.kv)))
    })
}

/// Adds the revisions up to `revision` that a member of the primary is the first to have.
fn extend(history: &mut History, node: &Node, revision: i64, compacted: i64) {
    let last = last_revision(history);
    let mut kvs = history[&last].kvs.clone();
    // Clients compact only revisions that are recorded here, so this is a raise.
    if compacted > last {
        history.insert(compacted, Rc::new(Revision { events: Vec::new(), kvs: kvs.clone() }));
    }
    for number in last.max(compacted) + 1..=revision {
        let mut events = node.inspector().peek_changes(number).unwrap_or_default();
        for event in &mut events {
            let kv = event.kv.clone().unwrap_or_default();
            let index = kvs.partition_point(|it| it.key < kv.key);
            let exists = kvs.get(index).is_some_and(|it| it.key == kv.key);
            event.prev_kv = exists.then(|| kvs.remove(index));
            if event.r#type() == EventType::Put {
                kvs.insert(index, kv);
            }
        }
        history.insert(number, Rc::new(Revision { events, kvs: kvs.clone() }));
    }
}
