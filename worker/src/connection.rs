//! The conductor's connection to a node's worker.
//!
//! Usually the conductor's worker creates the node's, which gives the fastest messages. In Firefox
//! the page creates it (`www/boot.js`), because there a worker sometimes hangs permanently if it
//! creates a worker while another one is being terminated. Messages then go through a channel.

use js_sys::{Array, Function, Object, Reflect};
use wasm_bindgen::prelude::*;
use web_sys::{MessageChannel, MessagePort, Worker, WorkerOptions, WorkerType};

use crate::scope;
use crate::wire::EncodedMessage;

/// A connection to a node's worker. Dropping it terminates the worker.
pub(crate) enum Connection {
    Direct(Worker),
    ViaMainThread {
        messages: MessagePort,
        /// The port that receives the worker's errors. Posting any message to it terminates the
        /// worker.
        control: MessagePort,
    },
}

impl Connection {
    /// Creates a worker, and sends it the program.
    pub(crate) fn open(on_message: &Function, on_error: &Function) -> Result<Connection, JsValue> {
        let start = Object::new();
        Reflect::set(&start, &"module".into(), &wasm_bindgen::module())?;
        let Some(page) = scope::worker_factory_port() else {
            let worker = scope::spare_worker().map_or_else(create, Ok)?;
            worker.set_onmessage(Some(on_message));
            worker.set_onerror(Some(on_error));
            worker.post_message(&start)?;
            return Ok(Connection::Direct(worker));
        };
        let (messages, control) = (MessageChannel::new()?, MessageChannel::new()?);
        Reflect::set(&start, &"host".into(), &messages.port2())?;
        let request = Array::of2(&start, &control.port2());
        let transfer_list = Array::of2(&messages.port2(), &control.port2());
        page.post_message_with_transferable(&request, &transfer_list)?;
        let (messages, control) = (messages.port1(), control.port1());
        messages.set_onmessage(Some(on_message));
        control.set_onmessage(Some(on_error));
        Ok(Connection::ViaMainThread { messages, control })
    }

    pub(crate) fn post(
        &self,
        EncodedMessage { value, transfer_list }: EncodedMessage,
    ) -> Result<(), JsValue> {
        match (self, &transfer_list) {
            (Connection::Direct(worker), None) => worker.post_message(&value),
            (Connection::Direct(worker), Some(transfer_list)) => {
                worker.post_message_with_transfer(&value, transfer_list)
            }
            (Connection::ViaMainThread { messages, .. }, _) => {
                messages.post_message_with_transferable(&value, &transfer_list.unwrap_or_default())
            }
        }
    }
}

fn create() -> Result<Worker, JsValue> {
    let options = WorkerOptions::new();
    options.set_type(WorkerType::Module);
    options.set_name("node");
    Worker::new_with_options(&scope::script_url(), &options)
}

impl Drop for Connection {
    fn drop(&mut self) {
        // Remove the listeners, or later messages would call closures that have been dropped.
        match self {
            Connection::Direct(worker) => {
                worker.set_onmessage(None);
                worker.set_onerror(None);
                worker.terminate();
            }
            Connection::ViaMainThread { messages, control } => {
                messages.close();
                control.set_onmessage(None);
                // This fails only if the page has closed, which terminates all its workers anyway.
                let _ = control.post_message(&JsValue::NULL);
            }
        }
    }
}
