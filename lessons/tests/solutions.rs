//! Plays every step of every lesson on a real cluster in virtual time. The solution must reach the
//! goals, but not before its last line, at the speed of a learner who reads and types. The frequent
//! mistake must not reach them.
//!
//! `LESSON=leases cargo test -p coracle-lessons --test solutions -- --nocapture` plays one lesson
//! and prints what its commands print.

use std::cell::{Cell, RefCell};
use std::fs;
use std::path::PathBuf;
use std::sync::Mutex;
use std::thread;

use coracle_lessons::Lesson;
use coracle_lessons::lesson::{Goal, Step, Task, Text, id};
use coracle_lessons::play::goals::{Progress, Ran};
use coracle_lessons::play::{Laboratory, Player, holds, prepare};
use coracle_lessons::read;
use coracle_lessons::script::{Command, Instruction, runs_on};
use coracle_sim::laboratory::{self, Output};
use coracle_worker::looks::{Look, Seen};
use coracle_worker::protocol::{Action, Answer, Lab, NodeNumber, NodeView, Request, Settings};
use futures_util::FutureExt;

const LESSONS: &str = "../www/lessons/en";
/// The time in which the cluster completes the effects of the last line, such as an election.
const SETTLED_MS: u32 = 10_000;
const STRIDE_MS: u32 = 20;
/// How long a learner reads before a step, and types before each line of its solution.
const READING_MS: u32 = 20_000;
const TYPING_MS: u32 = 2_000;
/// The time after which a command that runs until it is interrupted has started.
const BEGUN_MS: u32 = 400;
/// The time limit of all other commands.
const COMMAND_MS: u32 = 30_000;
/// The first number of the test's commands. The laboratory's own ones are lower.
const FIRST_COMMAND: u64 = 1_000_000;

/// A command of the learner.
struct Typed {
    id: u64,
    line: String,
    node: Option<NodeNumber>,
    output: Output,
    has_ended: bool,
}

impl Ran for Typed {
    fn id(&self) -> u64 {
        self.id
    }
    fn line(&self) -> &str {
        &self.line
    }
    fn node(&self) -> Option<NodeNumber> {
        self.node
    }
    fn code(&self) -> Option<i32> {
        self.has_ended.then_some(self.output.code)
    }
    fn printed(&self, errors: bool) -> String {
        let errors = if errors { self.output.stderr.as_str() } else { "" };
        format!("{}{errors}", self.output.stdout)
    }
}

/// A laboratory without a page, with a learner.
struct Bench {
    laboratory: RefCell<laboratory::Laboratory>,
    typed: RefCell<Vec<Typed>>,
    next: Cell<u64>,
    /// The goals and the learner's progress.
    goals: RefCell<(Vec<Goal>, Progress)>,
    is_loud: bool,
}

impl Bench {
    fn new(is_loud: bool) -> Bench {
        Bench {
            laboratory: laboratory::Laboratory::new(laboratory::settings(1, 1)).into(),
            typed: RefCell::default(),
            next: Cell::new(FIRST_COMMAND),
            goals: RefCell::default(),
            is_loud,
        }
    }

    fn say(&self, text: impl FnOnce() -> String) {
        if self.is_loud {
            let seconds = self.laboratory.borrow().conductor.now() as f64 / 1e9;
            println!(
                "    {seconds:8.3} s  {}",
                text().trim_end().replace('\n', "\n                ")
            );
        }
    }

    /// Advances time a little, and checks the goals like the page does after each frame.
    fn pass(&self, millis: u64) {
        let lab = {
            let mut laboratory = self.laboratory.borrow_mut();
            laboratory.run(millis);
            for typed in self.typed.borrow_mut().iter_mut().filter(|typed| !typed.has_ended) {
                typed.output = laboratory.output(typed.id);
                typed.has_ended = laboratory.finished(typed.id).is_some();
            }
            laboratory.state()
        };
        let facts = self.facts(&[]);
        let (goals, progress) = &mut *self.goals.borrow_mut();
        if progress.look(goals, &lab, &self.typed.borrow(), &facts) {
            self.say(|| format!("goals reached: {}", progress.reached));
        }
    }

    /// Advances time while the learner does nothing.
    fn pass_slowly(&self, millis: u32) {
        (0..millis / STRIDE_MS).for_each(|_| self.pass(STRIDE_MS.into()));
    }

    /// Asks the nodes which conditions of the next goal and of the advice hold.
    fn facts(&self, advice: &[Goal]) -> Vec<String> {
        let questions = {
            let (goals, progress) = &*self.goals.borrow();
            progress.questions(goals, advice)
        };
        let is_so = |it: &String| {
            let answer = holds(self, it).now_or_never().expect("nothing here waits");
            answer.unwrap_or_else(|error| panic!("the condition {it} is invalid: {error}"))
        };
        questions.into_iter().filter(is_so).collect()
    }

