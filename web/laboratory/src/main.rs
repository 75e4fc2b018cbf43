//! The laboratory's entry point: runs the UI on the main thread and the engine in Web Workers.
//!
//! The UI and the engine are one binary, because they share much code, which a visitor then
//! downloads only once.

fn main() {
    #[cfg(any(target_arch = "wasm32", clippy))]
    if web_sys::window().is_none() {
        return coracle_worker::main(coracle_web::run_job);
    }
    coracle_web::app::start();
}
