//! Exports a consistent view of the backend as an etcd snapshot, in bounded steps.
//!
//! The view is visited twice, first to measure the file and then to write it (see
//! [`coracle_bolt::Writer`]). Memory holds about one step's bytes and one page per level of a tree,
//! whatever the size of the state. Writes continue meanwhile, because the view is pinned to one
//! commit.

use base16ct::lower::encode_string as hex;
use bytes::Bytes;
use coracle_bolt::{Layout, WriteError, Writer};
use prost::Message;

use super::{
    CONF_STATE, CONSISTENT_INDEX, RECOVERY_MARK, REMOVED_MEMBER_VALUE, SOURCE_CLUSTER_ID, TERM,
    member_key,
};
use crate::api::etcdserverpb::{AlarmMember, Member};
use crate::backend::{BackendView, Bucket, Contents};
use crate::checksum::Sha256;
use crate::cluster::{MemberIdentity, decode_alarm_key};
use crate::error::Fatal;
use crate::mvcc::{FINISHED_COMPACTION_KEY, Revision, SCHEDULED_COMPACTION_KEY, staged_after};
use crate::raft::storage::snapshot::load_applied_from_view;
use crate::raft::storage::snapshot::read_first_term;
use crate::recovery::stored_marks;
use crate::standby;
use crate::timeline::time_records;

/// The bytes of entries to export in one step; a single entry may exceed this.
const STEP_BYTES: usize = 512 * 1024;

/// An export of an etcd snapshot that is in progress.
pub struct Export {
    view: BackendView,
    tables: Vec<ExportBucket>,
    /// The index of the current table, and the key from which to continue.
    table: usize,
    resume_key: Bytes,
    writer: Writer,
    layout: Option<Layout>,
    hash: Sha256,
    remaining_bytes: u64,
    /// Whether the last byte was returned.
    is_complete: bool,
    /// The first key of the key bucket that is staged, and so is not exported.
    first_staged: Option<Bytes>,
}

