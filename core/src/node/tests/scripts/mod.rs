//! Runs the scripts in `core/src/raft/scripts`, whose README describes the commands, and compares
//! their output with the recorded output.

mod transcript;

use std::sync::Arc;
use std::time::Duration;

use self::transcript::{LinkFault, Transcript, TranscriptListener};
use super::cluster::{Cluster, RunOnCluster, TestNode};
use crate::api::etcdserverpb as pb;
use crate::auth::Caller;
use crate::error::Error;
use crate::platform::step::Tag;
use crate::sync::Mutex;
use crate::trace::Trace;

#[test]
#[allow(clippy::disallowed_methods)] // File access is needed to read the scripts.
fn raft_matches_the_recorded_scripts() {
    let mut changed = Vec::new();
    for file in std::fs::read_dir("src/raft/scripts").unwrap() {
        let path = file.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "txt") {
            println!("{}", path.display());
            let recorded = std::fs::read_to_string(&path).unwrap();
            let played = run_script(&recorded);
            if std::env::var_os("CORACLE_BLESS").is_some() {
                std::fs::write(&path, played).unwrap();
            } else if played != recorded {
                println!("{played}");
                changed.push(path);
            }
        }
    }
    assert!(changed.is_empty(), "record with CORACLE_BLESS=1, and review the diff: {changed:#?}");
}

/// Runs a script, and returns it with the actual output after each block of commands.
fn run_script(text: &str) -> String {
    let cluster = Cluster::unstarted(0);
    let transcript = Arc::new(Mutex::new(Transcript::new(cluster.executor.clone())));
    let mut script = ScriptRunner { cluster, transcript, flags: Vec::new() };
    let blocks = text.trim_end().split("\n\n").map(|block| {
        let commands = block.split("\n---").next().unwrap();
        for line in commands.lines().filter(|line| !line.starts_with('#')) {
            script.run(&line.split(' ').collect::<Vec<_>>());
            script.cluster.run(Duration::ZERO);
        }
        match script.transcript.lock().take_output() {
            output if output.is_empty() => format!("{commands}\n"),
            output => format!("{commands}\n---\n{output}"),
        }
    });
    blocks.collect::<Vec<_>>().join("\n")
}

struct ScriptRunner {
    cluster: Cluster,
    transcript: Arc<Mutex<Transcript>>,
    flags: Vec<String>,
}

fn parse_tag(name: &str) -> Tag {
    name.strip_prefix('n').and_then(|number| number.parse().ok()).expect("a name such as n1")
}

fn parse_millis(text: &str) -> Duration {
    Duration::from_millis(text.parse().expect("a number of milliseconds"))
}

fn to_strings(words: &[&str]) -> Vec<String> {
    words.iter().map(ToString::to_string).collect()
}

impl ScriptRunner {
    fn run(&mut self, words: &[&str]) {
        let link = |from, to, kinds, delay| {
            self.transcript.lock().link_faults.push(LinkFault::new(
                from,
                to,
                to_strings(kinds),
                delay,
            ));
        };
        match *words {
            ["cluster", size, ref flags @ ..] => self.bootstrap(size.parse().unwrap(), flags),
            ["run", time] => self.cluster.run(parse_millis(time)),
            ["show", ref kinds @ ..] => self.transcript.lock().printed_kinds = to_strings(kinds),
            ["drop", from, to, ref kinds @ ..] => link(from, to, kinds, None),
            ["delay", from, to, time, ref kinds @ ..] => {
                link(from, to, kinds, Some(parse_millis(time)))
            }
            ["cut", one, other] => {
                link(one, other, &[], None);
                link(other, one, &[], None);
            }
            ["heal"] => self.transcript.lock().link_faults.clear(),
            ["disk", node, time] => {
                self.cluster.slow_down(parse_tag(node), "wal", parse_millis(time))
            }
            ["backend", node, time] => {
                self.cluster.slow_down(parse_tag(node), "backend", parse_millis(time))
            }
            ["crash", node] => self.cluster.kill(parse_tag(node)),
            ["stop", node] => self.cluster.stop(parse_tag(node)),
            ["start", node, ref flags @ ..] => self.start(parse_tag(node), flags),
            ["closed", peer, "at", node] => self.node(node).peer_exited(self.id(peer)),
            ["status"] => self.print_status(),
            [_, node, ..] => self.request(node, words),
            _ => panic!("no command: {words:?}"),
        }
    }

