//! The undo plan file. It is text, with one line per key:
//!
//! ```text
//! coracle undo 3
//! cluster=8e9e05c52164694d revision=27 sum=5f1c09a2
//! create "app/colour" lease=0 seen=0 created=5 value=Ymx1ZQ== sum=0b7d3e41
//! skip "app/leader" lease=1a seen=9 created=6 protected=2b value=b25l sum=7c20e5d3
//! end
//! ```
//!
//! The operator may delete a key's line, and add comments after `#`. Steps are read again by their
//! offsets, so the file must stay in UTF-8.
//! Checksums detect any other change, including a line from another plan. `protected` is the lease
//! that held the key, or `lock`; format 2 had no such lines. In format 1, the first line was
//! followed by binary records, each with a length and a checksum: a response header, the steps, and
//! an empty terminator.
//!
//! The lines that an undo has skipped are saved as a separate plan, such as `undo.plan.skipped`.
//! That file may hold the only copy of their values, so neither a preview nor another undo
//! overwrites it. Its `skip` lines are commented out, so that only an edit can force them.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, BufWriter, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{self, Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use coracle_api::etcdserverpb::ResponseHeader;
use coracle_api::go::{quote, scan_quoted};
use coracle_api::undo::{Protection, Step};
use crc32c::crc32c_append;
use prost::Message;
use tempfile::NamedTempFile;

const FIRST_LINE: &str = "coracle undo 3";
const FIRST_LINE_V2: &str = "coracle undo 2";
const FIRST_LINE_V1: &str = "coracle undo 1";
const LAST_LINE: &str = "end";
const EDITING_HINT: &str = "# To leave a key alone, delete its line or put # before it.";
const CORRUPT_PLAN: &str = "the plan is corrupt; delete it and make a new one";
const SKIPPED_EXTENSION: &str = "skipped";
/// Maximum number of `.skipped` files for one plan.
const SKIPPED_FILES_MAX: u32 = 10_000;
/// Limits how much is read of a file that turns out not to be a plan.
const LEADING_COMMENT_BYTES_MAX: u64 = 64 << 10;

#[derive(Default)]
pub(super) struct PlannedStep {
    pub(super) step: Step,
    /// The `create_revision` of the key that the step restores; 0 if that is unknown.
    pub(super) create_revision: i64,
    /// The protection that was reported to the operator when the line was written.
    pub(super) protection: Option<Protection>,
}

/// The path of the marker file that exists while the plan at `path` is partly applied.
pub(super) fn started_marker(path: &Path) -> PathBuf {
    path.with_added_extension("begun")
}

/// Whether `path` has a name that [`PlanWriter::save_as_skipped`] would choose.
pub(super) fn is_skipped_lines_file(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default().to_string_lossy();
    extension.trim_end_matches(|it: char| it.is_ascii_digit() || it == '-') == SKIPPED_EXTENSION
}

/// Deletes the previous plan, so that a stale plan cannot be applied after a failed preview.
pub(in crate::ctl) fn discard(path: &Path) -> Result<()> {
    let shown = path.display();
    let begun = started_marker(path);
    if path.exists() {
        ensure!(
            !is_skipped_lines_file(path),
            "{shown} has the values of skipped keys; add --apply --overwrite to write them, or \
             choose another file with --plan"
        );
        ensure!(
            !begun.exists(),
            "the plan {shown} is only partly applied; finish it with `undo --apply`, or delete it"
        );
        open_file(path).context("choose another file with --plan")?;
    }
    let mut existing = [path, &begun].into_iter().filter(|it| it.exists());
    existing.try_for_each(fs::remove_file).with_context(|| format!("cannot delete {shown}"))
}

pub(super) struct PlanWriter {
    file: BufWriter<File>,
    path: PathBuf,
    /// The checksum of the header line, which seeds the checksums of all later lines.
    seed: u32,
}

