//! Draws a run's timeline as SVG: fault labels above one lane per program copy and member.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::Setup;
use super::html::escape;
use crate::history::{FaultStep, History, Hold, LockTenure};
use crate::record::{Micros, SECOND, Target};
use crate::rules::{Finding, FindingKind, Severity, overlaps};

const WIDTH: f64 = 1168.0;
const MARGIN_LEFT: f64 = 96.0;
/// The y coordinate at which the lanes begin, below the fault labels.
const MARGIN_TOP: f64 = 46.0;
const COPY_LANE_HEIGHT: f64 = 42.0;
const MEMBER_LANE_HEIGHT: f64 = 32.0;
/// The width of an average character of a label.
const CHAR_WIDTH: f64 = 6.6;
/// A fault narrower than this is labelled below the axis, so that the other labels fit right above
/// their bands.
const NARROW_BAND_WIDTH: f64 = 16.0;

#[derive(Default)]
pub(super) struct Timeline {
    pub(super) svg: String,
    /// The lock's name, or a generic label if there are several locks.
    pub(super) lock: Option<String>,
    pub(super) has_holds: bool,
    pub(super) has_overlaps: bool,
}

/// The horizontal extent of a fault.
struct FaultBand<'a> {
    step: &'a FaultStep,
    left: f64,
    right: f64,
}

/// The horizontal extent of one or more periods in which a program copy held a lock.
struct TenureSpan {
    copy: usize,
    from: f64,
    to: f64,
}

struct Canvas<'a> {
    history: &'a History,
    copies: usize,
    members: usize,
    /// The start times of the faults that led to findings. Only those faults are drawn in red.
    faults_with_findings: Vec<Micros>,
    svg: String,
}

macro_rules! draw {
    ($canvas:expr, $($format:tt)*) => {
        // Writing to a string cannot fail.
        _ = writeln!($canvas.svg, $($format)*)
    };
}

impl Timeline {
    pub(super) fn new(history: &History, setup: &Setup, findings: &[Finding]) -> Timeline {
        let (copies, members) = (setup.copies, setup.members);
        let faults_with_findings = findings
            .iter()
            .filter_map(|it| Some(history.step_at(it.cause.until)?.began_at))
            .collect();
        let mut canvas =
            Canvas { history, copies, members, faults_with_findings, svg: String::new() };
        let (narrow, long): (Vec<_>, Vec<_>) = canvas
            .fault_bands()
            .into_iter()
            .partition(|band| band.right - band.left < NARROW_BAND_WIDTH);
        let bottom = canvas.bottom();
        let height = bottom + if narrow.is_empty() { 30.0 } else { 70.0 };
        draw!(
            canvas,
            "<svg class=\"lanes\" viewBox=\"0 0 {WIDTH} {height}\" role=\"img\" aria-label=\"The \
             faults, locks and leaders over time. The findings below give their times.\">"
        );
        canvas.draw_faults(&long, 12.0, MARGIN_TOP);
        canvas.draw_faults(&narrow, bottom + 44.0, bottom);
        canvas.draw_lanes();
        canvas.draw_outages();
        canvas.draw_waits(findings);
        let spans = canvas.tenure_spans();
        let lock = canvas.draw_tenures(&spans, findings);
        let has_overlaps = canvas.draw_holds();
        canvas.draw_leaders();
        canvas.draw_rewrites();
        canvas.draw_axis(&narrow);
        canvas.draw_findings(&spans, findings);
        Timeline {
            svg: canvas.svg + "</svg>",
            lock,
            has_holds: history.has_declarations(),
            has_overlaps,
        }
    }
}

impl<'a> Canvas<'a> {
    fn x(&self, time: Micros) -> f64 {
        let share = time.min(self.history.now) as f64 / self.history.now.max(1) as f64;
        ((MARGIN_LEFT + share * (WIDTH - MARGIN_LEFT)) * 10.0).round() / 10.0
    }

    fn y(&self, target: Target) -> f64 {
        match target {
            Target::Copy(copy) => MARGIN_TOP + 34.0 + COPY_LANE_HEIGHT * copy as f64,
            Target::Member(member) => {
                self.y(Target::Copy(self.copies)) + 16.0 + MEMBER_LANE_HEIGHT * member as f64
            }
        }
    }

    fn bottom(&self) -> f64 {
        self.y(Target::Member(self.members)) - 10.0
    }

