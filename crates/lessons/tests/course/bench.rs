//! A laboratory with a terminal, without a page.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use coracle_lab::looks::{Look, Seen};
use coracle_lab::protocol::{
    Action, Answer, Lab, LessonMode, NodeNumber, Report, Request, Settings,
};
use coracle_lessons::play::check::Terminal;
use coracle_lessons::play::local::Run;
use coracle_lessons::play::recording::LatestCall;
use coracle_lessons::play::{Laboratory, moment};
use coracle_lessons::script::{Command, runs_on};
use coracle_sim::laboratory;

use crate::is_verbose;
use crate::recordings::Recorder;

/// The first number of the test's commands. The laboratory's own ones are lower.
const FIRST_COMMAND: u64 = 1_000_000_000;

pub(crate) struct Bench {
    laboratory: RefCell<Option<laboratory::Laboratory>>,
    typed: RefCell<Vec<Rc<Run>>>,
    next: Cell<u64>,
    boot: fn(Settings) -> laboratory::Laboratory,
    /// While it is set, it gets a frame for each millisecond.
    pub(crate) recorder: RefCell<Option<Recorder>>,
}

impl Bench {
    pub(crate) fn new() -> Bench {
        Bench {
            laboratory: None.into(),
            typed: RefCell::default(),
            next: FIRST_COMMAND.into(),
            boot: laboratory::Laboratory::new,
            recorder: None.into(),
        }
    }

    /// Its entries and messages have the labels that the page shows.
    pub(crate) fn with_pictures() -> Bench {
        Bench { boot: laboratory::Laboratory::with_pictures, ..Bench::new() }
    }

    /// The run so far, as the page saves it in a link.
    pub(crate) fn link(&self) -> String {
        moment::to_fragment(&self.with(|it| it.text(|id| Request::Link { id, until: None })))
    }

    pub(crate) async fn record(&self) {
        let call = LatestCall::of(self).await;
        for report in self.with(|it| it.conductor.reports(true)) {
            match (report, &mut *self.recorder.borrow_mut()) {
                (Report::Frame(frame), Some(recorder)) => recorder.add(*frame, call.clone()),
                (report, _) => self.take(report),
            }
        }
    }

    /// Uses the laboratory, and then passes its reports to the learner's commands.
    fn with<T>(&self, work: impl FnOnce(&mut laboratory::Laboratory) -> T) -> T {
        let mut laboratory = self.laboratory.borrow_mut();
        let laboratory = laboratory.as_mut().expect("the step is prepared");
        let result = work(laboratory);
        laboratory.take_reports().into_iter().for_each(|report| self.take(report));
        result
    }

    fn take(&self, report: Report) {
        if let (Report::Output { data, .. }, true) = (&report, is_verbose()) {
            String::from_utf8_lossy(data).lines().for_each(|line| println!("{:16}{line}", ""));
        }
        Run::update(&mut self.typed.borrow_mut(), &report);
    }

    /// Prints what happens, with the time and each node's role, term, commit index and last index.
    pub(crate) fn say(&self, what: &str) {
        if is_verbose() {
            let lab = self.with(|it| it.conductor.lab());
            let nodes = lab.nodes.iter().map(|it| {
                let (condition, role, log) = (it.condition.name(), it.role.name(), it.last_index);
                format!("{} {condition} {role} t{} {}/{log}", it.id, it.term, it.commit)
            });
            let nodes = nodes.collect::<Vec<_>>().join(", ");
            println!("    {:8.3} s  {what}    [{nodes}]", lab.time as f64 / 1e9);
        }
    }

    fn request(&self, command: &Command, node: Option<NodeNumber>, advance: bool) -> Request {
        let at = node.map_or("any".into(), |it| it.to_string());
        self.say(&format!("{at} $ {} {}", command.line, command.input.join("⏎")));
        let (id, input) = (self.next.replace(self.next.get() + 1), Some(command.input.clone()));
        Request::Exec { id, line: command.line.clone(), node, input, advance }
    }
}

impl Laboratory for Bench {
    async fn start(&self, settings: Settings) -> Result<(), String> {
        self.typed.take();
        self.laboratory.replace(Some((self.boot)(settings)));
        self.with(|it| it.conductor.request(Request::Lesson(LessonMode::Running)));
        self.say("start");
        Ok(())
    }

    async fn state(&self) -> Result<Lab, String> {
        Ok(self.with(|it| it.conductor.lab()))
    }

    async fn look(&self, look: Look) -> Result<Seen, String> {
        match self.with(|it| it.ask(|id| Request::Look { id, look }))? {
            Answer::Seen(seen) => Ok(*seen),
            _ => Err("no look was answered".to_owned()),
        }
    }

    async fn act(&self, action: Action) -> Result<(), String> {
        self.say(&format!("{action:?}"));
        self.with(|it| it.try_act(action))
    }

    async fn run(&self, millis: u32) -> Result<(), String> {
        if self.recorder.borrow().is_none() {
            self.with(|it| it.run(millis.into()));
            return Ok(());
        }
        for _ in 0..millis {
            self.record().await;
            self.with(|it| it.run(1));
        }
        Ok(())
    }

    async fn exec(&self, command: &Command, node: Option<NodeNumber>) -> Result<String, String> {
        let (id, request) = (self.next.get(), self.request(command, node, true));
        self.with(|it| {
            it.conductor.request(request);
            it.work();
            it.finished(id).map(|output| output.stdout).ok_or("the command does not end".into())
        })
    }
}

impl Terminal for Bench {
    type Run = Rc<Run>;

    fn begin(&self, command: &Command, node: Option<NodeNumber>) {
        let (id, mut request) = (self.next.get(), self.request(command, node, false));
        // The input of an interactive watch stays open, as it does for a learner who types.
        let mut lines = Vec::new();
        if let (Request::Exec { input, .. }, true) = (&mut request, runs_on(&command.line)) {
            lines = input.take().unwrap_or_default();
        }
        self.typed.borrow_mut().push(Run::new(id, &command.line, node));
        let typed = lines.into_iter().map(|line| Request::Input { id, line: Some(line) });
        self.with(|it| {
            [request].into_iter().chain(typed).for_each(|next| it.conductor.request(next))
        });
    }

    fn interrupt(&self, id: u64) {
        self.say("Ctrl-C");
        self.with(|it| it.interrupt(id));
    }

    fn runs(&self) -> Vec<Rc<Run>> {
        self.typed.borrow().clone()
    }
}
