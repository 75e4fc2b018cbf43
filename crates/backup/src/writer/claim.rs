//! Makes this member the writer, of the cluster's history or of a new one.

use std::iter::once;
use std::sync::Arc;

use anyhow::{Result, anyhow, bail, ensure};
use coracle_core::api::coraclepb::BackupMark;

use super::place::Place;
use super::schedule::{Accord, accord, continued_encoding, layers_of};
use super::turn::Turn;
use super::{Writer, retention};
use crate::catalog::{Catalog, Ends, histories};
use crate::encoding::{Encoding, Layers};
use crate::format::{End, FORKED, History, Position};
use crate::succession::{Earlier, Relation, relate};

const OTHER_FLAGS: &str = "give all members the same --backup-encrypt-to and --backup-compress; \
                           to change them, run `coracle ctl backup end` afterwards";

const NO_KEY: &str = "--backup-encrypt-to is given but names no key, so no backup is started; set \
                      it to the output of `age-keygen -y`, or remove it for an unencrypted backup";

pub(super) struct Claimant {
    writer: Arc<Writer>,
    /// The ID of the next history that this member begins. Failed attempts use the same one.
    next_history: History,
    place: Place,
    /// The mark before the history that this member has begun.
    replaced: BackupMark,
}

impl Claimant {
    pub(super) fn new(writer: Arc<Writer>) -> Claimant {
        Claimant {
            place: Place::load(writer.folder.clone()),
            writer,
            replaced: BackupMark::default(),
            next_history: History(rand::random()),
        }
    }

    /// Whether this member has seen the files of `history`, and would notice an absent mount.
    pub(super) fn knows(&self, history: History) -> bool {
        self.place.knows(&*self.writer.destination, history)
    }

    /// Fails if the destination does not answer, or is not the one that had `history`.
    pub(super) fn look(&mut self, history: History) -> Result<()> {
        let destination = &*self.writer.destination;
        let find = || Ok(!Ends::names(destination, history)?.is_empty());
        self.place.check(destination, history, find)
    }

    /// `None` if another member was faster, or there is no leader.
    pub(super) fn claim(&mut self) -> Result<Option<Turn>> {
        let seen = self.writer.source.mark();
        let mark = seen.unwrap_or_default();
        let history = History(mark.history);
        match accord(seen, &self.writer.encoding) {
            Accord::First if seen.is_none() => {
                self.require_key(mark)?;
                self.refuse_plain_text().and_then(|()| self.begin(mark))
            }
            Accord::First => self.require_key(mark).and_then(|()| self.begin(mark)),
            Accord::Continue => self.resume(mark),
            Accord::Replace => {
                self.look(history)?;
                let turn = self.begin(mark)?;
                if turn.is_some() {
                    tracing::warn!(%history, files = %layers_of(mark),
                        "the backup is starting a new generation for its new flags; the earlier \
                         one never expires, so delete it when you no longer need it");
                }
                Ok(turn)
            }
            Accord::Refuse => Err(self.refusal(history, layers_of(mark))),
        }
    }

    pub(super) fn refusal(&self, history: History, layers: Layers) -> anyhow::Error {
        match self.writer.encoding.wanted.layers() {
            own if own == layers => {
                anyhow!("the generation {history} has different keys; {OTHER_FLAGS}")
            }
            own => anyhow!(
                "the generation {history} is {layers}, but this member's files would be {own}; \
                 {OTHER_FLAGS}"
            ),
        }
    }

    /// Notes in the first marker of `turn` how this cluster relates to the other histories.
    pub(super) fn note_earlier(&self, turn: &mut Turn) -> Result<()> {
        let others = self.others(turn.history)?;
        turn.end.earlier = self.relate(&others, self.replaced);
        // The member with the longest retention may be down.
        let former = predecessor(&others, &turn.end.earlier).and_then(|it| it.end.as_ref());
        if let Some(former) = former {
            turn.end.retention_millis = former.retention_millis;
        }
        Ok(())
    }

    /// The histories that have data, except this cluster's `own`.
    fn others(&self, own: History) -> Result<Vec<Catalog>> {
        let mut others = Catalog::every(&*self.writer.destination)?;
        others.retain(|other| other.history != own && other.has_data());
        Ok(others)
    }

