//! The report for a terminal, in the style of a compiler's diagnostics.

use coracle_api::hidden::escape_hidden;

use super::{Report, ReportedFinding, Status, format_time};
use crate::record::SECOND;
use crate::rules::{Row, Severity};

impl Report {
    /// Renders the report for a terminal. `files` says where the report files were written.
    pub fn terminal(&self, files: Option<&str>) -> String {
        let mut lines = Vec::from_iter(self.findings.iter().flat_map(ReportedFinding::lines));
        let mut list = |label: &str, items: Vec<String>| {
            for (index, item) in items.into_iter().enumerate() {
                lines.push(format!("{:<19}{item}", if index == 0 { label } else { "" }));
            }
        };
        let passed =
            self.checks_with(Status::Passed).map(|it| format!("{} ({})", it.claim, it.detail));
        list("passed:", passed.collect());
        let idle = self.checks_with(Status::NotChecked);
        list(
            "nothing to check:",
            idle.map(|it| format!("{} ({})", it.subject, it.detail)).collect(),
        );
        list(
            "ignored:",
            self.checks_with(Status::Ignored).map(|it| it.subject.to_owned()).collect(),
        );
        list("could not check:", self.obstacles.clone());
        list("report:", files.into_iter().map(str::to_owned).collect());
        let (verdict, seconds) =
            (self.verdict.name().to_uppercase(), (self.duration + SECOND / 2) / SECOND);
        lines.push(String::new());
        lines.push(format!("{verdict}: {} ({seconds} s)", self.headline()));
        lines.iter().map(|line| escape_hidden(line.trim_end()) + "\n").collect()
    }
}

impl ReportedFinding {
    pub(super) fn lines(&self) -> Vec<String> {
        let severity = if self.severity == Severity::Error { "error" } else { "warning" };
        let mut lines = vec![
            format!("{severity}[{}]: {}", self.kind.name(), self.title),
            format!("  --> {}", self.summary.join("; ")),
        ];
        let revision = |row: &Row| row.revision.map(|it| format!("rev {it}")).unwrap_or_default();
        let widest = |text: &dyn Fn(&Row) -> String| {
            self.evidence.iter().map(|row| text(row).chars().count()).max().unwrap_or(0)
        };
        let (time, from) = (widest(&|row| format_time(row.at)), widest(&|row| row.from.clone()));
        let (request, revisions) = (widest(&|row| row.request.clone()), widest(&revision));
        for row in &self.evidence {
            let to = row.member.map(|member| format!("member {member}")).unwrap_or_default();
            let start = format!("{:>time$}  {:<from$}  {to:<8}  ", format_time(row.at), row.from);
            let result = if row.is_proof { "" } else { &row.result };
            let end = format!("{:<request$}  {:<revisions$}  {result}", row.request, revision(row));
            lines.push(format!("   | {start}{end}"));
            if row.is_proof {
                let marks = "^".repeat(row.request.chars().count());
                lines.push(format!("   | {}{marks} {}", " ".repeat(start.len()), row.result));
            }
        }
        lines.extend(self.output.iter().map(|line| format!("   > {line}")));
        lines.push(format!("   = fix:    {}", self.fix));
        lines.push(format!("   = recipe: {} in the manual", self.recipe.link()));
        lines.extend((!self.repeat.is_empty()).then(|| format!("   = repeat: {}", self.repeat)));
        lines.push(String::new());
        lines
    }
}
