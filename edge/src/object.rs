//! The interface to JavaScript: the class `Member`, and the functions of `host` that it calls.
//!
//! `host` is a parameter of the function around the code that wasm-bindgen generates. Each object
//! has its own instance of the module, with its own functions (`js/runner.js`).

use std::alloc::System;
use std::ops::Range;

use bytes::Bytes;
use cap::Cap;
use wasm_bindgen::prelude::*;

use crate::disk::{FileRow, RowStore};
use crate::member::Member;
use crate::memory::MemoryGauge;
use crate::outbox::Output;

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_namespace = host, js_name = readPage)]
    fn read_page(id: f64, page: &mut [u8]);
    #[wasm_bindgen(js_namespace = host, js_name = writePage)]
    fn write_page(id: f64, data: &[u8]);
    #[wasm_bindgen(js_namespace = host, js_name = removePages)]
    fn remove_pages(first: f64, end: f64);
    /// The rows of all files, in JSON.
    #[wasm_bindgen(js_namespace = host)]
    fn files() -> String;
    #[wasm_bindgen(js_namespace = host, js_name = writeFile)]
    fn write_file(name: &str, number: f64, length: f64);
    #[wasm_bindgen(js_namespace = host, js_name = removeFile)]
    fn remove_file(name: &str);
    #[wasm_bindgen(js_namespace = host, js_name = readNote)]
    fn read_note(name: &str) -> Option<Vec<u8>>;
    #[wasm_bindgen(js_namespace = host, js_name = writeNote)]
    fn write_note(name: &str, data: &[u8]);
    #[wasm_bindgen(js_namespace = host, js_name = noteNames)]
    fn note_names(prefix: &str) -> Vec<String>;
    #[wasm_bindgen(js_namespace = host, js_name = removeNotes)]
    fn remove_notes(prefix: &str);

    #[wasm_bindgen(js_namespace = host)]
    /// `headers` is a JSON object.
    fn answer(call: u32, status: u16, headers: &str, body: &[u8]);
    #[wasm_bindgen(js_namespace = host)]
    fn begin(call: u32);
    #[wasm_bindgen(js_namespace = host)]
    fn piece(call: u32, data: &[u8]);
    #[wasm_bindgen(js_namespace = host)]
    fn end(call: u32);
    #[wasm_bindgen(js_namespace = host)]
    fn abort(call: u32);
    #[wasm_bindgen(js_namespace = host, js_name = toPeer)]
    fn to_peer(message: f64, to: u32, data: &[u8]);
    #[wasm_bindgen(js_namespace = host, js_name = peerAnswer)]
    fn peer_answer(message: f64, data: &[u8]);

    #[wasm_bindgen(js_namespace = host)]
    fn report(text: &str);
}

/// The object's database.
struct ObjectRows;

impl RowStore for ObjectRows {
    fn read_page(&self, id: u64, page: &mut [u8]) {
        read_page(id as f64, page);
    }

    fn write_page(&self, id: u64, data: &[u8]) {
        write_page(id as f64, data);
    }

    fn remove_pages(&self, ids: Range<u64>) {
        remove_pages(ids.start as f64, ids.end as f64);
    }

    fn files(&self) -> Vec<FileRow> {
        serde_json::from_str(&files()).expect("the rows are those that were written")
    }

    fn write_file(&self, file: &FileRow) {
        write_file(&file.name, file.number as f64, file.length as f64);
    }

    fn remove_file(&self, name: &str) {
        remove_file(name);
    }

    fn read_metadata(&self, name: &str) -> Option<Vec<u8>> {
        read_note(name)
    }

    fn write_metadata(&self, name: &str, data: &[u8]) {
        write_note(name, data);
    }

    fn metadata_names(&self, prefix: &str) -> Vec<String> {
        note_names(prefix)
    }

    fn remove_metadata(&self, prefix: &str) {
        remove_notes(prefix);
    }
}

#[global_allocator]
static ALLOCATOR: Cap<System> = Cap::new(System, usize::MAX);

const WASM_PAGE_BYTES: usize = 64 * 1024;
const MEMORY_GAUGE: MemoryGauge = MemoryGauge {
    live: || ALLOCATOR.allocated(),
    #[cfg(not(target_arch = "wasm32"))] // Only clippy compiles this module for another target.
    size: || WASM_PAGE_BYTES,
    #[cfg(target_arch = "wasm32")]
    size: || core::arch::wasm32::memory_size::<0>() * WASM_PAGE_BYTES,
};

/// Wraps [`Member`] for JavaScript, using JSON and numbers that JavaScript can represent.
#[wasm_bindgen(js_name = Member)]
pub struct ObjectMember(Member);