    fn relate(&self, others: &[Catalog], former: BackupMark) -> Vec<Earlier> {
        let source = &self.writer.source;
        let mut end = End { position: source.position().unwrap_or_default(), ..End::default() };
        source.describe(&mut end);
        // If the log no longer tells, only a cluster that had a backup can have written a history.
        let is_foreign = |position: Position| {
            let is_purged =
                source.commands(position.index..position.index.saturating_add(1)).is_empty();
            self.writer.is_foreign(position) || (is_purged && former.sequence == 0)
        };
        relate(&end, Some(History(former.last_history())), others, is_foreign)
    }

    /// With a setting that names no key, only the successor of a plain history may begin. Templates
    /// leave variables empty on purpose, and such a cluster's backup must go on.
    fn require_key(&self, mark: BackupMark) -> Result<()> {
        if !self.writer.encoding.names_no_key {
            return Ok(());
        }
        ensure!(mark.keys == 0, NO_KEY);
        // A restored cluster has no mark, and an older release ends a history without naming it.
        if mark.last_history() == 0 {
            let others = self.others(self.next_history)?;
            let former = predecessor(&others, &self.relate(&others, mark));
            let is_plain = |it: &Catalog| it.unreadable.is_none() && !it.layers.is_encrypted;
            ensure!(former.is_some_and(is_plain), NO_KEY);
        }
        Ok(())
    }

    /// A restored cluster has no mark that would tell it of the encryption.
    fn refuse_plain_text(&self) -> Result<()> {
        let destination = &*self.writer.destination;
        if self.writer.encoding.wanted.layers().is_encrypted {
            return Ok(());
        }
        for history in histories(destination)? {
            // The folder of another cluster may belong to another user.
            let ends = Ends::read(destination, history).unwrap_or_default();
            let mut layers: Vec<Layers> =
                ends.intact.iter().map(|end| end.encoding.layers()).collect();
            if layers.is_empty() {
                let snapshots = match destination.list(&format!("{history}/snapshot")) {
                    Err(error) if is_denied(&error) => continue,
                    listed => listed?,
                };
                layers.extend(snapshots.iter().map(|(name, _)| Layers::of_name(name).1));
            }
            ensure!(
                !layers.iter().any(|layers| layers.is_encrypted),
                "{destination} has the encrypted generation {history}, but this member has no \
                 --backup-encrypt-to; add it, or permit unencrypted files with `coracle ctl backup \
                 end`"
            );
        }
        Ok(())
    }

    /// Begins a new history in place of that of the mark `former`.
    fn begin(&mut self, former: BackupMark) -> Result<Option<Turn>> {
        let writer = &*self.writer;
        let history = self.next_history;
        // Later histories inherit the retention, or ask all members for it.
        let retention_millis = (former.sequence == 0).then(|| writer.options.retention_millis());
        let end =
            End { encoding: writer.encoding.wanted.clone(), retention_millis, ..End::default() };
        let markers = Vec::from_iter((!end.encoding.is_plain()).then(|| history.to_string()));
        for name in &markers {
            // A member of 0.3.0 ignores the encoding in the mark, but stops at this marker.
            writer.destination.create(&history.to_string())?;
            writer.put(&history.end(name), &mut once(end.encode()))?;
        }
        let begun = |mark: BackupMark| BackupMark {
            sequence: mark.sequence,
            history: history.0,
            is_compressed: end.encoding.is_compressed,
            keys: end.encoding.keys_checksum(),
            ..BackupMark::default()
        };
        if !writer.propose(|mark| (mark.history == former.history).then(|| begun(mark))) {
            return Ok(None);
        }
        self.next_history = History(rand::random());
        self.replaced = former;
        Ok(Some(Turn::new(history, end, markers)))
    }

    /// The markers of `history`, which this member is to continue with `encoding`.
    pub(super) fn read_ends(&mut self, history: History, encoding: &Encoding) -> Result<Ends> {
        let (destination, mut ends) = (&*self.writer.destination, Ends::default());
        self.place.check(destination, history, || {
            ends = Ends::read(destination, history)?;
            Ok(!ends.names.is_empty())
        })?;
        if let Some(other) = ends.intact.iter().find(|end| end.encoding != *encoding) {
            bail!(self.refusal(history, other.encoding.layers()));
        }
        Ok(ends)
    }

