//! Renders the report as one self-contained HTML file. All text goes through [`escape`].

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use coracle_api::hidden::escape_hidden;

use super::{CheckResult, Report, ReportedFinding, Status, Verdict, format_time};
use crate::pluralize;
use crate::record::SECOND;
use crate::rules::{Row, Severity};

const STYLES: &str = include_str!("report.css");
/// The content security policy. The report needs no scripts, so even an escaping bug cannot run
/// one.
const CSP: &str = "default-src 'none'; style-src 'unsafe-inline'; font-src data:";
const LOGO: &str = "<svg viewBox=\"0 0 32 32\" aria-hidden=\"true\"><path fill=\"var(--accent)\" \
    d=\"M3 11h26a13 12 0 0 1-26 0z\"/><path fill=\"none\" stroke=\"var(--panel)\" \
    stroke-width=\"1.6\" d=\"M11 11q1 7 5 11.5M21 11q-1 7-5 11.5\"/><path fill=\"none\" \
    stroke=\"#4aa8b8\" stroke-width=\"2\" stroke-linecap=\"round\" \
    d=\"M2 28q3.5-3 7 0t7 0 7 0 7 0\"/></svg>";
const CHECKMARK_ICON: &str = "<span class=\"mark done\">\
    <svg viewBox=\"0 0 16 16\" aria-hidden=\"true\">\
    <path d=\"M3 8.5l3.2 3L13 4.5\"/></svg></span>";

/// A font to embed, in WOFF2 format.
pub struct Font {
    pub family: &'static str,
    pub file: Bytes,
}

impl Font {
    fn css(&self) -> String {
        format!(
            "@font-face {{ font-family: \"{}\"; font-weight: 100 900; \
             src: url(data:font/woff2;base64,{}); }}\n",
            self.family,
            STANDARD.encode(&self.file)
        )
    }
}

