//! The card with the state of a standby, or of a promoted one's fence.

use coracle_api::standby::{Promotion, StandbyStatus};
use coracle_ctl::findings::observation::Observation;
use coracle_ctl::findings::standby::LAG_THRESHOLD_MS;
use yew::prelude::*;

use crate::strings::overview::time_ago;
use crate::strings::{escape_hidden, standby as text};

struct Fact {
    name: &'static str,
    value: String,
    note: String,
    is_bad: bool,
}

impl Fact {
    fn new(name: &'static str, value: impl Into<String>, note: impl Into<String>) -> Fact {
        Fact { name, value: value.into(), note: note.into(), is_bad: false }
    }

    fn bad_if(self, is_bad: bool) -> Fact {
        Fact { is_bad, ..self }
    }

    fn render(self) -> Html {
        html! {
            <div data-fact={self.name}>
                <dt>{ self.name }</dt>
                <dd>
                    <b class={classes!(self.is_bad.then_some("is-bad"))}>
                        { escape_hidden(&self.value) }
                    </b>
                    <small>{ escape_hidden(&self.note) }</small>
                </dd>
            </div>
        }
    }
}

pub(super) fn card(observation: &Observation) -> Html {
    let Some(status) = observation.standby().map(|it| &it.status) else { return html! {} };
    let ago = |unix_millis| time_ago(observation.cluster.now_ms.saturating_sub(unix_millis));
    let (facts, problem_label) = match status.current_promotion() {
        Some(promotion) => (promotion_facts(status, promotion, &ago), text::LAST_PROBE),
        None => (standby_facts(status, &ago), text::PROBLEM),
    };
    html! {
        <section class="box standby" aria-label={text::TITLE} data-testid="standby">
            <dl>{ for facts.into_iter().map(Fact::render) }</dl>
            if !status.problem.is_empty() {
                <p data-testid="standby-problem">
                    <b>{ problem_label }</b>{ escape_hidden(&status.problem) }
                </p>
            }
        </section>
    }
}

fn primary(name: &'static str, status: &StandbyStatus) -> Fact {
    let address = match &status.endpoint[..] {
        "" => status.endpoints.join(" "),
        endpoint => endpoint.to_owned(),
    };
    Fact::new(name, address, text::primary_name(status))
}

fn standby_facts(status: &StandbyStatus, ago: &dyn Fn(u64) -> String) -> [Fact; 4] {
    let verification = match &status.verified {
        Some(last) => Fact::new(text::VERIFIED, ago(last.unix_millis), text::at(last.revision)),
        None => Fact::new(text::VERIFIED, text::NOT_YET, ""),
    };
    [
        Fact::new(text::ROLE, text::STANDBY, text::state(status)).bad_if(status.is_failing()),
        primary(text::PRIMARY, status),
        Fact::new(text::LAG, text::lag(status), text::lag_note(status))
            .bad_if(status.role().is_seeded() && status.lag_millis >= LAG_THRESHOLD_MS),
        verification,
    ]
}

fn promotion_facts(
    status: &StandbyStatus,
    promotion: &Promotion,
    ago: &dyn Fn(u64) -> String,
) -> [Fact; 4] {
    let (fence, is_unsafe) = text::fence(status, promotion);
    let promoted = text::promoted(promotion, &ago(promotion.unix_millis));
    [
        Fact::new(text::ROLE, text::PRIMARY, promoted),
        primary(text::FORMER_PRIMARY, status),
        Fact::new(text::FENCE, fence, text::fence_note(promotion)).bad_if(is_unsafe),
        Fact::new(text::LOST, text::lost(promotion), text::taken_over_at(promotion.revision))
            .bad_if(promotion.lost_revisions() > 0),
    ]
}
