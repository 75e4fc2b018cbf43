//! The laboratory's program: the page, and in Web Workers the engine.
//!
//! Both are one program, because they share much code, and a visitor downloads it only once. In the
//! page, Yew draws the parts that change seldom, and [`paint`] those that move. The cluster itself
//! runs in workers, which only [`client`] uses.
//!
//! | module | holds |
//! |---|---|
//! | [`api`] | `window.coracle` |
//! | [`app`] | the structure of the page |
//! | [`components`] | the parts of the page |
//! | [`pictures`] | keys, revisions, leases and the other pictures of ideas |
//! | [`classroom`] | the front page and the lessons |
//! | [`console`] | the view of a real cluster, which `?console` opens |
//! | [`paint`], [`shapes`] | message dots, arcs, the clock |
//! | [`words`] | all texts of the page |
//! | [`state`] | the page's state, and its changes |
//! | [`hooks`] | connects components to the state and the engine |
//! | [`dom`] | the browser |
//! | [`client`] | the engine |

mod api;
mod app;
mod classroom;
mod client;
mod components;
mod console;
mod dom;
mod hooks;
mod paint;
mod pictures;
mod shapes;
mod state;
mod words;

fn main() {
    #[cfg(any(target_arch = "wasm32", clippy))]
    if web_sys::window().is_none() {
        return coracle_worker::main();
    }
    app::start();
}
