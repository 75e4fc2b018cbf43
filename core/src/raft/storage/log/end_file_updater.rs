//! Keeps the [`EndFile`] of a running log up to date.

use std::sync::Arc;

use super::LogShared;
use super::end_file::EndFile;
use crate::error::Fatal;
use crate::platform::run_on_worker;

/// Changes the end file under the lock of the log's writer, which also records each new end.
pub(crate) struct EndFileUpdater<'a> {
    pub(super) shared: &'a Arc<LogShared>,
}

impl EndFileUpdater<'_> {
    /// Starts maintaining the [`EndFile`]. `is_copy` is recorded until [`Self::forget_copy`].
    pub(crate) fn enable(&self, is_copy: bool) -> Result<(), Fatal> {
        let mut file = EndFile::new(self.shared.host.disk.clone(), self.shared.options.owner);
        file.is_copy = is_copy;
        let mut writer = self.shared.writer.lock();
        writer.end_file = Some(file);
        writer.renew_end_file()
    }

    /// Removes the evidence of lost records, from a log that maintains no [`EndFile`].
    pub(crate) fn remove(&self) -> Result<(), Fatal> {
        EndFile::new(self.shared.host.disk.clone(), self.shared.options.owner).remove()
    }

    /// Records that the member no longer lacks what its copied directory may have missed.
    pub(crate) async fn forget_copy(&self) -> Result<(), Fatal> {
        let shared = self.shared.clone();
        let forget = move || {
            let mut writer = shared.writer.lock();
            writer.end_file.iter_mut().for_each(|file| file.is_copy = false);
            writer.record_end(true)
        };
        run_on_worker(&self.shared.host.worker, forget).await
    }

    /// Makes all copies of the directory that were taken so far recognisable. Called at shutdown.
    pub(crate) async fn renew(&self) -> Result<(), Fatal> {
        if !self.shared.host.disk.has_file_identities() {
            return Ok(());
        }
        let shared = self.shared.clone();
        run_on_worker(&self.shared.host.worker, move || shared.writer.lock().renew_end_file()).await
    }

    /// Writes the [`EndFile`] again when the log is next idle, in case it is corrupt or deleted.
    pub(crate) fn rewrite(&self) {
        let shared = self.shared.clone();
        self.shared.host.worker.submit(Box::new(move || {
            let mut writer = shared.writer.lock();
            if let Err(fatal) = writer.record_end(true) {
                shared.fail(fatal);
            }
        }));
    }
}