    /// Continues the history of the mark `seen` where its files end.
    fn resume(&mut self, seen: BackupMark) -> Result<Option<Turn>> {
        let writer = self.writer.clone();
        let history = History(seen.history);
        // A proposal that seemed to have failed may have taken effect.
        if self.next_history == history {
            self.next_history = History(rand::random());
        }
        // The markers are read before the claim, so that afterwards this member has applied every
        // entry that a marker of its own cluster names.
        let encoding = continued_encoding(seen, &writer.encoding).expect("the flags accord");
        let ends = self.read_ends(history, encoding)?;
        let mut end = End { encoding: encoding.clone(), ..merge(&ends.intact) };
        // A server that listed no files for a while has them again.
        let is_back = |last: &mut Position| {
            ends.intact.iter().any(|it| {
                it.oldest_index().is_some_and(|first| first <= last.index)
                    && it.emptied_at.is_none()
            })
        };
        end.emptied_at.take_if(is_back);
        let reach = end.snapshots.first().map(|_| end.position);
        let claim = |mark: BackupMark| {
            let is_own = mark.member == writer.source.member_id() && mark.history == history.0;
            // The mark must not promise more than this destination has.
            let saved = mark.saved.map(Position::from).min(reach).map(Into::into);
            (is_own || mark == seen).then_some(BackupMark { saved, ..mark })
        };
        if !writer.propose(claim) {
            return Ok(None);
        }
        if ends.is_forked || ends.intact.iter().any(|end| writer.is_foreign(end.position)) {
            let text = "Two clusters have continued this history. Each now has a new one.\n";
            writer.put(&history.end(FORKED), &mut once(Ok(text.into())))?;
            tracing::warn!(%history,
                "a copy of this cluster has written to its backup; starting a new generation");
            let mut turn = self.begin(seen)?;
            turn.iter_mut().for_each(|turn| turn.end.forked_from = Some(history.0));
            return Ok(turn);
        }
        if reach.is_none() && seen.saved.is_some() {
            writer.state().counts.failures += 1;
            tracing::warn!(%history,
                "this member sees no files of the backup; beginning with a new snapshot");
            // With a local folder on each machine, a member may never have had the files.
            end.emptied_at = seen.saved.filter(|_| self.knows(history)).map(Position::from);
        }
        let mut turn = Turn::new(history, end, ends.names);
        // The former writer may have found that files are lost.
        turn.is_broken = reach.is_some() && seen.saved.is_none();
        Ok(Some(turn))
    }
}

/// The newest of the histories that a cluster with these `notes` continues, or was restored from.
fn predecessor<'a>(others: &'a [Catalog], notes: &[Earlier]) -> Option<&'a Catalog> {
    let is_related = |other: &&Catalog| {
        notes.iter().any(|it| it.history == other.history.0 && it.relation != Relation::Unrelated)
    };
    let progress = |other: &&Catalog| other.newest().map(|newest| (newest.revision, newest.index));
    others.iter().filter(is_related).max_by_key(progress)
}

/// The last of the sorted `markers`, with the later snapshots of the others. Those may follow a
/// gap that only their own marker knows.
pub(super) fn merge(markers: &[End]) -> End {
    assert!(markers.is_sorted_by_key(|end| end.position), "the markers must be sorted");
    let Some((last, others)) = markers.split_last() else { return End::default() };
    let mut end = last.clone();
    let first = end.snapshots.first().map_or(0, |snapshot| snapshot.position.index);
    let others = others.iter().flat_map(|other| &other.snapshots);
    end.snapshots.extend(others.filter(|snapshot| snapshot.position.index > first).cloned());
    end.snapshots.sort_by_key(|snapshot| snapshot.position);
    end.snapshots.dedup_by_key(|snapshot| snapshot.position);
    // In an idle cluster, the positions do not tell which marker is the newest.
    for other in markers.iter().filter(|other| other.position == last.position) {
        let both = end.retention_millis.zip(other.retention_millis);
        end.retention_millis = both.map(|(one, other)| retention::longest(one, other));
    }
    end
}

fn is_denied(error: &anyhow::Error) -> bool {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<std::io::Error>());
    causes.any(|cause| cause.kind() == std::io::ErrorKind::PermissionDenied)
}