#[wasm_bindgen(js_class = Member)]
impl ObjectMember {
    /// `settings` is a [`crate::settings::MemberSettings`] in JSON.
    #[wasm_bindgen(constructor)]
    pub fn new(settings: &str, now: f64) -> Result<ObjectMember, JsError> {
        std::panic::set_hook(Box::new(|panic| report(&panic.to_string())));
        let settings = serde_json::from_str(settings)?;
        Ok(ObjectMember(Member::new(Box::new(ObjectRows), settings, now as u64, MEMORY_GAUGE)))
    }

    /// `head` is a [`crate::http::RequestHead`] in JSON.
    pub fn ask(&mut self, call: u32, head: &str) -> Result<(), JsError> {
        self.0.start_request(call, serde_json::from_str(head)?);
        Ok(())
    }

    pub fn body(&mut self, call: u32, chunk: Vec<u8>) {
        self.0.push_body(call, Bytes::from(chunk));
    }

    pub fn start(&mut self) {
        self.0.start();
    }

    pub fn announce(&mut self, call: u32, length: usize) {
        self.0.announce_length(call, length);
    }

    #[wasm_bindgen(js_name = bodyRoom)]
    pub fn body_room(&self, call: u32) -> Option<usize> {
        self.0.body_window(call)
    }

    #[wasm_bindgen(js_name = endBody)]
    pub fn end_body(&mut self, call: u32) {
        self.0.end_body(call);
    }

    pub fn cancel(&mut self, call: u32) {
        self.0.cancel(call);
    }

    #[wasm_bindgen(js_name = setRoom)]
    pub fn set_room(&mut self, call: u32, bytes: usize) {
        self.0.set_response_window(call, bytes);
    }

    #[wasm_bindgen(js_name = hearPeer)]
    pub fn hear_peer(&mut self, message: f64, data: Vec<u8>) {
        self.0.on_peer_message(message as u64, data);
    }

    #[wasm_bindgen(js_name = peerAnswered)]
    pub fn peer_answered(&mut self, message: f64, data: Option<Vec<u8>>) {
        self.0.on_peer_response(message as u64, data);
    }

    /// Returns the time at which the member must run next, if there is one.
    pub fn step(&mut self, now: f64) -> Option<f64> {
        self.0.step(now as u64).map(|next| next as f64)
    }

    /// Passes the member's outputs to `host`, in order.
    pub fn outputs(&mut self) {
        for output in self.0.outputs() {
            match output {
                Output::Response { call, response: page } => {
                    let headers = serde_json::json!(page.headers).to_string();
                    answer(call, page.status, &headers, &page.body);
                }
                Output::Begin { call } => begin(call),
                Output::Chunk { call, data } => piece(call, &data),
                Output::End { call } => end(call),
                Output::Abort { call } => abort(call),
                Output::ToPeer { message, to, data } => to_peer(message as f64, to, &data),
                Output::PeerResponse { message, data } => peer_answer(message as f64, &data),
            }
        }
    }

    #[wasm_bindgen(js_name = maySleep)]
    pub fn may_sleep(&self) -> bool {
        self.0.may_hibernate()
    }

    #[wasm_bindgen(js_name = savedStream)]
    pub fn saved_stream(&self, call: u32) -> Option<Vec<u8>> {
        self.0.saved_stream(call)
    }

    #[wasm_bindgen(js_name = alarmAt)]
    pub fn alarm_at(&self) -> Option<f64> {
        self.0.alarm_at().map(|at| at as f64)
    }

    #[wasm_bindgen(js_name = hasStarted)]
    pub fn has_started(&self) -> bool {
        self.0.has_started()
    }

    pub fn revision(&self) -> Option<f64> {
        self.0.revision().map(|revision| revision as f64)
    }

    /// The size of the module's memory in bytes, which never shrinks.
    pub fn memory(&self) -> f64 {
        (MEMORY_GAUGE.size)() as f64
    }

    pub fn claim(&self) -> usize {
        self.0.memory_claim()
    }

    pub fn need(&self) -> usize {
        self.0.required_memory()
    }

    #[wasm_bindgen(js_name = setAllowance)]
    pub fn set_allowance(&mut self, bytes: Option<usize>) {
        self.0.set_allowance(bytes);
    }

    #[wasm_bindgen(js_name = isReplaced)]
    pub fn is_replaced(&self) -> bool {
        self.0.is_replaced()
    }

    /// Returns the reason why the member has stopped, if it has.
    pub fn stopped(&self) -> Option<String> {
        self.0.stop_reason()
    }
}
