//! The file of a plan: a line with its format, then records with their lengths and checksums. The
//! first is the header of a response, the others are steps, and an empty one is the last.

use std::fs::File;
use std::io::{BufReader, BufWriter, Read, Write};
use std::path::{self, Path, PathBuf};

use anyhow::{Context, Result, ensure};
use coracle_api::etcdserverpb::ResponseHeader;
use coracle_api::undo::Step;
use prost::Message;
use tempfile::NamedTempFile;

const FORMAT: &[u8; 15] = b"coracle undo 1\n";

/// The file that exists while the plan at `path` is partly applied.
pub(super) fn begun(path: &Path) -> PathBuf {
    path.with_added_extension("begun")
}

pub(super) struct PlanWriter(BufWriter<File>, PathBuf);

impl PlanWriter {
    /// Removes an earlier plan, so that it cannot be applied in place of a preview that fails.
    pub(super) fn create(path: &Path) -> Result<PlanWriter> {
        let (shown, begun) = (path.display(), begun(path));
        if path.exists() {
            ensure!(
                !begun.exists(),
                "the plan {shown} is only partly applied; finish it with `undo --apply`, or delete \
                 it"
            );
            PlanReader::open(path).context("choose another file with --plan")?;
        }
        [path, &begun].into_iter().filter(|it| it.exists()).try_for_each(std::fs::remove_file)?;
        let folder = path::absolute(path)?.with_file_name("");
        // It has no name, so nothing remains if the preview is piped into `head`.
        let file = tempfile::tempfile_in(&folder)
            .with_context(|| format!("cannot write {shown}; choose another --plan"))?;
        let mut plan = PlanWriter(BufWriter::new(file), folder);
        plan.0.write_all(FORMAT)?;
        Ok(plan)
    }

    pub(super) fn push(&mut self, record: &impl Message) -> Result<()> {
        let bytes = record.encode_to_vec();
        self.0.write_all(&(bytes.len() as u32).to_le_bytes())?;
        self.0.write_all(&crc32c::crc32c(&bytes).to_le_bytes())?;
        Ok(self.0.write_all(&bytes)?)
    }

    pub(super) fn save(mut self, path: &Path) -> Result<()> {
        self.push(&Step::default())?;
        let (mut written, mut named) = (self.0.into_inner()?, NamedTempFile::new_in(self.1)?);
        std::io::Seek::rewind(&mut written)?;
        std::io::copy(&mut written, named.as_file_mut())?;
        Ok(named.persist(path)?.sync_all()?)
    }
}

pub(super) struct PlanReader(BufReader<File>);

impl PlanReader {
    pub(super) fn open(path: &Path) -> Result<(ResponseHeader, PlanReader)> {
        let missing =
            || format!("cannot open the plan {}, which `undo KEY --time=…` saves", path.display());
        let (mut plan, mut format) =
            (PlanReader(BufReader::new(File::open(path).with_context(missing)?)), [0; 15]);
        ensure!(
            plan.0.read_exact(&mut format).is_ok() && format == *FORMAT,
            "{} is no plan",
            path.display()
        );
        Ok((plan.record()?, plan))
    }

    pub(super) fn step(&mut self) -> Result<Option<Step>> {
        Ok(Some(self.record::<Step>()?).filter(|step| !step.key.is_empty()))
    }

    fn record<T: Message + Default>(&mut self) -> Result<T> {
        const DAMAGED: &str = "the plan is damaged; delete it and make a new one";
        let (mut numbers, mut bytes) = ([[0; 4]; 2], Vec::new());
        self.0.read_exact(numbers.as_flattened_mut()).ok().context(DAMAGED)?;
        let [length, checksum] = numbers.map(u32::from_le_bytes);
        (&mut self.0).take(length.into()).read_to_end(&mut bytes)?;
        ensure!(crc32c::crc32c(&bytes) == checksum, DAMAGED);
        T::decode(bytes::Bytes::from(bytes)).context(DAMAGED)
    }
}