    /// Describes the state of the nodes in one line.
    fn nodes(&self) -> String {
        let lab = self.laboratory.borrow_mut().state();
        let node = |it: &NodeView| {
            let leader = it.leader.map_or("none".to_owned(), |it| it.to_string());
            format!("{} {} {} follows {leader}", it.id, it.role.name(), it.term)
        };
        let nodes: Vec<String> = lab.nodes.iter().map(node).collect();
        format!("{}; broken: {:?}", nodes.join(", "), lab.violations)
    }

    fn has_ended(&self, id: u64) -> bool {
        self.typed.borrow().iter().any(|typed| typed.id == id && typed.has_ended)
    }

    fn is_done(&self) -> bool {
        let (goals, progress) = &*self.goals.borrow();
        progress.reached == goals.len()
    }
}

impl Laboratory for Bench {
    async fn start(&self, settings: Settings) -> Result<(), String> {
        *self.laboratory.borrow_mut() = laboratory::Laboratory::new(settings);
        Ok(())
    }

    async fn state(&self) -> Result<Lab, String> {
        Ok(self.laboratory.borrow_mut().state())
    }

    async fn look(&self, look: Look) -> Result<Seen, String> {
        match self.laboratory.borrow_mut().ask(|id| Request::Look { id, look })? {
            Answer::Seen(seen) => Ok(*seen),
            _ => Err("no look was answered".to_owned()),
        }
    }

    async fn act(&self, action: Action) -> Result<(), String> {
        self.say(|| format!("{action:?}; {}", self.nodes()));
        self.laboratory.borrow_mut().try_act(action)?;
        self.pass(0);
        Ok(())
    }

    async fn run(&self, millis: u32) -> Result<(), String> {
        for _ in 0..millis.div_ceil(STRIDE_MS) {
            self.pass(STRIDE_MS.into());
        }
        Ok(())
    }

    async fn exec(&self, command: &Command, node: Option<NodeNumber>) -> Result<String, String> {
        let id = self.next.replace(self.next.get() + 1);
        let line = command.line.clone();
        self.say(|| format!("{} $ {line}", node.map_or("any".into(), |it| it.to_string())));
        let input = Some(command.input.clone());
        let request = Request::Exec { id, line: line.clone(), node, input, advance: false };
        self.laboratory.borrow_mut().conductor.request(request);
        let output = Output::default();
        self.typed.borrow_mut().push(Typed { id, line, node, output, has_ended: false });
        let patience = if runs_on(&command.line) { BEGUN_MS } else { COMMAND_MS };
        for _ in 0..patience / STRIDE_MS {
            if self.has_ended(id) {
                break;
            }
            self.pass(STRIDE_MS.into());
        }
        let typed = self.typed.borrow();
        let Some(last) = typed.last() else { return Err("the command is gone".to_owned()) };
        self.say(|| format!("{:?} {}{}", last.code(), last.output.stdout, last.output.stderr));
        Ok(last.printed(false))
    }

    async fn stop(&self, line: &str) -> Result<(), String> {
        self.say(|| format!("Ctrl-C for {line}"));
        let find = |it: &&Typed| !it.has_ended && it.line.starts_with(line);
        let id = self.typed.borrow().iter().find(find).map(|typed| typed.id);
        let id = id.ok_or_else(|| format!("no {line} runs"))?;
        self.laboratory.borrow_mut().interrupt(id);
        self.run(BEGUN_MS).await
    }
}

/// Prepares a step for the learner.
fn begin(task: &Task, is_loud: bool) -> Result<(Bench, Player), String> {
    let bench = Bench::new(is_loud);
    let player = prepare(&bench, task).now_or_never().expect("nothing here waits")?;
    // Commands of the preparing script do not count as the learner's.
    bench.typed.take();
    bench.say(|| format!("prepared: {:?}", player.beginning));
    bench.goals.replace((task.goals.clone(), Progress::new(player.beginning)));
    bench.pass(0);
    Ok((bench, player))
}

/// Advances time until the goals are reached. Returns whether they were.
fn settle(bench: &Bench) -> bool {
    for typed in bench.typed.borrow().iter().filter(|typed| !typed.has_ended) {
        bench.say(|| format!("{}: {}", typed.line, typed.printed(true)));
    }
    for _ in 0..SETTLED_MS / STRIDE_MS {
        if bench.is_done() {
            break;
        }
        bench.pass(STRIDE_MS.into());
    }
    bench.is_done()
}

