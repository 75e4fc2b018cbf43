//! OPFS directories and files, with readable errors.

use gloo_timers::future::TimeoutFuture;
use js_sys::Uint8Array;
use wasm_bindgen::{JsCast, JsValue};
use wasm_bindgen_futures::JsFuture;
use web_sys::{
    File, FileSystemDirectoryHandle, FileSystemFileHandle, FileSystemGetDirectoryOptions,
    FileSystemGetFileOptions, FileSystemRemoveOptions, FileSystemSyncAccessHandle,
};

use super::super::scope;

/// How many times to try opening a file. The browser closes the files of a terminated worker only
/// after a short delay.
const ATTEMPTS_MAX: u32 = 200;
/// The delay between those attempts, in milliseconds.
const RETRY_DELAY_MS: u32 = 10;

/// A directory in the browser's file system.
#[derive(Clone)]
pub(crate) struct Directory(FileSystemDirectoryHandle);

/// The directory that contains all files of the laboratory.
pub(crate) async fn root_dir() -> Result<Directory, JsValue> {
    let navigator = scope::worker().navigator();
    // Undefined if the page was loaded over plain HTTP, or if the browser is too old.
    let storage = js_sys::Reflect::get(&navigator, &"storage".into())?;
    if storage.is_undefined() || !js_sys::Reflect::has(&storage, &"getDirectory".into())? {
        return Err(JsValue::from_str("no storage is offered here"));
    }
    let root = JsFuture::from(navigator.storage().get_directory()).await?;
    Directory(root.unchecked_into()).subdirectory("coracle", true).await
}

impl Directory {
    pub(crate) async fn subdirectory(
        &self,
        name: &str,
        create: bool,
    ) -> Result<Directory, JsValue> {
        let options = FileSystemGetDirectoryOptions::new();
        options.set_create(create);
        let promise = self.0.get_directory_handle_with_options(name, &options);
        Ok(Directory(JsFuture::from(promise).await?.unchecked_into()))
    }

    async fn file(&self, name: &str, create: bool) -> Result<FileSystemFileHandle, JsValue> {
        let options = FileSystemGetFileOptions::new();
        options.set_create(create);
        let promise = self.0.get_file_handle_with_options(name, &options);
        Ok(JsFuture::from(promise).await?.unchecked_into())
    }

    pub(crate) async fn is_missing(&self, name: &str) -> bool {
        self.file(name, false)
            .await
            .is_err_and(|error| scope::error_name(&error) == "NotFoundError")
    }

    /// Opens a file exclusively. Returns `None` if it does not exist and `create` is false.
    pub(crate) async fn open(
        &self,
        name: &str,
        create: bool,
    ) -> Result<Option<FileSystemSyncAccessHandle>, JsValue> {
        let file = match self.file(name, create).await {
            Err(error) if scope::error_name(&error) == "NotFoundError" => return Ok(None),
            file => file?,
        };
        let mut tries = ATTEMPTS_MAX;
        loop {
            match JsFuture::from(file.create_sync_access_handle()).await {
                Err(error) if is_locked(&error) && tries > 0 => tries -= 1,
                handle => return Ok(Some(handle?.unchecked_into())),
            }
            TimeoutFuture::new(RETRY_DELAY_MS).await;
        }
    }

    /// Reads a file and closes it. Returns `None` if it does not exist.
    pub(crate) async fn read(&self, name: &str) -> Result<Option<Vec<u8>>, JsValue> {
        let file = match self.file(name, false).await {
            Err(error) if scope::error_name(&error) == "NotFoundError" => return Ok(None),
            file => file?,
        };
        let file: File = JsFuture::from(file.get_file()).await?.unchecked_into();
        let buffer = JsFuture::from(file.array_buffer()).await?;
        Ok(Some(Uint8Array::new(&buffer).to_vec()))
    }

    /// Removes a directory and its content, if it exists.
    pub(crate) async fn remove(&self, name: &str) -> Result<(), JsValue> {
        let options = FileSystemRemoveOptions::new();
        options.set_recursive(true);
        let mut tries = ATTEMPTS_MAX;
        loop {
            match JsFuture::from(self.0.remove_entry_with_options(name, &options)).await {
                Err(error) if scope::error_name(&error) == "NotFoundError" => return Ok(()),
                Err(error) if is_locked(&error) && tries > 0 => tries -= 1,
                done => return done.map(|_| ()),
            }
            TimeoutFuture::new(RETRY_DELAY_MS).await;
        }
    }
}

/// Whether another worker has the file open.
fn is_locked(error: &JsValue) -> bool {
    scope::error_name(error) == "NoModificationAllowedError"
}

/// The size of a file. A browser that has dropped the file may return an error code instead.
pub(crate) fn size(file: &FileSystemSyncAccessHandle) -> Result<u64, JsValue> {
    let size = file.get_size()?;
    let is_possible = (0.0..f64::from(i32::MAX)).contains(&size);
    is_possible.then_some(size as u64).ok_or_else(|| "the browser has removed the file".into())
}