pub(super) fn escape(text: &str) -> String {
    let text = escape_hidden(text).replace('&', "&amp;");
    text.replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

/// Capitalises and HTML-escapes `text`.
fn capitalize(text: &str) -> String {
    let mut letters = text.chars();
    escape(&String::from_iter(
        letters.next().map(|it| it.to_ascii_uppercase()).into_iter().chain(letters),
    ))
}

fn render_pre_block(lines: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let lines = lines.into_iter().map(|line| escape(&line.as_ref().replace('\t', "    ")) + "\n");
    format!("<pre tabindex=\"0\">{}</pre>", String::from_iter(lines))
}

fn render_list_item(mark: &str, title: &str, detail: &str) -> String {
    format!("<li>{mark}<p><b>{title}</b><span>{}</span></p></li>", capitalize(detail))
}

fn render_column(class: &str, heading: &str, items: String) -> String {
    format!("<div class=\"{class}\"><h2 class=\"label\">{heading}</h2><ul>{items}</ul></div>")
}

impl Report {
    /// Renders the report as HTML. With empty `fonts`, it uses the system's fonts.
    pub fn html(&self, fonts: &[Font]) -> String {
        let verdict = self.verdict.name();
        let (class, tally) = match self.verdict {
            _ if self.problem.is_some() => ("bad", "nothing was checked".to_owned()),
            Verdict::Passed => ("good", self.format_counts()),
            Verdict::Failed => ("bad", self.format_counts()),
            Verdict::Inconclusive => ("open", "not everything could be checked".to_owned()),
        };
        let injected = self.faults.iter().filter(|fault| fault.skipped.is_none()).count();
        let extent = format!(
            "{}, {}, {} and {} in {} s",
            pluralize(self.copies, "copy", "copies"),
            pluralize(self.members, "member", "members"),
            pluralize(injected, "fault", "faults"),
            pluralize(self.requests, "request", "requests"),
            (self.duration + SECOND / 2) / SECOND
        );
        let card = |text: &String| {
            format!("<section class=\"card problem\">{}.</section>", capitalize(text))
        };
        let mut summary = String::from_iter(self.problem.iter().chain(&self.obstacles).map(card));
        summary.extend(self.problem.is_none().then(|| self.summary()));
        let findings = self.findings.iter().enumerate().map(|(index, it)| it.html(index + 1));
        format!(
            "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
             <meta name=\"viewport\" content=\"width=device-width\">\n\
             <meta http-equiv=\"Content-Security-Policy\" content=\"{CSP}\">\n\
             <title>{verdict}: {tally}</title>\n<style>\n{STYLES}{fonts}</style>\n\
             <header class=\"top\"><span class=\"brand\">{LOGO}Coracle</span>\
             <span>Test report</span><span class=\"small end\">{date}</span></header>\n<main>\n\
             <header class=\"verdict\"><div>\
             <h1><span class=\"{class}\">{verdict}:</span> {tally}</h1>\
             <p class=\"mono\">{command}</p></div><p>{extent}</p></header>\n\
             {summary}\n{timeline}\n{findings}{details}\n\
             <footer class=\"small\">To ignore a finding, give its kind and, optionally, a key \
             prefix: <code>--ignore=unguarded-write:/jobs/</code></footer>\n</main>\n</html>\n",
            fonts = String::from_iter(fonts.iter().map(Font::css)),
            date = escape(&self.date),
            command = escape(&self.command),
            timeline = self.timeline(),
            findings = String::from_iter(findings),
            details = self.details(),
        )
    }

    fn summary(&self) -> String {
        let found = self.findings.iter().enumerate().map(|(index, finding)| {
            let number = index + 1;
            let title = format!("<a href=\"#finding-{number}\">{}</a>", capitalize(&finding.title));
            render_list_item(
                &finding.badge(number),
                &title,
                match finding.severity {
                    Severity::Error => "error: this fails the run",
                    Severity::Warning => "warning: the program may have meant it",
                },
            )
        });
        let idle = |it: &CheckResult| {
            render_list_item("<span class=\"mark\"></span>", &capitalize(it.subject), &it.detail)
        };
        let found = found.chain(self.checks_with(Status::Ignored).map(idle));
        let passed = self
            .checks_with(Status::Passed)
            .map(|it| render_list_item(CHECKMARK_ICON, &capitalize(it.claim), &it.detail));
        let number = |status| self.checks_with(status).count();
        let problems = match self.findings.len() {
            0 => "No findings".to_owned(),
            findings => pluralize(findings, "finding", "findings"),
        };
        let passes = format!("{} passed", pluralize(number(Status::Passed), "check", "checks"));
        let unchecked = format!("{} had nothing to check", number(Status::NotChecked));
        format!(
            "<section class=\"card tested\">{}{}{}</section>",
            render_column("", &problems, found.collect()),
            render_column("", &passes, passed.collect()),
            render_column(
                "idle",
                &unchecked,
                self.checks_with(Status::NotChecked).map(idle).collect()
            ),
        )
    }

    fn timeline(&self) -> String {
        let entry =
            |class, text: &str| format!("<span><i class=\"{class}\"></i>{}</span>", escape(text));
        let legend = [
            self.timeline.lock.as_ref().map(|lock| entry("held", &format!("holds {lock}"))),
            self.timeline.has_holds.then(|| entry("declared", "declared hold")),
            self.timeline.has_overlaps.then(|| entry("overlap", "two holders")),
            Some(entry("leads", "Raft leader")),
            Some(entry("struck survived", "fault")),
            (!self.findings.is_empty()).then(|| entry("struck", "fault with a finding")),
            (!self.rewrites.is_empty()).then(|| entry("rewrite", "key rewritten by the test")),
        ];
        format!(
            "<section class=\"card timeline\"><header><h2>Timeline</h2><div class=\"legend end\">{}\
             </div></header><div class=\"scroll\" tabindex=\"0\">{}</div></section>",
            String::from_iter(legend.into_iter().flatten()),
            self.timeline.svg
        )
    }

    /// Renders the rarely needed details as collapsed sections.
    fn details(&self) -> String {
        let fold = |summary: String, content: Vec<String>| {
            (!content.is_empty()).then(|| {
                format!(
                    "<details><summary>{summary}</summary>{}</details>",
                    render_pre_block(content)
                )
            })
        };
        let skipped = self
            .faults
            .iter()
            .filter_map(|it| Some(format!("{}: {}", it.name, it.skipped.as_ref()?)));
        let skipped = Vec::from_iter(skipped);
        let rewrites = self.rewrites.iter();
        let rewrites = rewrites
            .map(|it| format!("{:>10}  rev {}  {}", format_time(it.at), it.revision, it.key));
        let output = self.output.iter().enumerate();
        let folds = [
            fold(pluralize(skipped.len(), "skipped fault", "skipped faults"), skipped),
            fold("Keys that the test rewrote with their own values".to_owned(), rewrites.collect()),
        ];
        let output =
            output.map(|(copy, it)| fold(format!("Last output of copy {}", copy + 1), it.clone()));
        let folds = String::from_iter(folds.into_iter().chain(output).flatten());
        if folds.is_empty() {
            folds
        } else {
            format!("<section class=\"card more\">{folds}</section>")
        }
    }
}

impl ReportedFinding {
    fn css_class(&self) -> &'static str {
        if self.severity == Severity::Error { "error" } else { "warning" }
    }

    fn badge(&self, number: usize) -> String {
        format!("<span class=\"num {}\">{number}</span>", self.css_class())
    }

    fn html(&self, number: usize) -> String {
        let examples = self.recipe.examples().into_iter().map(|example| {
            let code = render_pre_block(example.code.trim_end().lines());
            format!(
                "<details name=\"recipe-{number}\"><summary>{}</summary>{code}</details>",
                example.language
            )
        });
        let output = match self.output.is_empty() {
            true => String::new(),
            false => format!("<dt>Output</dt><dd>{}</dd>", render_pre_block(&self.output)),
        };
        format!(
            "<section class=\"card case {class}\" id=\"finding-{number}\"><header>{badge}\
             <h2>{title}</h2><span class=\"kind\"><span class=\"mono\">{kind}</span>\
             <b>{severity}</b></span><p>{summary}</p></header>\n\
             <div class=\"scroll\" tabindex=\"0\"><table><thead><tr>\
             <th>Time</th><th>From</th><th>To</th><th>Request</th><th>Revision</th><th>Result</th>\
             </tr></thead><tbody>\n{rows}</tbody></table></div>\n\
             <dl>{output}<dt>Fix</dt><dd>{fix}.</dd>\
             <dt>Repeat</dt><dd class=\"recipe\"><span class=\"command mono\">{repeat}</span>\
             <span class=\"end\">Recipe “{recipe}”:</span>{examples}</dd>\
             </dl></section>\n",
            class = self.css_class(),
            badge = self.badge(number),
            title = capitalize(&self.title),
            kind = self.kind.name(),
            severity = capitalize(self.css_class()),
            summary = Vec::from_iter(self.summary.iter().map(|it| capitalize(it) + ".")).join(" "),
            rows = String::from_iter(self.evidence.iter().map(render_evidence_row)),
            fix = capitalize(self.fix),
            repeat = escape(&self.repeat),
            recipe = self.recipe.title(),
            examples = String::from_iter(examples),
        )
    }
}

fn render_evidence_row(row: &Row) -> String {
    let result = if row.result == "ok" { "OK".to_owned() } else { capitalize(&row.result) };
    let (class, result) = match row {
        Row { is_proof: true, .. } => (" class=\"proof\"", format!("<b>{result}</b>")),
        Row { is_injected: true, .. } => ("", format!("<i class=\"rewrite\"></i>{result}")),
        _ => ("", result),
    };
    format!(
        "<tr{class}><td class=\"mono\">{}</td><td>{}</td><td>{}</td><td class=\"mono\">{}</td>\
         <td class=\"mono\">{}</td><td>{result}</td></tr>\n",
        format_time(row.at),
        capitalize(&row.from),
        row.member.map_or("–".to_owned(), |member| format!("Member {member}")),
        escape(&row.request),
        row.revision.map_or("–".to_owned(), |revision| revision.to_string()),
    )
}