    /// The CSS class of the fault at `time`.
    fn fault_class(&self, time: Micros) -> &'static str {
        let is_blamed = self
            .history
            .step_at(time)
            .is_some_and(|it| self.faults_with_findings.contains(&it.began_at));
        if is_blamed { "blamed" } else { "survived" }
    }

    fn text(&mut self, class: &str, x: f64, y: f64, text: &str) {
        draw!(self, "<text class=\"{class}\" x=\"{x:.1}\" y=\"{y}\">{}</text>", escape(text));
    }

    /// Draws a bar on the lane at `y`, with `label` as its tooltip.
    fn bar(&mut self, class: &str, (from, to): (f64, f64), y: f64, height: f64, label: &str) {
        let (width, top) = ((to - from).max(3.0), y - height / 2.0);
        draw!(
            self,
            "<rect class=\"{class}\" x=\"{from}\" y=\"{top}\" width=\"{width:.1}\" \
             height=\"{height}\" rx=\"{}\"><title>{}</title></rect>",
            (width / 2.0).min(4.0),
            escape(label)
        );
    }

    fn fault_bands(&self) -> Vec<FaultBand<'a>> {
        let history = self.history;
        let steps = history.steps.iter().enumerate().filter(|(_, step)| step.skip_reason.is_none());
        let bands = steps.map(|(index, step)| {
            let next = history.steps.get(index + 1).map_or(Micros::MAX, |next| next.began_at);
            let own = history.outages.iter().filter(|it| (step.began_at..next).contains(&it.from));
            let from = own.clone().map(|outage| outage.from).min().unwrap_or(step.began_at);
            let until = own.map(|outage| outage.until.unwrap_or(history.now)).max().unwrap_or(from);
            FaultBand { step, left: self.x(from), right: self.x(until).max(self.x(from) + 3.0) }
        });
        bands.collect()
    }

    /// Draws the fault `bands`, with a cap line at the y coordinate `edge` and their labels at `y`.
    fn draw_faults(&mut self, bands: &[FaultBand<'_>], y: f64, edge: f64) {
        let (height, mut free) = (self.bottom() - MARGIN_TOP, 0.0);
        let half = |FaultBand { step, .. }: &FaultBand<'_>| {
            (step.verb.len() as f64 * 1.15).max(step.object.len() as f64) * CHAR_WIDTH / 2.0 + 7.0
        };
        for (index, band @ &FaultBand { step, left, right }) in bands.iter().enumerate() {
            let (width, middle) = (right - left, (left + right) / 2.0);
            let tone = self.fault_class(step.began_at);
            draw!(
                self,
                "<rect class=\"band {tone}\" x=\"{left}\" y=\"{MARGIN_TOP}\" width=\"{width:.1}\" \
                 height=\"{height}\"/><path class=\"cap {tone}\" d=\"M{left} {edge}H{right:.1}\"/>"
            );
            // Shift each label to the right of the previous one, leaving room for those that
            // follow.
            let later = bands[index + 1..].iter().map(|band| 2.0 * half(band)).sum::<f64>();
            let x = middle.min(WIDTH - half(band) - later).max(free + half(band));
            free = x + half(band);
            if free > WIDTH + 1.0 {
                continue;
            }
            self.text(&format!("mid verb big {tone}"), x, y, &step.verb);
            self.text("mid", x, y + 17.0, &step.object);
            if y > edge {
                draw!(
                    self,
                    "<path class=\"pointer {tone}\" d=\"M{middle:.1} {edge}V{}\"/>",
                    y - 10.0
                );
            } else if (x - middle).abs() > width / 2.0 {
                draw!(self, "<path class=\"pointer {tone}\" d=\"M{x:.1} 37L{middle:.1} {edge}\"/>");
            }
        }
    }

    fn draw_lanes(&mut self) {
        let copies = (0..self.copies).map(|it| (Target::Copy(it), format!("Copy {}", it + 1)));
        let members =
            (0..self.members).map(|it| (Target::Member(it), format!("Member {}", it + 1)));
        for (target, name) in copies.chain(members) {
            let y = self.y(target);
            self.text("strong big", 0.0, y, &name);
            draw!(self, "<path class=\"life\" d=\"M{MARGIN_LEFT} {y}H{WIDTH}\"/>");
        }
    }

    fn draw_outages(&mut self) {
        for outage in &self.history.outages {
            let (from, to) = (self.x(outage.from), self.x(outage.until.unwrap_or(Micros::MAX)));
            let (y, name) = (self.y(outage.target), outage.impairment.name());
            let is_member = matches!(outage.target, Target::Member(_));
            let class = format!("struck {}", self.fault_class(outage.from));
            self.bar(&class, (from, to), y, if is_member { 22.0 } else { 30.0 }, name);
            if is_member && to - from > name.len() as f64 * CHAR_WIDTH + 22.0 {
                self.text("end word", to - 6.0, y, name);
            }
        }
    }

    fn draw_waits(&mut self, findings: &[Finding]) {
        for finding in findings {
            let (x, y) = (self.x(finding.at), self.y(Target::Copy(finding.copies[0])));
            if let Some(to) = finding.until.map(|until| self.x(until)) {
                draw!(self, "<path class=\"stuck\" d=\"M{x} {y}H{to}\"/>");
            }
        }
    }

    fn tenure_spans(&self) -> Vec<TenureSpan> {
        let mut spans = Vec::from_iter(self.history.tenures().iter().map(|tenure| TenureSpan {
            copy: self.history.runs[tenure.run].copy,
            from: self.x(tenure.from.at),
            to: self.x(tenure.until.map_or(Micros::MAX, |end| end.at)) - 2.0,
        }));
        spans.sort_by(|one, other| one.copy.cmp(&other.copy).then(one.from.total_cmp(&other.from)));
        // Merge adjacent narrow spans, because a lock can change holders thousands of times.
        spans.dedup_by(|later, first| {
            let is_merged = later.copy == first.copy
                && later.from < first.to.max(first.from + 3.0) + 3.0
                && later.to - later.from < 6.0;
            first.to = if is_merged { first.to.max(later.to) } else { first.to };
            is_merged
        });
        spans
    }

    /// Draws the lock tenures, and returns the lock's name for the legend.
    fn draw_tenures(&mut self, spans: &[TenureSpan], findings: &[Finding]) -> Option<String> {
        let tenures = self.history.tenures();
        for &TenureSpan { copy, from, to } in spans {
            self.bar("held", (from, to), self.y(Target::Copy(copy)), 18.0, "holds the lock");
        }
        let (history, mut is_named) = (self.history, false);
        let has_expired =
            |it: &LockTenure<'_>| it.until.and_then(|it| history.expired_put(it)).is_some();
        for (index, tenure) in tenures.iter().enumerate() {
            let before = index.checked_sub(1).map(|before| &tenures[before]);
            let takes_over = before.is_some_and(|before| {
                let is_overwriter = |finding: &Finding| {
                    finding.kind == FindingKind::UnguardedWrite
                        && finding.copies[0] == history.runs[before.run].copy
                        && finding.at >= tenure.from.at
                        && tenure.until.is_none_or(|end| finding.at <= end.at)
                };
                findings.iter().any(is_overwriter)
            });
            let copy = history.runs[tenure.run].copy;
            let until = tenure.until.map_or(Micros::MAX, |end| end.at);
            let (from, mut to) = (self.x(tenure.from.at), self.x(until));
            let y = self.y(Target::Copy(copy));
            let width = |label: &str| label.len() as f64 * CHAR_WIDTH * 0.9 + 10.0;
            let marks = findings.iter().filter(|finding| finding.copies[0] == copy);
            let marks = Vec::from_iter(
                marks.map(|it| self.x(it.at) - 8.0..self.x(it.until.unwrap_or(it.at)) + 12.0),
            );
            let is_free = |left: f64, right: f64| {
                !marks.iter().any(|mark| mark.start < right && mark.end > left)
            };
            let last = "lease expires";
            if has_expired(tenure) && to - from > width(last) && is_free(to - width(last), to) {
                self.text("on-bar end", to - 8.0, y, last);
                to -= width(last);
            }
            let first = if takes_over { "takes over" } else { "holds the lock" };
            let fits = to - from > width(first) && is_free(from, from + width(first));
            if fits && (takes_over || !is_named) {
                is_named = true;
                self.text("on-bar", from + 6.0, y, first);
            } else if takes_over {
                self.text("end taker big halo", from - 6.0, y, first);
            }
        }
        let first = tenures.first()?;
        Some(match tenures.iter().all(|tenure| tenure.lock == first.lock) {
            true => first.name(),
            false => "a lock".to_owned(),
        })
    }

    /// Draws the declared holds below the lanes, and returns whether any of them overlap.
    fn draw_holds(&mut self) -> bool {
        let (history, mut has_overlaps) = (self.history, false);
        let y =
            |canvas: &Self, hold: Hold| canvas.y(Target::Copy(history.runs[hold.run].copy)) + 14.0;
        for (name, holds) in history.holds() {
            let mut drawn = BTreeMap::new();
            for &hold in &holds {
                let (from, to) = (self.x(hold.from), self.x(hold.until));
                // Skip what is narrower than a pixel, because a name can pass on thousands of
                // times.
                if drawn.get(&hold.run).is_none_or(|end| to > end + 1.0) {
                    drawn.insert(hold.run, to);
                    self.bar("declared", (from, to), y(self, hold), 5.0, &format!("holds {name}"));
                }
            }
            for overlap in overlaps(history, &holds) {
                has_overlaps = true;
                let span = (self.x(overlap.from), self.x(overlap.until));
                for hold in [overlap.former, overlap.successor] {
                    self.bar(
                        "overlap",
                        span,
                        y(self, hold),
                        7.0,
                        &format!("two holders of {name}"),
                    );
                }
            }
        }
        has_overlaps
    }

    fn draw_leaders(&mut self) {
        let leaderships = &self.history.leaderships;
        for (index, leadership) in leaderships.iter().enumerate() {
            let Some(member) = leadership.member else { continue };
            let until = leaderships.get(index + 1).map_or(Micros::MAX, |next| next.from);
            let (from, to) = (self.x(leadership.from), self.x(until));
            let y = self.y(Target::Member(member));
            draw!(self, "<path class=\"leads\" d=\"M{from} {y}H{to}\"/>");
        }
    }

    fn draw_rewrites(&mut self) {
        let history = self.history;
        let changes =
            history.rewrites.iter().filter_map(|it| history.store.changes_after(it - 1).first());
        let mut positions = Vec::from_iter(changes.map(|change| self.x(change.at).round()));
        positions.dedup();
        let y = self.y(Target::Member(0)) - 31.0;
        for x in positions {
            draw!(self, "<path class=\"rewrite\" d=\"M{x} {y}l4 4-4 4-4-4z\"/>");
        }
    }

    fn draw_axis(&mut self, narrow: &[FaultBand<'_>]) {
        let (y, seconds) = (self.bottom() + 0.5, self.history.now / SECOND);
        draw!(self, "<path class=\"rule\" d=\"M{MARGIN_LEFT} {y}H{WIDTH}\"/>");
        let steps = [1, 2, 5, 10, 20, 30, 60, 120, 300].into_iter();
        let step = steps.into_iter().find(|step| seconds / step <= 13).unwrap_or(seconds / 10);
        for second in (0..=seconds).step_by(step as usize) {
            let x = self.x(second * SECOND);
            draw!(self, "<path class=\"rule\" d=\"M{x} {y}v5\"/>");
            let x = x.min(WIDTH - 16.0);
            // Shift the tick label so that it avoids the pointer line to a narrow fault's label.
            let line =
                narrow.iter().map(|it| (it.left + it.right) / 2.0).find(|it| (it - x).abs() < 18.0);
            let x = line.map_or(x, |line| line + 19.0_f64.copysign(x - line));
            self.text("mid", x, y + 17.0, &format!("{second} s"));
        }
    }

    fn draw_findings(&mut self, spans: &[TenureSpan], findings: &[Finding]) {
        let mut taken: Vec<(usize, f64)> = Vec::new();
        let mut positions = Vec::new();
        for finding in findings {
            let (copy, mut x) = (finding.copies[0], self.x(finding.at));
            while taken.iter().any(|it| it.0 == copy && (it.1 - x).abs() < 26.0) {
                x += 26.0;
            }
            taken.push((copy, x));
            positions.push(x.min(WIDTH - 13.0));
        }
        for (index, (finding, &x)) in findings.iter().zip(&positions).enumerate() {
            let (copy, number) = (finding.copies[0], index + 1);
            let (y, is_error) = (self.y(Target::Copy(copy)), finding.severity == Severity::Error);
            draw!(
                self,
                "<a href=\"#finding-{number}\" tabindex=\"-1\"><g class=\"found{}\" \
                 transform=\"translate({x:.1} {y})\">\
                 <circle r=\"12\"/><text>{number}</text></g></a>",
                if is_error { " error" } else { "" }
            );
            let end = x + 18.0 + finding.label.len() as f64 * CHAR_WIDTH * 1.1;
            let is_free = !taken.iter().any(|it| it.0 == copy && it.1 > x && it.1 < end + 14.0);
            if is_free && end < WIDTH {
                let class = if is_error { "bad big halo" } else { "strong big halo" };
                let is_over_bar =
                    spans.iter().any(|it| it.copy == copy && it.from < end && it.to > x);
                let rise = if is_over_bar { 18.0 } else { 10.0 };
                self.text(class, x + 16.0, y - rise, &finding.label);
            }
        }
    }
}
