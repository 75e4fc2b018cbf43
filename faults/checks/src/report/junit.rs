//! Renders the report as JUnit XML, with one test case for each check.

use super::html::escape;
use super::{CheckResult, Report, Status};
use crate::record::SECOND;
use crate::rules::Severity;

struct TestCase {
    name: String,
    /// The elements inside `<testcase>`.
    body: String,
}

fn element(tag: &str, message: &str, lines: &[String]) -> String {
    let text = String::from_iter(lines.iter().map(|line| escape(line) + "\n"));
    format!("<{tag} message=\"{}\">{text}</{tag}>", escape(message))
}

impl Report {
    /// An obstacle is an error, so that CI does not show an inconclusive run as green.
    pub fn junit(&self) -> String {
        let obstacles = self.problem.iter().chain(&self.obstacles);
        let body = obstacles.map(|obstacle| element("error", obstacle, &[])).collect();
        let run = TestCase { name: "the run is conclusive".to_owned(), body };
        let cases = Vec::from_iter(
            [run].into_iter().chain(self.checks.iter().map(|it| self.test_case(it))),
        );
        let count = |tag: &str| cases.iter().filter(|case| case.body.starts_with(tag)).count();
        let elements = cases.iter().map(|TestCase { name, body }| {
            format!("<testcase classname=\"coracle\" name=\"{}\">{body}</testcase>\n", escape(name))
        });
        format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n\
             <testsuite name=\"coracle test\" tests=\"{}\" failures=\"{}\" errors=\"{}\" \
             skipped=\"{}\" time=\"{}\">\n{}</testsuite>\n</testsuites>\n",
            cases.len(),
            count("<failure"),
            count("<error"),
            count("<skipped"),
            self.duration / SECOND,
            String::from_iter(elements),
        )
    }

    fn test_case(&self, check: &CheckResult) -> TestCase {
        let findings =
            Vec::from_iter(self.findings.iter().filter(|it| it.subject == check.subject));
        let lines = Vec::from_iter(findings.iter().flat_map(|finding| finding.lines()));
        let fails = self.is_strict || findings.iter().any(|it| it.severity == Severity::Error);
        let title = findings.first().map_or(check.subject, |finding| &finding.title);
        let body = match check.status {
            Status::Passed => String::new(),
            Status::Found if fails || findings.is_empty() => element("failure", title, &lines),
            Status::Found => {
                format!(
                    "<system-out>{}</system-out>",
                    String::from_iter(lines.iter().map(|it| escape(it) + "\n"))
                )
            }
            Status::Ignored | Status::NotChecked | Status::Blocked => {
                element("skipped", &check.detail, &[])
            }
        };
        TestCase { name: check.claim.to_owned(), body }
    }
}
