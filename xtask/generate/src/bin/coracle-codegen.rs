//! Generates Rust code from the `.proto` files without `protoc`: protox parses them, and prost and
//! tonic write the code.
//!
//! | directory | contents of its `generated` subdirectory |
//! |---|---|
//! | `api/src` | etcd's messages |
//! | `core/src/api` | the messages for members and the log |
//! | `core/gateway/src` | the descriptors of etcd's API |
//! | `server/src` | messages and descriptors of gRPC's own services |
//! | `tests/src` | gRPC clients |
//!
//! The output is checked in; `--check` fails if it is out of date with the `.proto` files.

use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context, Result, bail};

const PROTOS: [&str; 6] =
    ["kv.proto", "auth.proto", "rpc.proto", "v3lock.proto", "v3election.proto", "peer.proto"];
/// The file with the descriptors of etcd's messages, which the JSON gateway uses.
const DESCRIPTORS: &str = "etcd.bin";
/// gRPC's own services, which only the native server offers.
const GRPC_PROTOS: [&str; 3] = [
    "grpc/health/v1/health.proto",
    "grpc/reflection/v1/reflection.proto",
    "grpc/reflection/v1alpha/reflection.proto",
];
const GRPC_DESCRIPTORS: &str = "grpc.bin";
/// The generated message files. gRPC reflection v1 and v1alpha have the same messages, so only v1
/// is needed.
const GRPC_MESSAGES: [&str; 2] = ["grpc.health.v1.rs", "grpc.reflection.v1.rs"];
const PEER_MESSAGES: &str = "coraclepb.rs";
const CLIENT_FILES: [&str; 3] = ["etcdserverpb.rs", "v3lockpb.rs", "v3electionpb.rs"];

fn main() -> Result<()> {
    let check = env::args().any(|argument| argument == "--check");
    let package = env::var_os("CARGO_MANIFEST_DIR").context("run it with cargo")?;
    let root = Path::new(&package).join("../..");
    let scratch = env::temp_dir().join(format!("coracle-codegen-{}", std::process::id()));
    let messages = scratch.join("messages");
    let services = scratch.join("services");
    fs::create_dir_all(&messages)?;
    fs::create_dir_all(&services)?;
    let descriptions = scratch.join("descriptors");
    fs::create_dir_all(&descriptions)?;

    let proto = root.join("api/proto");
    let descriptors = protox::compile(PROTOS, [&proto, &root.join("core/proto")])
        .context("a .proto file does not parse")?;

    let mut config = prost_build::Config::new();
    // Generate `Bytes` fields, so that keys and values are zero-copy slices of the received frame.
    config.bytes(["."]).out_dir(&messages);
    // Box these large fields, because peer messages are copied often.
    let summaries = ["PeerRequest.summary", "PeerResponse.summary", "LineageSummary.sender"];
    let standby = ["Command.request.standby", "PeerResponse.response.standby"];
    for field in summaries.into_iter().chain(standby) {
        config.boxed(format!(".coraclepb.{field}"));
    }
    config.compile_fds(descriptors.clone())?;

    let mut builder = tonic_prost_build::configure()
        // The server side is written by hand (`server/src/rpc`), which halves the CPU time per
        // call.
        .build_server(false)
        .codec_path("crate::codec::Codec")
        .out_dir(&services);
    for package in ["mvccpb", "authpb", "coraclepb", "etcdserverpb", "v3lockpb", "v3electionpb"] {
        builder = builder.extern_path(format!(".{package}"), format!("::coracle_api::{package}"));
    }
    builder.compile_fds(descriptors)?;

    sync(&messages, &root.join("api/src/generated"), check, |name| name != PEER_MESSAGES)?;
    sync(&messages, &root.join("core/src/api/generated"), check, |name| name == PEER_MESSAGES)?;
    sync(&services, &root.join("tests/src/generated"), check, |name| CLIENT_FILES.contains(&name))?;
    let is_etcd_proto = |name: &&str| *name != "peer.proto";
    let etcd = file_descriptors(&proto, PROTOS.iter().copied().filter(is_etcd_proto))?;
    fs::write(descriptions.join(DESCRIPTORS), etcd)?;
    sync(&descriptions, &root.join("core/gateway/src/generated"), check, |_| true)?;

    let grpc = scratch.join("grpc");
    fs::create_dir_all(&grpc)?;
    let proto = scratch.join("proto");
    for name in GRPC_PROTOS {
        // Derive reflection v1alpha from v1, since they differ only in the package name.
        let source = root.join("server/proto").join(name.replace("v1alpha", "v1"));
        let (text, copy) = (fs::read_to_string(source)?, proto.join(name));
        fs::create_dir_all(copy.parent().context("the file is in a directory")?)?;
        let is_older = name.contains("v1alpha");
        fs::write(copy, if is_older { text.replace(".v1;", ".v1alpha;") } else { text })?;
    }
    let descriptors = protox::compile(GRPC_PROTOS.map(|name| proto.join(name)), [&proto])
        .context("server/proto does not parse")?;
    let mut config = prost_build::Config::new();
    config.bytes(["."]).out_dir(&grpc);
    config.compile_fds(descriptors)?;
    fs::write(grpc.join(GRPC_DESCRIPTORS), file_descriptors(&proto, GRPC_PROTOS)?)?;
    sync(&grpc, &root.join("server/src/generated"), check, |name| {
        name == GRPC_DESCRIPTORS || GRPC_MESSAGES.contains(&name)
    })?;
    fs::remove_dir_all(&scratch)?;
    Ok(())
}

/// A `FileDescriptorSet` with the messages and services of `files`, without comments.
fn file_descriptors(
    proto: &Path,
    files: impl IntoIterator<Item = &'static str>,
) -> Result<Vec<u8>> {
    let mut compiler = protox::Compiler::new([proto])?;
    compiler.include_imports(true).include_source_info(false);
    compiler.open_files(files)?;
    Ok(compiler.encode_file_descriptor_set())
}

/// Copies the files in `from` for which `wanted` is true to `to`. With `check`, fails instead if a
/// copy is out of date.
fn sync(from: &Path, to: &Path, check: bool, wanted: impl Fn(&str) -> bool) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let path: PathBuf = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default().to_owned();
        if !wanted(&name) {
            continue;
        }
        let text = fs::read(&path)?;
        let target = to.join(&name);
        if fs::read(&target).is_ok_and(|present| present == text) {
            continue;
        }
        if check {
            bail!(
                "{} is out of date with the .proto files: run `cargo xtask codegen`",
                target.display()
            );
        }
        fs::write(&target, text)?;
        println!("wrote {}", target.display());
    }
    Ok(())
}
