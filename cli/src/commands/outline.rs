//! `coracle outline`: prints all programs, commands and flags as JSON. `xtask/generate` generates
//! manual pages and completions from it, and a test generates `docs/commands.md`.

use coracle_ctl::args::Flag;
use coracle_ctl::{FlagOutline, Outline, completion_script, describe_flag};
use coracle_server::{config, proxy};
use coracle_supervisor::testing;
use coracle_tools::tcp_gateway;
use serde_json::json;

/// All programs as JSON.
pub fn programs_json() -> String {
    json!(outlines()).to_string()
}

/// The shell completion script for `coracle`, if `arguments` are `ctl completion SHELL` or `utl
/// completion SHELL`. It covers the whole program, because a shell keeps only one script for each
/// name.
pub fn completion(arguments: &[String]) -> Option<String> {
    let [tool, name, shell] = arguments else { return None };
    if !matches!((tool.as_str(), name.as_str()), ("ctl" | "utl", "completion")) {
        return None;
    }
    let [program, ..] = outlines();
    completion_script(&program, shell)
}

/// The command trees of `coracle`, `etcd`, `etcdctl` and `etcdutl`.
fn outlines() -> [Outline; 4] {
    let version = bool_flag("version", "Print the version and exit.");
    let server = Outline {
        flags: [vec![version.clone()], config::outline().flags].concat(),
        ..config::outline()
    };
    let gateway = Outline {
        commands: vec![start_subcommand("Starts the gateway", &tcp_gateway::FLAGS)],
        ..command("gateway", "Forwards TCP connections to members")
    };
    let proxy = Outline {
        commands: vec![start_subcommand("Starts the proxy", proxy::flags::FLAGS)],
        ..command("grpc-proxy", "Proxies gRPC calls to members")
    };
    let links = Outline {
        usage: "[DIRECTORY]",
        long: "Creates the links in DIRECTORY, or next to the program. When invoked through a \
               link, Coracle behaves like that etcd program.",
        ..command("links", "Creates etcd, etcdctl and etcdutl links to this program")
    };
    let check = Outline {
        usage: "[FLAGS OF SERVE | --unit=NAME]",
        long: "Reads the flags, environment variables and referenced files as serve does, and \
               prints every problem, or the data directory. It does not open that directory, and \
               ports may be in use. Run it as the member's user, or as root with --unit to check \
               the settings of a systemd unit.",
        ..command("check-settings", "Validates the settings of serve without starting a member")
    };
    let demo = Outline {
        usage: "[-- FLAGS FOR EACH MEMBER]",
        flags: vec![
            FlagOutline {
                takes_value: true,
                ..bool_flag("data-dir", "Keep data and logs in this directory.")
            },
            bool_flag("fresh", "Delete the previous demo's data first."),
            FlagOutline {
                takes_value: true,
                ..bool_flag("client-ports", "The three client ports, instead of 2379,22379,32379.")
            },
            FlagOutline {
                takes_value: true,
                ..bool_flag("console-port", "The port of the web UI, instead of 8080.")
            },
        ],
        ..command("demo", "Starts a local three-member cluster with a web UI for injecting faults")
    };
    let program = Outline {
        flags: vec![version],
        commands: vec![
            demo,
            testing::options::outline(),
            testing::fault_command::outline(),
            config::outline(),
            super::restore::outline(),
            Outline { name: "ctl", ..coracle_ctl::outline() },
            Outline { name: "utl", ..coracle_tools::utl::outline() },
            gateway.clone(),
            proxy.clone(),
            links,
            check,
            command("version", "Prints the Coracle version and the etcd API version"),
        ],
        ..command("coracle", "A key-value store that speaks etcd's API")
    };
    let server = Outline { name: "etcd", commands: vec![gateway, proxy], ..server };
    [program, server, coracle_ctl::outline(), coracle_tools::utl::outline()]
}

fn command(name: &'static str, short: &'static str) -> Outline {
    Outline { name, short, ..Outline::default() }
}

fn start_subcommand(short: &'static str, flags: &[Flag]) -> Outline {
    Outline { flags: flags.iter().map(describe_flag).collect(), ..command("start", short) }
}

fn bool_flag(name: &'static str, help: &'static str) -> FlagOutline {
    FlagOutline { name, help, ..FlagOutline::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(line: &str) -> Option<String> {
        completion(&Vec::from_iter(line.split(' ').map(str::to_owned)))
    }

    #[test]
    fn ctl_11_completion_covers_all_subcommands_and_global_flags() {
        let bash = script("ctl completion bash").expect("a script");
        for (typed, completed) in [
            ("ser", "serve\n"),
            ("ctl member li", "list\n"),
            ("ctl member list --endp", "--endpoints\n"),
            ("utl snapshot status --write", "--write-out\n"),
            ("utl --endp", "\n"),
        ] {
            let all = Vec::from_iter(["coracle"].into_iter().chain(typed.split(' ')));
            let (last, [.., previous, current]) = (all.len() - 1, &all[..]) else { panic!() };
            let words = format!("COMP_WORDS=(coracle {typed}); COMP_CWORD={last}");
            let call =
                format!("$(complete -p coracle | grep -o '_[a-z]*') coracle {current} {previous}");
            let program = format!("{bash}{words}; {call}; echo ${{COMPREPLY[*]}}");
            let file = tempfile::NamedTempFile::new().expect("a file");
            std::fs::write(&file, program).expect("writable");
            let output = std::process::Command::new("bash").arg(file.path()).output();
            assert_eq!(output.expect("bash runs").stdout, completed.as_bytes(), "{typed}");
        }
        let fish = script("utl completion fish").expect("a script");
        assert!(
            fish.lines().any(|it| it.contains("subcommand ctl") && it.contains("-l endpoints "))
        );
        for line in ["ctl completion tcsh", "ctl get bash", "serve completion bash"] {
            assert_eq!(script(line), None, "{line}");
        }
    }
}
