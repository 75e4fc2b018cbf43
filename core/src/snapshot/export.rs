//! Exports a consistent view of the backend as an etcd snapshot, in bounded steps.
//!
//! The view is visited twice, first to measure the file and then to write it (see
//! [`coracle_bolt::Writer`]). Memory holds about one step's bytes and one page per level of a tree,
//! whatever the size of the state. Writes continue meanwhile, because the view is pinned to one
//! commit.

use bytes::Bytes;
use coracle_bolt::{Layout, WriteError, Writer};
use prost::Message;

use super::{CONF_STATE, CONSISTENT_INDEX, REMOVED, SOURCE_CLUSTER_ID, TERM, member_key};
use crate::api::etcdserverpb::{AlarmMember, Member};
use crate::backend::{BackendView, Bucket, Contents};
use crate::checksum::Sha256;
use crate::cluster::{MemberIdentity, alarm_of_key};
use crate::error::{Fatal, hex};
use crate::mvcc::{FINISHED_COMPACTION, SCHEDULED_COMPACTION};
use crate::raft::storage::snapshot::first_term_in;
use crate::raft::storage::snapshot::view_applied;
use crate::timeline::time_records;

/// The bytes of entries to export in one step; a single entry may exceed this.
const STEP_BYTES: usize = 512 * 1024;

/// An export of an etcd snapshot that is in progress.
pub struct Export {
    view: BackendView,
    tables: Vec<ExportBucket>,
    /// The index of the current table, and the key from which to continue.
    table: usize,
    from: Bytes,
    writer: Writer,
    layout: Option<Layout>,
    hash: Sha256,
    remaining: u64,
    /// Whether the last byte was returned.
    is_complete: bool,
}

/// The result of a step of [`Export`].
pub enum ExportStep {
    /// Nothing yet: the file is being measured.
    Measuring,
    /// The next bytes of the file, and how many follow them.
    Bytes { bytes: Bytes, remaining: u64 },
    /// The SHA-256 of all bytes, which ends the export.
    Checksum(Bytes),
}

/// A bucket of the file.
struct ExportBucket {
    name: &'static str,
    content: BucketContent,
}

/// Keys and values, ordered by key.
type Entries = Vec<(Vec<u8>, Vec<u8>)>;

enum BucketContent {
    /// Entries that are copied unchanged from this backend bucket.
    Stored(Bucket),
    /// Entries converted to etcd's format. These buckets are small.
    Converted(Entries),
}

impl Export {
    /// Starts an export of `view`. Blocks briefly.
    pub fn new(view: BackendView) -> Result<Export, Fatal> {
        let tables = tables(&view)?;
        Ok(Export {
            view,
            tables,
            table: 0,
            from: Bytes::new(),
            writer: Writer::measuring(),
            layout: None,
            hash: Sha256::default(),
            remaining: 0,
            is_complete: false,
        })
    }

    /// The view that is exported.
    pub fn view(&self) -> &BackendView {
        &self.view
    }

    /// Does one bounded step of the export. Blocks while it reads that step's data.
    pub fn step(&mut self) -> Result<ExportStep, Fatal> {
        if self.is_complete {
            return Ok(ExportStep::Checksum(std::mem::take(&mut self.hash).finish().into()));
        }
        // A step also writes headers, padding, and the leaf that the last step left open.
        self.writer.reserve(self.remaining.min(STEP_BYTES as u64 * 3 / 2) as usize);
        let mut fed = 0;
        while fed < STEP_BYTES && self.table < self.tables.len() {
            fed += self.feed()?;
        }
        let ended = self.table == self.tables.len();
        if ended {
            let layout = self.writer.finish().map_err(encoding_error)?;
            if self.layout.is_none() {
                self.layout = Some(layout);
                self.writer = Writer::writing(layout);
                self.remaining = layout.bytes();
                self.table = 0;
                return Ok(ExportStep::Measuring);
            }
        }
        if self.layout.is_none() {
            return Ok(ExportStep::Measuring);
        }
        self.is_complete = ended;
        let bytes = Bytes::from(self.writer.take());
        self.hash.update(&bytes);
        self.remaining -= bytes.len() as u64;
        Ok(ExportStep::Bytes { bytes, remaining: self.remaining })
    }

    /// Passes some entries of the current table to the writer; returns their approximate size.
    fn feed(&mut self) -> Result<usize, Fatal> {
        let ExportBucket { name, content } = &self.tables[self.table];
        if self.from.is_empty() {
            self.writer.bucket(name.as_bytes()).map_err(encoding_error)?;
        }
        let mut fed = 0;
        match content {
            BucketContent::Converted(entries) => {
                for (key, value) in entries {
                    self.writer.put(key, value).map_err(encoding_error)?;
                    fed += key.len() + value.len();
                }
            }
            BucketContent::Stored(bucket) if self.layout.is_none() => {
                let page = self.view.scan_stored(*bucket, &self.from, STEP_BYTES)?;
                for (key, value) in &page {
                    self.writer.measure(key, value.length()).map_err(encoding_error)?;
                    fed += key.len() + value.length();
                }
                if let Some((last, _)) = page.last() {
                    self.from = [last, &[0][..]].concat().into();
                    return Ok(fed);
                }
            }
            BucketContent::Stored(bucket) => {
                let page = self.view.scan(*bucket, &self.from, usize::MAX, STEP_BYTES)?;
                for (key, value) in &page {
                    self.writer.put(key, value).map_err(encoding_error)?;
                    fed += key.len() + value.len();
                }
                if let Some((last, _)) = page.last() {
                    self.from = [last, &[0][..]].concat().into();
                    return Ok(fed);
                }
            }
        }
        self.table += 1;
        self.from = Bytes::new();
        Ok(fed)
    }
}