impl PlanWriter {
    /// Starts a plan. `origin` is a response header from the time of the preview.
    pub(super) fn create(path: &Path, origin: &ResponseHeader) -> Result<PlanWriter> {
        // The temporary file is unnamed, so nothing is left behind if the preview is piped into
        // `head`.
        let file = tempfile::tempfile_in(path::absolute(path)?.with_file_name(""))
            .with_context(|| format!("cannot write {}; choose another --plan", path.display()))?;
        let mut plan = PlanWriter { file: BufWriter::new(file), path: path.to_owned(), seed: 0 };
        writeln!(plan.file, "{FIRST_LINE}\n{EDITING_HINT}")?;
        plan.seed = plan
            .write_line(&format!("cluster={:x} revision={}", origin.cluster_id, origin.revision))?;
        Ok(plan)
    }

    pub(super) fn push(
        &mut self,
        PlannedStep { step, create_revision: created, protection }: &PlannedStep,
    ) -> Result<()> {
        let Step { key, value, lease, seen } = step;
        let value = value.as_ref().map_or("-".to_owned(), |value| STANDARD.encode(value));
        let (verb, protected) = match protection {
            None => (step.verb(), String::new()),
            Some(Protection::Held { lease }) => ("skip", format!(" protected={lease:x}")),
            Some(Protection::Lock) => ("skip", " protected=lock".to_owned()),
        };
        let start = format!("{verb} {}", quote(key));
        self.write_line(&format!(
            "{start} lease={lease:x} seen={seen} created={created}{protected} value={value}"
        ))?;
        Ok(())
    }

    /// Writes a step that takes effect only if the operator removes its `#`.
    pub(super) fn push_commented_out(&mut self, step: &PlannedStep) -> Result<()> {
        write!(self.file, "# ")?;
        self.push(step)
    }

    /// Copies the commented-out steps from the file that this plan replaces, and returns their
    /// count.
    pub(super) fn keep_commented_out_steps(&mut self) -> Result<usize> {
        let former = fs::read(&self.path)?;
        let (former, ..) = encoding_rs::UTF_8.decode(&former);
        let is_commented_out =
            |line: &&str| line.trim_start().starts_with('#') && line.contains(" sum=");
        let commented_out = Vec::from_iter(former.lines().filter(is_commented_out));
        commented_out.iter().try_for_each(|line| writeln!(self.file, "{line}"))?;
        Ok(commented_out.len())
    }

    fn write_line(&mut self, text: &str) -> Result<u32> {
        let sum = crc32c_append(self.seed, text.as_bytes());
        writeln!(self.file, "{text} sum={sum:08x}")?;
        Ok(sum)
    }

    pub(super) fn save(self) -> Result<()> {
        let path = self.path.clone();
        self.finish()?.persist(&path)?;
        sync_parent_dir(&path)
    }

    /// Saves the lines next to the plan under an unused name, and returns that path.
    pub(super) fn save_as_skipped(self) -> Result<PathBuf> {
        let plan = self.path.clone();
        let mut file = self.finish()?;
        for number in 1..=SKIPPED_FILES_MAX {
            let suffix = if number == 1 { String::new() } else { format!("-{number}") };
            let path = plan.with_added_extension(format!("{SKIPPED_EXTENSION}{suffix}"));
            match file.persist_noclobber(&path) {
                Ok(_) => return sync_parent_dir(&path).map(|()| path),
                Err(taken) if taken.error.kind() == ErrorKind::AlreadyExists => file = taken.file,
                Err(failed) => return Err(failed.into()),
            }
        }
        bail!("delete some of the files {}.{SKIPPED_EXTENSION}-*", plan.display())
    }

    /// Writes the complete plan to a synced temporary file that only its owner can read.
    fn finish(mut self) -> Result<NamedTempFile> {
        writeln!(self.file, "{LAST_LINE}")?;
        let mut written = self.file.into_inner()?;
        let mut named = NamedTempFile::new_in(path::absolute(&self.path)?.with_file_name(""))?;
        written.rewind()?;
        std::io::copy(&mut written, named.as_file_mut())?;
        named.as_file().sync_all()?;
        Ok(named)
    }
}

fn sync_parent_dir(path: &Path) -> Result<()> {
    match File::open(path::absolute(path)?.with_file_name(""))?.sync_all() {
        // Some shared file systems cannot sync a directory.
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
        synced => Ok(synced?),
    }
}

