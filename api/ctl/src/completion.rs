//! Generates shell completion scripts for a program's commands and flags.
//!
//! The scripts embed all candidates, so completion starts no process and needs no cluster.

use crate::outline::{FlagOutline, Outline};

/// The script for `shell`, which is bash, zsh, fish or powershell.
pub fn completion_script(program: &Outline, shell: &str) -> Option<String> {
    match shell {
        "bash" => Some(bash_script(program)),
        "zsh" => Some(zsh_script(program)),
        "fish" => Some(fish_script(program)),
        "powershell" => Some(powershell_script(program)),
        _ => None,
    }
}

/// Lists every command with its path from the root command, starting with the root.
fn all_commands(program: &Outline) -> Vec<(String, &Outline)> {
    let mut all = vec![(String::new(), program)];
    let mut index = 0;
    while let Some((path, command)) = all.get(index).cloned() {
        for subcommand in &command.commands {
            all.push((format!("{path} {}", subcommand.name).trim_start().to_owned(), subcommand));
        }
        index += 1;
    }
    all
}

/// The flags of `command` that all its subcommands inherit.
fn global_flags(command: &Outline) -> impl Iterator<Item = &FlagOutline> {
    command.flags.iter().filter(|flag| flag.is_global)
}

/// The flags that only this command has.
fn local_flags(command: &Outline) -> impl Iterator<Item = &FlagOutline> {
    command.flags.iter().filter(|flag| !flag.is_global)
}

/// The completion candidates after the command at `path`: its subcommands, its flags, and the
/// global flags. In `coracle`, the global flags belong to the tool at the start of the path, such
/// as `ctl`.
fn candidates(program: &Outline, path: &str, command: &Outline) -> String {
    let subcommands = command.commands.iter().map(|command| command.name.to_owned());
    let tool = program.commands.iter().find(|tool| path.split(' ').next() == Some(tool.name));
    let inherited = global_flags(program).chain(tool.into_iter().flat_map(global_flags));
    let flags = local_flags(command).chain(inherited).map(|flag| format!("--{}", flag.name));
    subcommands.chain(flags).chain(["--help".to_owned()]).collect::<Vec<_>>().join(" ")
}

fn bash_script(program: &Outline) -> String {
    let name = program.name;
    let cases = all_commands(program).into_iter().map(|(path, command)| {
        format!("        \"{path}\") words=\"{}\" ;;\n", candidates(program, &path, command))
    });
    let cases: String = cases.collect();
    // The script drops flags from the typed words, then drops trailing words until the rest names a
    // command.
    format!(
        "_{name}() {{\n    \
         local path=\"\" words=\"\" word\n    \
         for word in \"${{COMP_WORDS[@]:1:COMP_CWORD-1}}\"; do\n        \
         [[ $word == -* ]] || path=\"${{path:+$path }}$word\"\n    \
         done\n    \
         while :; do\n        \
         case \"$path\" in\n{cases}        \
         esac\n        \
         [[ -n $words || -z $path ]] && break\n        \
         [[ $path == *\" \"* ]] && path=\"${{path% *}}\" || path=\"\"\n    \
         done\n    \
         COMPREPLY=($(compgen -W \"$words\" -- \"${{COMP_WORDS[COMP_CWORD]}}\"))\n\
         }}\n\
         complete -o default -F _{name} {name}\n"
    )
}

/// Generates the zsh script. It can be sourced, or saved in a directory of `fpath`, from which zsh
/// autoloads it as a function.
fn zsh_script(program: &Outline) -> String {
    let name = program.name;
    let cases = all_commands(program).into_iter().map(|(path, command)| {
        let words = candidates(program, &path, command);
        format!("        \"{path}\") compadd -- {words} || _files; return ;;\n")
    });
    let cases: String = cases.collect();
    format!(
        "#compdef {name}\n\
         _{name}() {{\n    \
         local typed=\"\" word\n    \
         for word in \"${{(@)words[2,CURRENT-1]}}\"; do\n        \
         [[ $word == -* ]] || typed=\"${{typed:+$typed }}$word\"\n    \
         done\n    \
         while :; do\n        \
         case \"$typed\" in\n{cases}        \
         esac\n        \
         [[ $typed == *\" \"* ]] && typed=\"${{typed% *}}\" || typed=\"\"\n    \
         done\n\
         }}\n\
         if [[ ${{funcstack[1]}} == _{name} ]]; then _{name} \"$@\"; \
         else compdef _{name} {name}; fi\n"
    )
}

fn fish_script(program: &Outline) -> String {
    let name = program.name;
    let mut script = String::new();
    for (path, command) in all_commands(program) {
        let condition = match path.as_str() {
            "" => "__fish_use_subcommand".to_owned(),
            path => format!(
                "__fish_seen_subcommand_from {}",
                path.replace(
                    ' ',
                    "; and \
                             __fish_seen_subcommand_from "
                )
            ),
        };
        for subcommand in &command.commands {
            script += &format!(
                "complete -c {name} -f -n '{condition}' -a {} -d '{}'\n",
                subcommand.name,
                subcommand.short.replace('\'', "\\'")
            );
        }
        // Skip the root command's global flags; they are emitted below, without a condition.
        for flag in command.flags.iter().filter(|flag| !(flag.is_global && path.is_empty())) {
            script += &format!(
                "complete -c {name} -n '{condition}' -l {} -d '{}'\n",
                flag.name,
                flag.help.replace('\'', "\\'")
            );
        }
    }
    for flag in global_flags(program) {
        let help = flag.help.replace('\'', "\\'");
        script += &format!("complete -c {name} -l {} -d '{help}'\n", flag.name);
    }
    script
}

fn powershell_script(program: &Outline) -> String {
    let name = program.name;
    let cases = all_commands(program).into_iter().map(|(path, command)| {
        let words = candidates(program, &path, command).replace(' ', "', '");
        format!("        '{path}' {{ @('{words}') }}\n")
    });
    let cases: String = cases.collect();
    format!(
        "Register-ArgumentCompleter -Native -CommandName {name} -ScriptBlock {{\n    \
         param($word, $ast, $position)\n    \
         $typed = $ast.CommandElements | Select-Object -Skip 1 | ForEach-Object {{ \"$_\" }}\n    \
         $path = ($typed | Where-Object {{ $_ -notlike '-*' -and $_ -ne $word }}) -join ' '\n    \
         $words = switch ($path) {{\n{cases}    \
         }}\n    \
         $words | Where-Object {{ $_ -like \"$word*\" }}\n\
         }}\n"
    )
}