/// The result of a step of [`Export`].
pub enum ExportStep {
    /// No output yet, because the first pass is still computing the file's layout.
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
        let first_staged =
            staged_after(&view)?.map(|it| Revision::put(it + 1, 0).stored_key().into());
        Ok(Export {
            first_staged,
            view,
            tables,
            table: 0,
            resume_key: Bytes::new(),
            writer: Writer::measuring(),
            layout: None,
            hash: Sha256::default(),
            remaining_bytes: 0,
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
        // Reserve extra space, because a step also writes headers, padding, and the previous step's
        // unfinished leaf page.
        self.writer.reserve(self.remaining_bytes.min(STEP_BYTES as u64 * 3 / 2) as usize);
        let mut fed = 0;
        while fed < STEP_BYTES && self.table < self.tables.len() {
            fed += self.write_next_entries()?;
        }
        let ended = self.table == self.tables.len();
        if ended {
            let layout = self.writer.finish().map_err(encoding_error)?;
            if self.layout.is_none() {
                self.layout = Some(layout);
                self.writer = Writer::writing(layout);
                self.remaining_bytes = layout.bytes();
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
        self.remaining_bytes -= bytes.len() as u64;
        Ok(ExportStep::Bytes { bytes, remaining: self.remaining_bytes })
    }

    /// Passes some entries of the current table to the writer; returns their approximate size.
    fn write_next_entries(&mut self) -> Result<usize, Fatal> {
        let ExportBucket { name, content } = &self.tables[self.table];
        if self.resume_key.is_empty() {
            self.writer.begin_bucket(name.as_bytes()).map_err(encoding_error)?;
        }
        let is_keys = matches!(content, BucketContent::Stored(Bucket::Key));
        let first_staged = self.first_staged.as_deref().filter(|_| is_keys);
        let is_visible = |key: &[u8]| first_staged.is_none_or(|staged| key < staged);
        let mut fed = 0;
        match content {
            BucketContent::Converted(entries) => {
                for (key, value) in entries {
                    self.writer.put(key, value).map_err(encoding_error)?;
                    fed += key.len() + value.len();
                }
            }
            BucketContent::Stored(bucket) if self.layout.is_none() => {
                let mut page = self.view.scan_stored(*bucket, &self.resume_key, STEP_BYTES)?;
                page.retain(|(key, _)| is_visible(key));
                for (key, value) in &page {
                    self.writer.measure(key, value.length()).map_err(encoding_error)?;
                    fed += key.len() + value.length();
                }
                if let Some((last, _)) = page.last() {
                    self.resume_key = [last, &[0][..]].concat().into();
                    return Ok(fed);
                }
            }
            BucketContent::Stored(bucket) => {
                let mut put = |key: &[u8], value: &[u8]| {
                    fed += key.len() + value.len();
                    match is_visible(key) {
                        true => self.writer.put(key, value).map_err(encoding_error),
                        false => Ok(()),
                    }
                };
                let next = self.view.visit_page(*bucket, &self.resume_key, STEP_BYTES, &mut put)?;
                if let Some(next) = next.filter(|next| is_visible(next)) {
                    self.resume_key = next;
                    return Ok(fed);
                }
            }
        }
        self.table += 1;
        self.resume_key = Bytes::new();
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
            Bucket::Members => {
                BucketContent::Converted(sorted_entries(members.iter().map(member_entry)))
            }
            Bucket::MembersRemoved => BucketContent::Converted(removed_member_entries(view)?),
            Bucket::Meta => BucketContent::Converted(meta_entries(view, &members)?),
            // The cluster version is omitted, because etcd rejects a state with a later version
            // than its own.
            Bucket::Cluster => BucketContent::Converted(Vec::new()),
            _ => BucketContent::Stored(bucket),
        };
        tables.push(ExportBucket { name: bucket.name(), content });
    }
    tables.sort_by_key(|table| table.name);
    Ok(tables)
}

fn sorted_entries(entries: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Entries {
    let mut entries: Entries = entries.collect();
    entries.sort();
    entries
}

fn alarms(view: &BackendView) -> Result<Entries, Fatal> {
    let mut alarms = Vec::new();
    for (key, _) in view.all_entries(Bucket::Alarm)? {
        let (alarm, member_id) = decode_alarm_key(&key)?;
        alarms.push((AlarmMember { member_id, alarm }.encode_to_vec(), Vec::new()));
    }
    Ok(sorted_entries(alarms.into_iter()))
}

fn members(view: &BackendView) -> Result<Vec<Member>, Fatal> {
    let decode = |(_, value): (Bytes, Bytes)| {
        Member::decode(value).map_err(|error| Fatal::Backend(format!("a stored member: {error}")))
    };
    view.all_entries(Bucket::Members)?.into_iter().map(decode).collect()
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

fn removed_member_entries(view: &BackendView) -> Result<Entries, Fatal> {
    let mut removed = Vec::new();
    for (key, _) in view.all_entries(Bucket::MembersRemoved)? {
        let id = key[..]
            .try_into()
            .map_err(|_| Fatal::Backend(format!("removed member key {}", hex(&key))))?;
        removed.push((member_key(u64::from_be_bytes(id)), REMOVED_MEMBER_VALUE.to_vec()));
    }
    Ok(sorted_entries(removed.into_iter()))
}

fn meta_entries(view: &BackendView, members: &[Member]) -> Result<Entries, Fatal> {
    let times = time_records(view)?.into_iter();
    let mut meta: Entries = times.map(|(key, value)| (key.into(), value.into())).collect();
    for name in [FINISHED_COMPACTION_KEY, SCHEDULED_COMPACTION_KEY, standby::RECORD_KEY] {
        if let Some(record) = view.get(Bucket::Meta, name)? {
            meta.push((name.to_vec(), record.to_vec()));
        }
    }
    if let Some(own) = MemberIdentity::read(view)? {
        meta.push((SOURCE_CLUSTER_ID.to_vec(), own.cluster_id.to_be_bytes().to_vec()));
    }
    if let Some(mark) = stored_marks(view)?.first() {
        meta.push((RECOVERY_MARK.to_vec(), mark.encode_to_vec()));
    }
    let (applied, _) = load_applied_from_view(view)?;
    let (index, term) = applied.map_or((0, 0), |id| (id.index, id.leader_id.term));
    meta.push((CONSISTENT_INDEX.to_vec(), index.max(1).to_be_bytes().to_vec()));

    // A restored state without entries has term 0, which etcd 3.6 rejects, so use its first term
    // instead.
    let term = if term == 0 { read_first_term(view)? } else { term };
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
    Ok(sorted_entries(meta.into_iter()))
}
