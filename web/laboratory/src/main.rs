//! The laboratory's program: the page, and in Web Workers the engine.
//!
//! Both are one program, because they share much code, and a visitor downloads it only once.

fn main() {
    #[cfg(any(target_arch = "wasm32", clippy))]
    if web_sys::window().is_none() {
        return coracle_worker::main(coracle_web::run_trial);
    }
    coracle_web::app::start();
}