fn encoding_error(error: WriteError) -> Fatal {
    Fatal::Invariant(format!("the state does not fit into an etcd snapshot: {error}"))
}

/// The buckets of the file, ordered by name.
fn tables(view: &BackendView) -> Result<Vec<ExportBucket>, Fatal> {
    let members = members(view)?;
    let mut tables = Vec::new();
    for bucket in Bucket::ALL {
        let content = match bucket {
            Bucket::Alarm => BucketContent::Converted(alarms(view)?),
            Bucket::Members => BucketContent::Converted(sorted(members.iter().map(member_entry))),
            Bucket::MembersRemoved => BucketContent::Converted(removed(view)?),
            Bucket::Meta => BucketContent::Converted(meta(view, &members)?),
            // Left out, because a release of etcd rejects a state with a later version than its
            // own.
            Bucket::Cluster => BucketContent::Converted(Vec::new()),
            _ => BucketContent::Stored(bucket),
        };
        tables.push(ExportBucket { name: bucket.name(), content });
    }
    tables.sort_by_key(|table| table.name);
    Ok(tables)
}

fn sorted(entries: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Entries {
    let mut entries: Entries = entries.collect();
    entries.sort();
    entries
}

fn alarms(view: &BackendView) -> Result<Entries, Fatal> {
    let mut alarms = Vec::new();
    for (key, _) in view.all(Bucket::Alarm)? {
        let (alarm, member_id) = alarm_of_key(&key)?;
        alarms.push((AlarmMember { member_id, alarm }.encode_to_vec(), Vec::new()));
    }
    Ok(sorted(alarms.into_iter()))
}

fn members(view: &BackendView) -> Result<Vec<Member>, Fatal> {
    let decode = |(_, value): (Bytes, Bytes)| {
        Member::decode(value).map_err(|error| Fatal::Backend(format!("a stored member: {error}")))
    };
    view.all(Bucket::Members)?.into_iter().map(decode).collect()
}

/// A member as etcd stores it: JSON under its ID in hexadecimal.
fn member_entry(member: &Member) -> (Vec<u8>, Vec<u8>) {
    let mut json =
        format!("{{\"id\":{},\"peerURLs\":{}", member.id, json_array(&member.peer_ur_ls));
    if member.is_learner {
        json.push_str(",\"isLearner\":true");
    }
    if !member.name.is_empty() {
        json.push_str(&format!(",\"name\":{}", json_string(&member.name)));
    }
    if !member.client_ur_ls.is_empty() {
        json.push_str(&format!(",\"clientURLs\":{}", json_array(&member.client_ur_ls)));
    }
    json.push('}');
    (member_key(member.id), json.into_bytes())
}

fn json_array(strings: &[String]) -> String {
    let strings: Vec<String> = strings.iter().map(|text| json_string(text)).collect();
    format!("[{}]", strings.join(","))
}

/// Encodes `text` as a JSON string.
fn json_string(text: &str) -> String {
    let mut json = String::from("\"");
    for letter in text.chars() {
        match letter {
            '"' | '\\' => json.extend(['\\', letter]),
            '\0'..='\x1f' => json.push_str(&format!("\\u{:04x}", u32::from(letter))),
            _ => json.push(letter),
        }
    }
    json.push('"');
    json
}

fn removed(view: &BackendView) -> Result<Entries, Fatal> {
    let mut removed = Vec::new();
    for (key, _) in view.all(Bucket::MembersRemoved)? {
        let id = key[..]
            .try_into()
            .map_err(|_| Fatal::Backend(format!("removed member key {}", hex(&key))))?;
        removed.push((member_key(u64::from_be_bytes(id)), REMOVED.to_vec()));
    }
    Ok(sorted(removed.into_iter()))
}

fn meta(view: &BackendView, members: &[Member]) -> Result<Entries, Fatal> {
    let times = time_records(view)?.into_iter();
    let mut meta: Entries = times.map(|(key, value)| (key.into(), value.into())).collect();
    for name in [FINISHED_COMPACTION, SCHEDULED_COMPACTION] {
        if let Some(revision) = view.get(Bucket::Meta, name)? {
            meta.push((name.to_vec(), revision.to_vec()));
        }
    }
    if let Some(own) = MemberIdentity::read(view)? {
        meta.push((SOURCE_CLUSTER_ID.to_vec(), own.cluster_id.to_be_bytes().to_vec()));
    }
    let (applied, _) = view_applied(view)?;
    let (index, term) = applied.map_or((0, 0), |id| (id.index, id.leader_id.term));
    meta.push((CONSISTENT_INDEX.to_vec(), index.max(1).to_be_bytes().to_vec()));

    // etcd 3.6 rejects a file with term 0, which is that of a restored state without entries.
    let term = if term == 0 { first_term_in(view)? } else { term };
    meta.push((TERM.to_vec(), term.max(1).to_be_bytes().to_vec()));
    let ids = |learners: bool| -> Vec<String> {
        let chosen = members.iter().filter(|member| member.is_learner == learners);
        chosen.map(|member| member.id.to_string()).collect()
    };
    let mut state = format!("{{\"voters\":[{}]", ids(false).join(","));
    let learners = ids(true);
    if !learners.is_empty() {
        state.push_str(&format!(",\"learners\":[{}]", learners.join(",")));
    }
    state.push_str(",\"auto_leave\":false}");
    meta.push((CONF_STATE.to_vec(), state.into_bytes()));
    Ok(sorted(meta.into_iter()))
}
