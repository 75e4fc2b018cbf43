//! `--root-password-file` and `--standby-password-file`.

use std::fmt;
use std::path::{Path, PathBuf};

use coracle_core::limits::MAX_PASSWORD_BYTES;

use super::sources::FlagValues;

/// A file with one password.
#[derive(Clone, PartialEq)]
pub struct PasswordFile {
    pub(crate) flag: &'static str,
    pub path: PathBuf,
    /// The password that the file had when the settings were read.
    pub at_start: String,
}

impl PasswordFile {
    pub(super) fn from_flag(
        values: &FlagValues,
        flag: &'static str,
    ) -> Result<Option<PasswordFile>, String> {
        let Some(path) = values.non_empty(flag) else { return Ok(None) };
        Ok(Some(PasswordFile { flag, at_start: read(flag, path.as_ref())?, path: path.into() }))
    }

    /// The password that the file has now, or else had at the start: it may have been removed, or
    /// be a pipe, which can be read only once.
    pub(crate) fn current(&self) -> String {
        let again = self.path.is_file().then(|| read(self.flag, &self.path).ok());
        again.flatten().unwrap_or_else(|| self.at_start.clone())
    }
}

impl fmt::Debug for PasswordFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PasswordFile").field("path", &self.path).finish_non_exhaustive()
    }
}

/// Reads the password, without the byte order mark and line ending that editors add.
fn read(flag: &str, file: &Path) -> Result<String, String> {
    let path = file.display();
    let bytes =
        std::fs::read(file).map_err(|error| format!("cannot read --{flag}={path}: {error}"))?;
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    if is_malformed {
        return Err(format!(
            "--{flag}={path} is not valid {}; it must be saved in UTF-8 or UTF-16",
            encoding.name()
        ));
    }
    let password = text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
    if password.trim().is_empty() || password.contains('\n') || password.len() > MAX_PASSWORD_BYTES
    {
        return Err(format!(
            "--{flag}={path} must have one line of 1 to {MAX_PASSWORD_BYTES} bytes \
             that is not blank"
        ));
    }
    Ok(password.to_owned())
}
