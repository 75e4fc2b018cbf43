//! Prepares compiled WebAssembly for browsers: `coracle-bindgen INPUT.wasm DIR NAME` writes
//! `NAME.js` and `NAME_bg.wasm`. With `--instances` as the last argument, the script is a function
//! `load(host)`, which returns the exports of a new instance at each call; the module's imports are
//! the functions of `host`. With `--names`, the module keeps the names of its functions.
//!
//! It uses wasm-bindgen as a library, so its version is pinned next to that of the `wasm-bindgen`
//! crate, which it must match, and no CLI has to be installed.

use std::path::Path;
use std::{env, fs};

use anyhow::{Context, Result, bail};
use wasm_bindgen_cli_support::Bindgen;

fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let (input, directory, name, option) = match arguments.as_slice() {
        [input, directory, name] => (input, directory, name, ""),
        [input, directory, name, option]
            if ["--instances", "--names"].contains(&option.as_str()) =>
        {
            (input, directory, name, option.as_str())
        }
        _ => bail!("usage: coracle-bindgen INPUT.wasm DIR NAME [--instances | --names]"),
    };
    let instances = option == "--instances";
    let directory = Path::new(directory);
    let mut bindgen = Bindgen::new();
    match instances {
        true => bindgen.no_modules(true)?,
        // Strip the function names, which make up two thirds of the site's quick build. A panic
        // still reports its file and line without them.
        false => bindgen.web(true)?.demangle(false).remove_name_section(option != "--names"),
    };
    bindgen
        .input_path(input)
        .typescript(false)
        // The caller passes the module's path, because the files are renamed afterwards.
        .omit_default_module_path(true)
        .remove_producers_section(true)
        .out_name(name)
        .generate(directory)
        .with_context(|| format!("{input} cannot be made loadable"))?;
    if instances {
        let glue = directory.join(format!("{name}.js"));
        let script = fs::read_to_string(&glue)?;
        // Disable `FinalizationRegistry`: the host discards whole instances, and finalizers would
        // later run their destructors against the storage of the replacement instances.
        let start = "export function load(host) {\nconst FinalizationRegistry = undefined;";
        fs::write(&glue, format!("{start}\n{script}\nreturn wasm_bindgen;\n}}\n"))?;
    }
    Ok(())
}
