//! A headless test laboratory with a terminal.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{
    Action, Lab, LabResponse, LessonMode, NodeNumber, Report, Request, Settings,
};
use coracle_lessons::play::check::Terminal;
use coracle_lessons::play::local::LocalCommand;
use coracle_lessons::play::recording::LatestCall;
use coracle_lessons::play::{Laboratory, run_link};
use coracle_lessons::script::{Command, runs_until_interrupted};
use coracle_sim::laboratory;

use crate::is_verbose;
use crate::recordings::Recorder;

/// The ID of the test's first command. The laboratory's own commands have lower IDs.
const FIRST_COMMAND_ID: u64 = 1_000_000_000;

pub(crate) struct TestBench {
    laboratory: RefCell<Option<laboratory::Laboratory>>,
    commands: RefCell<Vec<Rc<LocalCommand>>>,
    next_id: Cell<u64>,
    boot: fn(Settings) -> laboratory::Laboratory,
    /// If set, receives a frame for each virtual millisecond.
    pub(crate) recorder: RefCell<Option<Recorder>>,
}

impl TestBench {
    pub(crate) fn new() -> TestBench {
        TestBench {
            laboratory: None.into(),
            commands: RefCell::default(),
            next_id: FIRST_COMMAND_ID.into(),
            boot: laboratory::Laboratory::new,
            recorder: None.into(),
        }
    }

    /// Creates a bench whose log entries and messages have the labels that the web UI shows.
    pub(crate) fn with_labels() -> TestBench {
        TestBench { boot: laboratory::Laboratory::with_pictures, ..TestBench::new() }
    }

    /// The run so far, as the URL fragment that the web UI would save.
    pub(crate) fn link(&self) -> String {
        run_link::to_fragment(
            &self.with_lab(|it| it.request_string(|id| Request::Link { id, until: None })),
        )
    }

    pub(crate) async fn record(&self) {
        let call = LatestCall::query(self).await;
        for report in self.with_lab(|it| it.conductor.reports(true)) {
            match (report, &mut *self.recorder.borrow_mut()) {
                (Report::Frame(frame), Some(recorder)) => recorder.add(*frame, call.clone()),
                (report, _) => self.handle_report(report),
            }
        }
    }

    /// Runs `work` on the laboratory, then dispatches the resulting reports to the learner's
    /// commands.
    fn with_lab<T>(&self, work: impl FnOnce(&mut laboratory::Laboratory) -> T) -> T {
        let mut laboratory = self.laboratory.borrow_mut();
        let laboratory = laboratory.as_mut().expect("the step is prepared");
        let result = work(laboratory);
        laboratory.take_reports().into_iter().for_each(|report| self.handle_report(report));
        result
    }

    fn handle_report(&self, report: Report) {
        if let (Report::Output { data, .. }, true) = (&report, is_verbose()) {
            String::from_utf8_lossy(data).lines().for_each(|line| println!("{:16}{line}", ""));
        }
        LocalCommand::update(&mut self.commands.borrow_mut(), &report);
    }

    /// In verbose mode, prints a message with the time and each node's role, term, commit index and
    /// last index.
    pub(crate) fn log(&self, what: &str) {
        if is_verbose() {
            let lab = self.with_lab(|it| it.conductor.lab());
            let nodes = lab.nodes.iter().map(|it| {
                let (condition, role, log) = (it.condition.name(), it.role.name(), it.last_index);
                format!("{} {condition} {role} t{} {}/{log}", it.id, it.term, it.commit)
            });
            let nodes = nodes.collect::<Vec<_>>().join(", ");
            println!("    {:8.3} s  {what}    [{nodes}]", lab.time as f64 / 1e9);
        }
    }

    fn exec_request(&self, command: &Command, node: Option<NodeNumber>, advance: bool) -> Request {
        let at = node.map_or("any".into(), |it| it.to_string());
        self.log(&format!("{at} $ {} {}", command.line, command.input.join("⏎")));
        let (id, input) =
            (self.next_id.replace(self.next_id.get() + 1), Some(command.input.clone()));
        Request::Exec { id, line: command.line.clone(), node, input, advance }
    }
}

impl Laboratory for TestBench {
    async fn start(&self, settings: Settings) -> Result<(), String> {
        self.commands.take();
        self.laboratory.replace(Some((self.boot)(settings)));
        self.with_lab(|it| it.conductor.request(Request::Lesson(LessonMode::Running)));
        self.log("start");
        Ok(())
    }

    async fn state(&self) -> Result<Lab, String> {
        Ok(self.with_lab(|it| it.conductor.lab()))
    }

    async fn query(&self, query: Query) -> Result<QueryResult, String> {
        match self.with_lab(|it| it.request(|id| Request::Query { id, query }))? {
            LabResponse::QueryResult(result) => Ok(*result),
            _ => Err("no look was answered".to_owned()),
        }
    }

    async fn act(&self, action: Action) -> Result<(), String> {
        self.log(&format!("{action:?}"));
        self.with_lab(|it| it.try_act(action))
    }

    async fn run(&self, millis: u32) -> Result<(), String> {
        if self.recorder.borrow().is_none() {
            self.with_lab(|it| it.run(millis.into()));
            return Ok(());
        }
        for _ in 0..millis {
            self.record().await;
            self.with_lab(|it| it.run(1));
        }
        Ok(())
    }

    async fn exec(&self, command: &Command, node: Option<NodeNumber>) -> Result<String, String> {
        let (id, request) = (self.next_id.get(), self.exec_request(command, node, true));
        self.with_lab(|it| {
            it.conductor.request(request);
            it.run_pending_tasks();
            it.final_output(id).map(|output| output.stdout).ok_or("the command does not end".into())
        })
    }
}

impl Terminal for TestBench {
    type Run = Rc<LocalCommand>;

    fn start_command(&self, command: &Command, node: Option<NodeNumber>) {
        let (id, mut request) = (self.next_id.get(), self.exec_request(command, node, false));
        // Keep the standard input of an interactive watch open, as it is when a learner types.
        let mut lines = Vec::new();
        if let (Request::Exec { input, .. }, true) =
            (&mut request, runs_until_interrupted(&command.line))
        {
            lines = input.take().unwrap_or_default();
        }
        self.commands.borrow_mut().push(LocalCommand::new(id, &command.line, node));
        let typed = lines.into_iter().map(|line| Request::Input { id, line: Some(line) });
        self.with_lab(|it| {
            [request].into_iter().chain(typed).for_each(|next| it.conductor.request(next))
        });
    }

    fn interrupt(&self, id: u64) {
        self.log("Ctrl-C");
        self.with_lab(|it| it.interrupt(id));
    }

    fn executed_commands(&self) -> Vec<Rc<LocalCommand>> {
        self.commands.borrow().clone()
    }
}