    /// Starts a client request, whose result is printed when it completes.
    fn request(&self, name: &str, words: &[&str]) {
        let (node, transcript, words) =
            (self.node(name), self.transcript.clone(), to_strings(words));
        let id = words.get(2).filter(|word| word.starts_with('n')).map_or(0, |name| self.id(name));
        drop(self.cluster.spawn_on(parse_tag(name), async move {
            let result = call(&node, &words, id).await.unwrap_or_else(|error| error.to_string());
            transcript.lock().print(&format!("{} ⇒ {result}", words.join(" ")));
        }));
    }

    /// Starts a cluster that n1 leads, and sets the time to 0.
    fn bootstrap(&mut self, size: Tag, flags: &[&str]) {
        (self.cluster, self.flags) = (Cluster::unstarted(size), to_strings(flags));
        *self.transcript.lock() = Transcript::new(self.cluster.executor.clone());
        let transcript = self.transcript.clone();
        self.cluster
            .set_routing_hook(move |sent, response| transcript.lock().route(sent, response));
        (1..=size).for_each(|tag| self.start(tag, &[]));
        let leader = self.cluster.nodes[&self.cluster.wait_for_leader()].clone();
        self.cluster.run(Duration::from_secs(6));
        let request = pb::MoveLeaderRequest { target_id: self.id("n1") };
        leader.move_leader(&Caller::Internal, request).block_on(&self.cluster).unwrap();
        self.cluster.run(Duration::from_millis(2_020));
        self.transcript.lock().reset();
    }

    fn start(&mut self, tag: Tag, flags: &[&str]) {
        self.cluster.trace =
            Trace::with_listener(Arc::new(TranscriptListener(tag, self.transcript.clone())));
        let started = self.cluster.start_with(tag, |config| {
            (config.heartbeat_interval, config.election_timeout) =
                (parse_millis("100"), parse_millis("1000"));
            config.strict_reconfig_check = false;
            // A protocol upgrade would add an entry to every recorded log.
            config.newest_protocol = crate::protocol::OLDEST;
            for flag in self.flags.iter().map(String::as_str).chain(flags.iter().copied()) {
                match flag.split_once('=') {
                    Some(("pre-vote", value)) => config.pre_vote = value.parse().unwrap(),
                    Some(("lease-reads", value)) => config.lease_reads = value.parse().unwrap(),
                    Some(("election-timeout", time)) => {
                        config.election_timeout = parse_millis(time)
                    }
                    Some(("notice-delay", time)) => config.commit_notice_delay = parse_millis(time),
                    Some(("apply-backlog", entries)) => {
                        config.limits.apply_backlog = entries.parse().unwrap();
                        config.limits.step_keys = 0;
                    }
                    _ => panic!("no flag: {flag}"),
                }
            }
        });
        started.unwrap();
        self.transcript.lock().ids.insert(tag, self.cluster.nodes[&tag].member_id());
    }

    fn print_status(&self) {
        for (tag, node) in &self.cluster.nodes {
            let (it, voters) = (node.progress(), node.reporter().raft_voters().len());
            let role =
                if node.handles.stop.reason().is_some() { "stopped" } else { it.role.name() };
            self.transcript.lock().print(&format!(
                "n{tag} {role} term={} last={} commit={} voters={voters}",
                it.term, it.last_log_index, it.committed
            ));
        }
    }

    fn node(&self, name: &str) -> Arc<TestNode> {
        self.cluster.nodes[&parse_tag(name)].clone()
    }

    fn id(&self, name: &str) -> u64 {
        self.transcript.lock().ids[&parse_tag(name)]
    }
}

/// Executes the client command in `words` on `node`. `id` is the ID of the member that the command
/// targets, if any.
async fn call(node: &TestNode, words: &[String], id: u64) -> Result<String, Error> {
    let (by, key) = (&Caller::Internal, "key".into());
    match words[0].as_str() {
        "get" => {
            let found = node.range(by, pb::RangeRequest { key, ..Default::default() }).await?.kvs;
            let value = found.first().map(|it| String::from_utf8_lossy(&it.value));
            return Ok(value.unwrap_or("nothing".into()).into_owned());
        }
        "put" => {
            let value = words[2].clone().into();
            node.put(by, pb::PutRequest { key, value, ..Default::default() }).await?;
        }
        "move-leader" => _ = node.move_leader(by, pb::MoveLeaderRequest { target_id: id }).await?,
        "remove" => _ = node.member_remove(by, pb::MemberRemoveRequest { id }).await?,
        _ => panic!("no command: {words:?}"),
    }
    Ok("ok".to_owned())
}
