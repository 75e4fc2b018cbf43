//! Hot reloading: values that are built from files, and rebuilt when the files' contents change.

use std::sync::Arc;
use std::{fmt, fs, io};

use coracle_api::go::format_io_error;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

/// The contents of several files, in the order of their paths.
pub(super) type FileContents = Vec<Vec<u8>>;

/// Builds a value from the files' contents.
type BuildFn<T> = Box<dyn Fn(&FileContents) -> Result<T, String> + Send>;

/// A value that is reloaded when its files change.
///
/// Changes are detected by comparing contents, because a replacement file may have the same mtime
/// and length, and reading two small files from the page cache costs far less than the handshake.
///
/// The files are read on a blocking thread, by one handshake at a time, so a hung disk blocks only
/// handshakes and ties up only one thread.
pub(super) struct Reloadable<T> {
    paths: String,
    state: Arc<Mutex<State<T>>>,
}

struct State<T> {
    paths: Vec<String>,
    build: BuildFn<T>,
    contents: FileContents,
    value: T,
    /// The last reload error, if the current contents are not usable.
    last_error: Option<String>,
}

impl<T: Clone + Send + 'static> Reloadable<T> {
    /// Builds the initial value. An error names the file.
    pub(super) fn load(
        paths: Vec<String>,
        make: impl Fn(&FileContents) -> Result<T, String> + Send + 'static,
    ) -> Result<Reloadable<T>, String> {
        let contents = read(&paths)?;
        let names = paths.join(", ");
        let value = make(&contents).map_err(|error| format!("{names}: {error}"))?;
        let state = State { paths, build: Box::new(make), contents, value, last_error: None };
        Ok(Reloadable { paths: names, state: Arc::new(Mutex::new(state)) })
    }

    /// The value for the current contents. While they are not usable (for example a new certificate
    /// whose key is still missing), returns the previous value and logs a warning. Fails only when
    /// the runtime shuts down.
    pub(super) async fn current(&self) -> io::Result<T> {
        // The blocking thread keeps the lock even if the caller is cancelled.
        let mut state = self.state.clone().lock_owned().await;
        Ok(spawn_blocking(move || state.refresh()).await?)
    }
}

impl<T: Clone> State<T> {
    fn refresh(&mut self) -> T {
        let outcome = read(&self.paths).and_then(|contents| {
            if contents != self.contents {
                self.value = (self.build)(&contents)?;
                self.contents = contents;
                tracing::info!(files = self.paths.join(", "), "loaded changed TLS files");
            }
            Ok(())
        });
        if let Err(error) = &outcome
            && self.last_error.as_ref() != Some(error)
        {
            let files = self.paths.join(", ");
            tracing::warn!(files, error, "cannot use changed TLS files; keeping the former ones");
        }
        self.last_error = outcome.err();
        self.value.clone()
    }
}

impl<T> fmt::Debug for Reloadable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Reloaded").field(&self.paths).finish()
    }
}

fn read(paths: &[String]) -> Result<FileContents, String> {
    paths.iter().map(|path| read_file(path)).collect()
}

/// Reads a file. Errors use Go's wording.
pub(super) fn read_file(path: &str) -> Result<Vec<u8>, String> {
    fs::read(path).map_err(|error| format!("open {path}: {}", format_io_error(&error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn tls_01_invalid_new_files_do_not_replace_valid_ones() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file").to_str().unwrap().to_owned();
        let make = |contents: &FileContents| {
            let text = String::from_utf8(contents[0].clone()).unwrap();
            if text == "bad" { Err(text) } else { Ok(text) }
        };
        let failed = Reloadable::load(vec![path.clone()], make).unwrap_err();
        assert_eq!(failed, format!("open {path}: no such file or directory"));
        fs::write(&path, "one").unwrap();
        let reloaded = Reloadable::load(vec![path.clone()], make).unwrap();
        for (content, value) in [("two", "two"), ("bad", "two"), ("six", "six")] {
            // The new content has the same length, and possibly the same mtime.
            fs::write(&path, content).unwrap();
            assert_eq!(reloaded.current().await.unwrap(), value);
        }
        fs::remove_file(&path).unwrap();
        assert_eq!(reloaded.current().await.unwrap(), "six");
    }

    #[tokio::test]
    async fn tls_01_a_hung_disk_blocks_only_handshakes() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        fs::write(&path, "one").unwrap();
        let name = path.to_str().unwrap().to_owned();
        let reloaded =
            Reloadable::load(vec![name.clone()], |contents| Ok(contents.clone())).unwrap();
        // Opening a pipe blocks until there is a writer.
        fs::remove_file(&path).unwrap();
        let made = std::process::Command::new("mkfifo").arg(&path).status().unwrap();
        assert!(made.success());
        // This thread is not blocked, so the timeout fires.
        let soon = std::time::Duration::from_millis(20);
        assert!(tokio::time::timeout(soon, reloaded.current()).await.is_err());
        let pipe = fs::OpenOptions::new().write(true).open(&path).unwrap();
        let file = dir.path().join("other");
        fs::write(&file, "two").unwrap();
        fs::rename(&file, &path).unwrap();
        drop(pipe);
        assert_eq!(reloaded.current().await.unwrap(), [b"two"]);
    }
}