/// Plays a step. Returns an error if its solution or its mistake has the wrong result.
fn check(step: &Step, is_loud: bool) -> Result<(), String> {
    let task = &step.task;
    let play = |bench: &Bench, player: &mut Player, instruction: &Instruction| {
        player.play(bench, instruction).now_or_never().expect("nothing here waits")
    };
    let (bench, mut player) = begin(task, is_loud)?;
    bench.pass_slowly(READING_MS);
    for (number, instruction) in task.solution.iter().enumerate() {
        bench.pass_slowly(TYPING_MS);
        if bench.is_done() {
            return Err(format!(
                "its goals are reached before line {} of its solution",
                number + 1
            ));
        }
        play(&bench, &mut player, instruction)?;
    }
    if !settle(&bench) {
        let next = &task.goals[bench.goals.borrow().1.reached];
        return Err(format!("its solution does not reach {}", read::json(&next.when)));
    }
    let violations = bench.laboratory.borrow_mut().state().violations;
    if !violations.is_empty() && !task.goals.iter().any(|goal| goal.when.violation) {
        return Err(format!("it breaks promises: {violations:?}"));
    }
    let (bench, mut player) = begin(task, is_loud)?;
    for instruction in &task.mistake {
        play(&bench, &mut player, instruction)?;
    }
    if settle(&bench) {
        return Err("its mistake reaches the goals".to_owned());
    }
    let lab = bench.laboratory.borrow_mut().state();
    let facts = bench.facts(&task.advice);
    let progress = &bench.goals.borrow().1;
    let is_said = |it: &Goal| progress.met(&it.when, &lab, &bench.typed.borrow(), &facts).is_some();
    match task.advice.is_empty() || task.advice.iter().any(is_said) {
        true => Ok(()),
        false => Err("after its mistake no advice is given".to_owned()),
    }
}

/// All lessons in the order of the course, each with the name of its file.
fn lessons() -> Vec<(String, Lesson)> {
    let files = fs::read_dir(LESSONS).expect("the lessons are there");
    let mut files: Vec<PathBuf> =
        files.map(|file| file.expect("a readable folder").path()).collect();
    files.sort();
    let read = |path: PathBuf| {
        let name = path.file_stem().expect("a file has a name").to_string_lossy().into_owned();
        let text = fs::read_to_string(&path).expect("UTF-8");
        let lesson = read::read(&text).unwrap_or_else(|problems| {
            let told: Vec<String> =
                problems.iter().map(|it| format!("{}:{it}", path.display())).collect();
            panic!("{}", told.join("\n"))
        });
        (name, lesson)
    };
    files.into_iter().map(read).collect()
}

/// All addresses to which a text links.
fn links(texts: &[Text]) -> Vec<&str> {
    let mut found = Vec::new();
    for text in texts {
        match text {
            Text::Link(address, _) => found.push(address.as_str()),
            Text::Element(_, children) => found.extend(links(children)),
            Text::Plain(_) | Text::Buttons(_) => {}
        }
    }
    found
}

#[test]
fn links_lead_to_lessons_and_every_step_names_a_source() {
    let lessons = lessons();
    let mut targets = vec!["#compare".to_owned(), "#server".to_owned()];
    for (name, lesson) in &lessons {
        let name = id(name);
        targets.push(format!("#lesson={name}"));
        targets.extend(lesson.steps.iter().map(|step| format!("#lesson={name}&step={}", step.id)));
    }
    for (name, lesson) in &lessons {
        for link in links(&lesson.intro).iter().filter(|link| link.starts_with('#')) {
            assert!(targets.iter().any(|it| it == link), "{name} links to {link}");
        }
        assert!((8..=15).contains(&lesson.minutes), "{name} takes {} minutes", lesson.minutes);
        for step in &lesson.steps {
            let place = format!("{name}/{}", step.id);
            assert!(links(&step.after).iter().any(|link| link.starts_with("https://")), "{place}");
            let all = links(&step.text).into_iter().chain(links(&step.after));
            for link in all.filter(|link| link.starts_with('#')) {
                assert!(targets.iter().any(|it| it == link), "{place} links to {link}");
            }
        }
    }
}

#[test]
fn solutions_reach_the_goals_and_mistakes_do_not() {
    let only = std::env::var("LESSON").ok();
    let mut steps: Vec<(String, Step)> = Vec::new();
    for (name, lesson) in lessons() {
        let steps_of_it =
            lesson.steps.into_iter().map(|step| (format!("{name}/{}", step.id), step));
        steps.extend(steps_of_it);
    }
    steps.retain(|(name, _)| only.as_ref().is_none_or(|only| name.contains(only)));
    assert!(!steps.is_empty(), "no step of this name");
    let (steps, failures) = (Mutex::new(steps.into_iter()), Mutex::new(Vec::new()));
    let threads = if only.is_some() { 1 } else { thread::available_parallelism().unwrap().get() };
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let Some((name, step)) = steps.lock().unwrap().next() else { break };
                    if only.is_some() {
                        println!("{name}");
                    }
                    if let Err(reason) = check(&step, only.is_some()) {
                        failures.lock().unwrap().push(format!("{name}: {reason}"));
                    }
                }
            });
        }
    });
    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "{} steps:\n{}", failures.len(), failures.join("\n"));
}
