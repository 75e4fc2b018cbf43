//! Migrates lessons of format 1, so that their scripts, texts and conditions still hold.

use super::task::DEFAULT_NODES;
use crate::lesson::{Step, Task, Text};
use crate::script::{Command, Instruction};

pub(super) fn migrate(Step { task, text, after, .. }: &mut Step) {
    migrate_setup(task);
    let scripts = [&mut task.scene, &mut task.solution, &mut task.mistake].into_iter();
    let story = task.stop.iter_mut().map(|stop| &mut stop.script);
    let moves = task.challenge.iter_mut().flat_map(|it| &mut it.moves).map(|it| &mut it.script);
    scripts.chain(story).chain(moves).flatten().for_each(migrate_instruction);
    text.iter_mut().chain(after).for_each(migrate_buttons);
}

/// Texts and conditions may quote terms and indexes. The cluster spent a term and some entries on
/// its bootstrap, so it now starts after as many.
fn migrate_setup(task: &mut Task) {
    /// The index before the first leader's last bootstrap entry, for 1 to 9 nodes.
    const INITIAL_INDEXES: [u8; 9] = [4, 7, 10, 14, 18, 22, 27, 32, 36];
    let Ok(mut setup) = serde_json::from_str::<serde_json::Value>(&task.setup) else { return };
    let nodes = setup["nodes"].as_u64().unwrap_or(DEFAULT_NODES.into()) as usize;
    setup["tuning"]["initial_term"] = u8::from(nodes > 1).into();
    setup["tuning"]["initial_index"] = INITIAL_INDEXES[nodes - 1].into();
    task.setup = setup.to_string();
}

fn migrate_buttons(text: &mut Text) {
    match text {
        Text::Buttons(buttons) => {
            buttons.iter_mut().flat_map(|(_, script)| script).for_each(migrate_instruction);
        }
        Text::Element(_, children) => children.iter_mut().for_each(migrate_buttons),
        _ => {}
    }
}

/// `snapshot save` needed no quorum, and `snapshot restore` kept the revision.
fn migrate_instruction(instruction: &mut Instruction) {
    let Instruction::Exec(Command { line, .. }) = instruction else { return };
    let is_name = |word: &&str| !word.starts_with('-') && !["etcdctl", "etcdutl"].contains(word);
    let names = Vec::from_iter(line.split_whitespace().filter(is_name));
    // A global flag may have its value as a separate word.
    let has_flag_first = line.split(" snapshot ").next().is_some_and(|it| it.contains("--"));
    let at = names.iter().position(|name| *name == "snapshot");
    let (flag, value) = match at.filter(|at| *at == 0 || has_flag_first).map(|at| &names[at..]) {
        Some([_, "save", ..]) => ("--consistency", "s"),
        Some([_, "restore", ..]) => ("--bump-revision", "0"),
        _ => return,
    };
    if !line.contains(flag) {
        *line = format!("{line} {flag}={value}");
    }
}
