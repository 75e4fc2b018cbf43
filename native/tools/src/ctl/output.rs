//! Standard output as the destination of a file, for `snapshot save -`.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::sync::Arc;

use bytes::Bytes;
use coracle_ctl::environment::{FileWriter, TERMINAL_OUTPUT_ERROR};
use futures_util::future::LocalBoxFuture;

use super::run_blocking;

/// Standard output as a file. Unlike with printed text, any write error is fatal, so that a
/// truncated backup is not reported as saved.
pub(super) struct OutputFile(Arc<File>);

impl OutputFile {
    pub(super) fn open() -> Result<OutputFile, String> {
        if io::stdout().is_terminal() {
            return Err(TERMINAL_OUTPUT_ERROR.to_owned());
        }
        let descriptor = io::stdout().as_fd().try_clone_to_owned().map_err(write_error)?;
        Ok(OutputFile(Arc::new(descriptor.into())))
    }

    /// Runs `operation` on another thread, so that a slow reader blocks neither the connection's
    /// keep-alive pings nor signals.
    fn run(
        &self,
        operation: impl FnOnce(&File) -> io::Result<()> + Send + 'static,
    ) -> LocalBoxFuture<'static, Result<(), String>> {
        let file = self.0.clone();
        Box::pin(run_blocking(move || operation(&file).map_err(write_error)))
    }
}

impl FileWriter for OutputFile {
    fn write(&mut self, data: Bytes) -> LocalBoxFuture<'_, Result<(), String>> {
        self.run(move |mut file| file.write_all(&data))
    }

    fn finish(self: Box<Self>) -> LocalBoxFuture<'static, Result<(), String>> {
        // Pipes and sockets cannot be synced.
        self.run(|file| if file.metadata()?.is_file() { file.sync_all() } else { Ok(()) })
    }
}

fn write_error(error: io::Error) -> String {
    format!("could not write to standard output: {error}")
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::fd::OwnedFd;

    use super::*;

    fn save(destination: impl Into<OwnedFd>) -> Result<(), String> {
        let mut file = Box::new(OutputFile(Arc::new(destination.into().into())));
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
            file.write(Bytes::from_static(b"data")).await?;
            file.finish().await
        })
    }

    #[test]
    fn saving_to_stdout_writes_everything_or_fails() {
        let (mut reader, writer) = io::pipe().unwrap();
        assert_eq!(save(writer), Ok(()));
        let mut read = [0; 4];
        reader.read_exact(&mut read).unwrap();
        assert_eq!(&read, b"data");
        let full = File::options().write(true).open("/dev/full").unwrap();
        assert!(save(full).unwrap_err().contains("No space left"));
    }
}
