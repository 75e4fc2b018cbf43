//! The `put` command.

use coracle_api::etcdserverpb::PutRequest;

use super::{Command, Context, Failure, hints};
use crate::args::{Flag, FlagKind, ParsedArgs};
use crate::environment::Environment;
use crate::format::Output;

const ARG_COUNT_ERROR: &str = "put command needs 1 argument and input from stdin or 2 arguments";

pub(super) const COMMAND: Command = Command::new("put", "Puts the given key into the store")
    .usage("[options] <key> <value> (<value> can also be given from stdin)")
    .long(
        "Puts the given key into the store.\n\n\
         A <value> that begins with '-' is parsed as a flag.\n\
         Insert '--' before it:\n\n\
         $ put <key> -- <value>\n\
         $ put -- <key> <value>\n\n\
         If <value> isn't given as a command line argument and '--ignore-value' is not \
         specified,\n\
         this command reads the value from standard input:\n\n\
         $ cat file | put <key>\n\
         will store the content of the file to <key>.",
    )
    .flags(&FLAGS)
    .run(|context| Box::pin(put(context)));

pub(super) static FLAGS: [Flag; 4] = [
    Flag::switch("ignore-lease", "updates the key using its current lease"),
    Flag::switch("ignore-value", "updates the key using its current value"),
    Flag::new("lease", FlagKind::Text, "0", "lease ID (in hexadecimal) to attach to the key"),
    Flag::switch("prev-kv", "return the previous key-value pair before modification"),
];

async fn put(context: &Context<'_>) -> Result<(), Failure> {
    let request = request(&context.parsed, Some(context.environment)).await?;
    let client = context.client().await?;
    let response = context.with_command_timeout(client.put(request)).await?;
    context.show(&Output::Put(response))
}

/// Builds the request from the arguments. A missing value is read from the standard input of
/// `host`. In a transaction, `host` is `None`, because the input holds the rest of the transaction.
pub(super) async fn request(
    parsed: &ParsedArgs,
    host: Option<&dyn Environment>,
) -> Result<PutRequest, Failure> {
    let ignore_value = parsed.is_enabled("ignore-value");
    let Some(key) = parsed.arguments.first() else {
        return Err(Failure::arguments(ARG_COUNT_ERROR));
    };
    let value = match parsed.arguments.get(1) {
        Some(_) if ignore_value => {
            return Err(Failure::arguments(
                "put command needs only 1 argument when 'ignore-value' is set",
            ));
        }
        Some(value) => value.clone(),
        None if ignore_value => Vec::new(),
        None => match host {
            Some(host) => read_stdin_value(host).await?,
            None => return Err(Failure::arguments(ARG_COUNT_ERROR)),
        },
    };
    let lease = hints::parse_lease(parsed.invocation, "bad lease ID", parsed.text("lease"))?;
    Ok(PutRequest {
        key: key.clone().into(),
        value: value.into(),
        lease,
        prev_kv: parsed.is_enabled("prev-kv"),
        ignore_value,
        ignore_lease: parsed.is_enabled("ignore-lease"),
    })
}

async fn read_stdin_value(environment: &dyn Environment) -> Result<Vec<u8>, Failure> {
    let mut value = Vec::new();
    while let Ok(Some(line)) = environment.read_line().await {
        value.extend_from_slice(&line);
    }
    // Accept an empty value only if stdin is a file. An empty pipe may mean that the upstream
    // program failed, so it is rejected.
    if value.is_empty() && !environment.is_stdin_a_file() {
        return Err(Failure::arguments(ARG_COUNT_ERROR));
    }
    Ok(value)
}
