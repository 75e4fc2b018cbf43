//! Parses the arguments of `undo`. The host executes the command.

use coracle_api::error::Error;

use super::{Command, Context, Failure, parse_key_range, revision};
use crate::args::{Flag, FlagKind};
use crate::environment::{Environment, UndoArgs};

const DEFAULT_PLAN_PATH: &str = "undo.plan";

pub(super) const COMMAND: Command =
    Command::new("undo", "Reverts keys to an earlier revision or time (not in etcd)")
        .usage("[options] <key> [range_end]")
        .long(
            "Previews the changes and saves them as a plan, which `undo --apply` executes.\n\
             Keys modified since the preview are skipped and saved in a file next to the plan.",
        )
        .flags(&[
            Flag::switch("apply", "Apply the saved plan"),
            Flag::text("from-backup", "Read the earlier keys from this backup"),
            Flag::text("history", "Backup generation to read"),
            Flag::text("identity", "Private key file for the backup"),
            Flag::switch("overwrite", "With --apply, also revert keys modified since the preview"),
            Flag::new("plan", FlagKind::Text, DEFAULT_PLAN_PATH, "Path to the plan file"),
            Flag::switch("prefix", "Revert all keys with this prefix"),
            Flag::int64("rev", "Revision to revert to"),
            revision::TIME,
        ])
        .run(|context| Box::pin(undo(context)));

/// Discards the previously saved plan when the arguments (`words`) of a new preview fail to parse.
pub(crate) fn discard_stale_plan(words: &[Vec<u8>], environment: &dyn Environment) {
    let words = Vec::from_iter(words.iter().map(|word| String::from_utf8_lossy(word)));
    // A misspelt `--apply` must not discard the plan.
    let applies = |word: &str| ["--ap", "--ov"].iter().any(|it| word.starts_with(it));
    let is_preview = !words.iter().any(|word| applies(word) || word == "-apply");
    let separate = words.windows(2).rfind(|pair| pair[0] == "--plan").map(|pair| &*pair[1]);
    let path = words.iter().rev().find_map(|word| word.strip_prefix("--plan=")).or(separate);
    if is_preview {
        // Ignore a failure to discard the plan, so that it does not mask the flag parsing error.
        _ = environment.discard_plan(path.unwrap_or(DEFAULT_PLAN_PATH));
    }
}

async fn undo(context: &Context<'_>) -> Result<(), Failure> {
    let parsed = &context.parsed;
    if !parsed.is_enabled("apply") {
        if parsed.is_enabled("overwrite") {
            return Err(Failure::arguments("--overwrite needs --apply"));
        }
        // Discard the old plan first, so that a failed preview does not leave a rejected plan that
        // could still be applied.
        let discarded = context.environment.discard_plan(parsed.text("plan"));
        discarded.map_err(Failure::error)?;
    }
    let (range, time) = (parse_key_range(parsed)?, revision::parse_time_flag(context, parsed)?);
    let has_target = time.is_some() || parsed.int64("rev") > 0;
    if parsed.is_enabled("apply") {
        if has_target || !parsed.arguments.is_empty() {
            return Err(Failure::arguments(
                "run this without --apply to preview the plan, then run just `undo --apply`",
            ));
        }
    } else if !has_target || !(1..=2).contains(&parsed.arguments.len()) {
        return Err(Failure::arguments(
            "undo needs a key and --rev or --time, for example: undo --prefix app/ --time=10m",
        ));
    }
    let client = &*context.client().await?;
    let undone = async {
        let revision = match time.filter(|_| !parsed.is_set("from-backup")) {
            Some(time) => revision::revision_at_time(context, client, time).await?,
            None => parsed.int64("rev"),
        };
        let undone =
            context.environment.undo(UndoArgs { client, parsed, range, revision, time }).await;
        undone.map_err(|error| Failure { rpc: error.rpc, ..Failure::error(error.message) })
    };
    undone.await.map_err(|mut failure| {
        if let (Some(text), Some(error)) = (&mut failure.message, &failure.rpc)
            && error.is(Error::Compacted)
        {
            text.push_str("; --from-backup reads it from a backup");
        }
        failure
    })
}