#[derive(Clone, Copy)]
enum Format {
    Records,
    Text,
}

/// A plan whose first line has been read.
struct OpenedPlan {
    file: BufReader<File>,
    format: Format,
    /// The line number of [`FIRST_LINE`], which comments may precede.
    line: u64,
}

fn open_file(path: &Path) -> Result<OpenedPlan> {
    let shown = path.display();
    let missing = || format!("cannot open the plan {shown}, which `undo KEY --time=…` saves");
    let mut file = BufReader::new(File::open(path).with_context(missing)?);
    let is_utf16 =
        matches!(file.fill_buf().with_context(missing)?, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
    ensure!(!is_utf16, "{shown} is in UTF-16; save it in UTF-8");
    let mut line = 0;
    let first = next_line(&mut (&mut file).take(LEADING_COMMENT_BYTES_MAX), &mut line)?;
    match first.as_deref() {
        Some(FIRST_LINE | FIRST_LINE_V2) => Ok(OpenedPlan { file, format: Format::Text, line }),
        Some(FIRST_LINE_V1) => Ok(OpenedPlan { file, format: Format::Records, line }),
        _ => bail!("{shown} is not a plan; a plan starts with {FIRST_LINE:?}"),
    }
}

/// The next line that is neither empty nor commented out, without its comment. Adds the lines that
/// it reads to `count`.
fn next_line(file: &mut impl BufRead, count: &mut u64) -> Result<Option<String>> {
    loop {
        let mut bytes = Vec::new();
        if file.read_until(b'\n', &mut bytes)? == 0 {
            return Ok(None);
        }
        *count += 1;
        let line = String::from_utf8_lossy(&bytes);
        let line = without_comment(line.trim_start_matches('\u{feff}').trim());
        if !line.is_empty() {
            return Ok(Some(line.to_owned()));
        }
    }
}

/// Strips a trailing comment. A `#` in the quoted key does not start one.
fn without_comment(line: &str) -> &str {
    let step = line.split_once(' ').filter(|(verb, _)| !verb.contains('#'));
    let after_key = step.and_then(|(_, rest)| scan_quoted(rest.as_bytes()));
    let key_end = after_key.map_or(0, |(_, rest)| line.len() - rest.len());
    let comment = line.match_indices('#').find(|(at, _)| *at >= key_end);
    comment.map_or(line, |(at, _)| line[..at].trim_end())
}

pub(super) struct PlanReader {
    /// The cluster ID and revision at the time of the preview.
    pub(super) origin: ResponseHeader,
    file: BufReader<File>,
    format: Format,
    seed: u32,
    /// The number of the last line read. It is meaningless once `read_at` has been used.
    line: u64,
}

impl PlanReader {
    pub(super) fn open(path: &Path) -> Result<PlanReader> {
        let OpenedPlan { file, format, line } = open_file(path)?;
        let mut plan =
            PlanReader { origin: ResponseHeader::default(), file, format, seed: 0, line };
        plan.origin = match format {
            Format::Records => plan.read_record()?,
            Format::Text => {
                let line = plan.next_line()?.context(CORRUPT_PLAN)?;
                let text = plan.verify_checksum(&line)?;
                plan.seed = crc32c_append(0, text.as_bytes());
                parse_header(text).context(CORRUPT_PLAN)?
            }
        };
        Ok(plan)
    }

    /// The file offset of the next step.
    pub(super) fn offset(&mut self) -> Result<u64> {
        Ok(self.file.stream_position()?)
    }

    pub(super) fn read_at(&mut self, offset: u64) -> Result<PlannedStep> {
        self.file.seek(SeekFrom::Start(offset))?;
        self.next().ok().flatten().context("the plan changed while it was being applied")
    }

    pub(super) fn next(&mut self) -> Result<Option<PlannedStep>> {
        if let Format::Records = self.format {
            let step: Step = self.read_record()?;
            return Ok((!step.key.is_empty()).then_some(PlannedStep { step, ..<_>::default() }));
        }
        let cut = || format!("the plan lacks its last line, {LAST_LINE:?}, so it may be truncated");
        let line = self.next_line()?.with_context(cut)?;
        if line == LAST_LINE {
            ensure!(self.next_line()?.is_none(), "the plan continues after {LAST_LINE:?}");
            return Ok(None);
        }
        parse_step(self.verify_checksum(&line)?).context(CORRUPT_PLAN).map(Some)
    }

    fn next_line(&mut self) -> Result<Option<String>> {
        next_line(&mut self.file, &mut self.line)
    }

    /// Verifies the checksum of `line`, and returns the line without it.
    fn verify_checksum<'a>(&self, line: &'a str) -> Result<&'a str> {
        let (text, sum) = line.rsplit_once(" sum=").unwrap_or_default();
        ensure!(
            sum == format!("{:08x}", crc32c_append(self.seed, text.as_bytes())),
            "line {} of the plan has been altered; you may only delete whole key lines or add \
             comments starting with #",
            self.line
        );
        Ok(text)
    }

    fn read_record<T: Message + Default>(&mut self) -> Result<T> {
        let mut numbers = [[0; 4]; 2];
        let mut bytes = Vec::new();
        self.file.read_exact(numbers.as_flattened_mut()).ok().context(CORRUPT_PLAN)?;
        let [length, checksum] = numbers.map(u32::from_le_bytes);
        (&mut self.file).take(length.into()).read_to_end(&mut bytes)?;
        ensure!(crc32c::crc32c(&bytes) == checksum, CORRUPT_PLAN);
        T::decode(bytes::Bytes::from(bytes)).context(CORRUPT_PLAN)
    }
}

