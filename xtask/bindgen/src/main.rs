//! Prepares compiled WebAssembly for browsers: `coracle-bindgen INPUT.wasm FOLDER NAME` writes
//! `NAME.js` and `NAME_bg.wasm`. With `--instances` as the last argument, the script is a function
//! `load(host)`, which returns the exports of a new instance at each call; the module's imports are
//! the functions of `host`. With `--names`, the module keeps the names of its functions.
//!
//! It uses wasm-bindgen as a library. So the version is pinned beside that of the library that it
//! must match, and no program has to be installed.

use std::path::Path;
use std::{env, fs};

use anyhow::{Context, Result, bail};
use wasm_bindgen_cli_support::Bindgen;

fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let (input, folder, name, option) = match arguments.as_slice() {
        [input, folder, name] => (input, folder, name, ""),
        [input, folder, name, option] if ["--instances", "--names"].contains(&option.as_str()) => {
            (input, folder, name, option.as_str())
        }
        _ => bail!("usage: coracle-bindgen INPUT.wasm FOLDER NAME [--instances | --names]"),
    };
    let instances = option == "--instances";
    let folder = Path::new(folder);
    let mut bindgen = Bindgen::new();
    match instances {
        true => bindgen.no_modules(true)?,
        // The names of functions are two thirds of the page's quick build. A panic still reports
        // its file and line.
        false => bindgen.web(true)?.demangle(false).remove_name_section(option != "--names"),
    };
    bindgen
        .input_path(input)
        .typescript(false)
        // The caller provides the module, because the files are renamed.
        .omit_default_module_path(true)
        .remove_producers_section(true)
        .out_name(name)
        .generate(folder)
        .with_context(|| format!("{input} cannot be made loadable"))?;
    if instances {
        let glue = folder.join(format!("{name}.js"));
        let script = fs::read_to_string(&glue)?;
        // The host discards whole instances. A finalizer would run their destructors later, which
        // use the storage of their successors.
        let start = "export function load(host) {\nconst FinalizationRegistry = undefined;";
        fs::write(&glue, format!("{start}\n{script}\nreturn wasm_bindgen;\n}}\n"))?;
    }
    Ok(())
}