/// The value after `name=` among the words of `text`.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.split(' ').find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
}

fn parse_header(text: &str) -> Option<ResponseHeader> {
    let cluster_id = u64::from_str_radix(field(text, "cluster")?, 16).ok()?;
    let revision = field(text, "revision")?.parse().ok()?;
    Some(ResponseHeader { cluster_id, revision, ..ResponseHeader::default() })
}

fn parse_step(text: &str) -> Option<PlannedStep> {
    let (key, rest) = scan_quoted(text.split_once(' ')?.1.as_bytes())?;
    let rest = str::from_utf8(rest).ok()?;
    let value = match field(rest, "value")? {
        "-" => None,
        encoded => Some(STANDARD.decode(encoded).ok()?.into()),
    };
    let parse_lease = |text| u64::from_str_radix(text, 16).ok().map(u64::cast_signed);
    let lease = parse_lease(field(rest, "lease")?)?;
    let protection = match field(rest, "protected") {
        None => None,
        Some("lock") => Some(Protection::Lock),
        Some(holder) => Some(Protection::Held { lease: parse_lease(holder)? }),
    };
    let step = Step { key: key.into(), value, lease, seen: field(rest, "seen")?.parse().ok()? };
    Some(PlannedStep { step, create_revision: field(rest, "created")?.parse().ok()?, protection })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn sample_steps() -> Vec<Step> {
        let all_bytes = Bytes::from_iter(0..=255);
        vec![
            Step { key: all_bytes.clone(), value: Some(all_bytes), lease: -5, seen: 3 },
            Step {
                key: "ü\u{2028} \" value=x sum=0 # y".into(),
                value: Some("".into()),
                lease: 7,
                seen: 0,
            },
            Step { key: "end".into(), value: None, lease: 0, seen: 9 },
        ]
    }

    /// Saves a plan of `sample_steps`, modifies the file with `edit`, and reads the steps back.
    fn read_after_edit<T: AsRef<[u8]>>(edit: impl Fn(&str) -> T) -> Result<Vec<Step>> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("plan");
        let mut writer = PlanWriter::create(&path, &ResponseHeader::default())?;
        sample_steps()
            .into_iter()
            .try_for_each(|step| writer.push(&PlannedStep { step, ..<_>::default() }))?;
        writer.save()?;
        fs::write(&path, edit(&fs::read_to_string(&path)?))?;
        let mut reader = PlanReader::open(&path)?;
        std::iter::from_fn(|| reader.next().transpose()).map(|it| Ok(it?.step)).collect()
    }

    #[test]
    fn plan_round_trips_despite_editor_whitespace_and_bom() {
        assert_eq!(read_after_edit(str::to_owned).unwrap(), sample_steps());
        let windows =
            |text: &str| format!("\u{feff}{}", text.replace('\n', " \r\n\r\n").trim_end());
        assert_eq!(read_after_edit(windows).unwrap(), sample_steps());
        assert_eq!(
            read_after_edit(|it| it.replace("\nchange", "\n # change")).unwrap(),
            sample_steps()[1..]
        );
    }

    #[test]
    fn plan_accepts_comments_and_names_utf_16_as_the_cause() {
        let commented = |text: &str| {
            let text = text.replace('\n', "\t# \"ask\" Jürgen, sum=1\n#\n");
            format!("\u{feff}# \"read\" by Ann\n\n{text}# done")
        };
        assert_eq!(read_after_edit(commented).unwrap(), sample_steps());
        for bytes_of in [u16::to_le_bytes, u16::to_be_bytes] {
            let saved = |it: &str| Vec::from_iter(commented(it).encode_utf16().flat_map(bytes_of));
            let error = read_after_edit(saved).unwrap_err().to_string();
            assert!(error.ends_with("is in UTF-16; save it in UTF-8"), "{error}");
        }
        assert_eq!(
            read_after_edit(|it| it.replace("\nchange", "\n#change")).unwrap(),
            sample_steps()[1..]
        );
        let corrupt = read_after_edit(|it| format!("# first\n{}", it.replace("seen=9", "seen=8")));
        assert!(corrupt.unwrap_err().to_string().contains("line 7 of the plan"));
    }

    #[test]
    fn skipped_lines_file_is_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let plan = dir.path().join("undo.plan");
        for name in ["undo.plan.skipped", "undo.plan.skipped-2"] {
            let writer = PlanWriter::create(&plan, &ResponseHeader::default()).unwrap();
            let saved = writer.save_as_skipped().unwrap();
            assert_eq!(saved, dir.path().join(name));
            assert!(discard(&plan).is_ok() && discard(&saved).is_err() && saved.exists());
        }
    }

    #[test]
    fn a_plan_saved_in_format_1_is_read() {
        let saved = "Y29yYWNsZSB1bmRvIDEKGgAAABzrdwIIspjq8ZSDhvzNARDN0pGL0riBz44BGAcg\
                     AQwAAABEXgmECgVhcHAvYRIBMSAHCgAAAD37e4kKBWFwcC9iEgExAAAAAAAAAAA=";
        let file = NamedTempFile::new().unwrap();
        fs::write(&file, STANDARD.decode(saved).unwrap()).unwrap();
        let mut plan = PlanReader::open(file.path()).unwrap();
        assert_eq!((plan.origin.cluster_id, plan.origin.revision), (0xcdf8_1819_4e3a_8c32, 7));
        let first = plan.offset().unwrap();
        let step = |key: &'static str, seen| Step {
            key: key.into(),
            value: Some("1".into()),
            lease: 0,
            seen,
        };
        let steps = std::iter::from_fn(|| plan.next().unwrap()).map(|it| it.step);
        assert_eq!(Vec::from_iter(steps), [step("app/a", 7), step("app/b", 0)]);
        assert_eq!(plan.read_at(first).unwrap().step, step("app/a", 7));
    }

    #[test]
    fn corrupt_plan_is_rejected() {
        for (from, to, error) in [
            ("seen=9", "seen=8", "line 6 of the plan"),
            ("value=AAEC", "value=", "line 4 of the plan"),
            ("ü", "u", "line 5 of the plan"),
            ("\nend\n", "\n", "lacks its last line"),
            ("\ndelete", "\nend\ndelete", "continues after"),
            ("cluster=", "#", "line 4 of the plan"),
            ("coracle undo 3\n", "", "is not a plan"),
        ] {
            let found = read_after_edit(|text| text.replace(from, to)).unwrap_err().to_string();
            assert!(found.contains(error), "{from}: {found}");
        }
    }
}
