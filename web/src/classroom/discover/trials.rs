//! The elections that have run so far, for each position of the slider.

use std::collections::BTreeMap;
use std::rc::Rc;

use coracle_lessons::discover::election::{Election, TRIALS, Trial};
use futures_util::FutureExt;
use yew::prelude::*;

/// The initial spread. It produces elections with and without split votes, and gives away neither
/// goal.
const FIRST_SPREAD_MS: u32 = 20;
/// The number of earlier spreads whose curves stay in the plot.
const EARLIER_MAX: usize = 2;

/// Runs a trial in a worker. The job is a [`Trial`] in JSON, and the result is an [`Election`] in
/// JSON or the text of an error.
pub fn run_trial(job: &str) -> String {
    let trial = serde_json::from_str::<Trial>(job).map_err(|error| error.to_string());
    let election = trial.and_then(|it| it.run().now_or_never().expect("a trial never waits"));
    let json = |it| serde_json::to_string(&it).map_err(|error| error.to_string());
    election.and_then(json).unwrap_or_else(|reason| reason)
}

#[derive(Clone, PartialEq)]
pub(super) struct Trials {
    pub(super) spread_ms: u32,
    /// The elections for each spread, ordered by seed.
    results: BTreeMap<u32, Vec<Rc<Election>>>,
    /// The previously selected spreads, most recent first.
    previous_spreads: Vec<u32>,
    /// The seed of the election that the learner has picked.
    picked: Option<u64>,
    pub(super) error: Option<String>,
}

pub(super) enum TrialsMsg {
    Spread(u32),
    /// A result of [`run_trial`] for this spread.
    Result {
        spread_ms: u32,
        text: String,
    },
    Pick(u64),
}

impl Default for Trials {
    fn default() -> Trials {
        Trials {
            spread_ms: FIRST_SPREAD_MS,
            results: BTreeMap::new(),
            previous_spreads: Vec::new(),
            picked: None,
            error: None,
        }
    }
}

impl Trials {
    fn elections_at(&self, spread_ms: u32) -> &[Rc<Election>] {
        self.results.get(&spread_ms).map_or(&[], Vec::as_slice)
    }

    pub(super) fn current(&self) -> &[Rc<Election>] {
        self.elections_at(self.spread_ms)
    }

    pub(super) fn is_complete(&self) -> bool {
        self.current().len() == TRIALS
    }

    pub(super) fn with_split_votes(&self) -> usize {
        self.current().iter().filter(|it| it.split_votes() > 0).count()
    }

    /// The jobs for the elections that are missing at the current spread.
    pub(super) fn jobs(&self) -> impl Iterator<Item = String> + use<> {
        let spread_ms = self.spread_ms;
        let seeds = self.current().len() as u64 + 1..=TRIALS as u64;
        seeds.filter_map(move |seed| serde_json::to_string(&Trial { spread_ms, seed }).ok())
    }

    /// The most recent previous spreads that have enough elections for a curve.
    pub(super) fn earlier(&self) -> impl Iterator<Item = (u32, &[Rc<Election>])> {
        let all = self
            .previous_spreads
            .iter()
            .map(|spread_ms| (*spread_ms, self.elections_at(*spread_ms)));
        all.filter(|(_, elections)| elections.len() >= TRIALS / 10).take(EARLIER_MAX)
    }

    /// The election to show in detail. The default is the first one with a split vote, preferably
    /// with only one, which is the easiest to follow.
    pub(super) fn selected_election(&self) -> Option<&Rc<Election>> {
        let all = self.current();
        let picked = all.iter().find(|it| Some(it.seed) == self.picked);
        let split = all.iter().filter(|it| it.split_votes() > 0);
        picked.or_else(|| split.min_by_key(|it| it.rounds.len())).or(all.first())
    }

    fn change(&mut self, change: TrialsMsg) {
        match change {
            TrialsMsg::Spread(spread_ms) => {
                self.previous_spreads.insert(0, self.spread_ms);
                self.previous_spreads.retain(|it| *it != spread_ms);
                (self.spread_ms, self.picked, self.error) = (spread_ms, None, None);
            }
            TrialsMsg::Result { spread_ms, text } => {
                match serde_json::from_str::<Election>(&text) {
                    Ok(election) => {
                        let known = self.results.entry(spread_ms).or_default();
                        // Ignore duplicate results: a cancelled worker can overlap with its
                        // successor.
                        if election.seed == known.len() as u64 + 1 {
                            known.push(election.into());
                        }
                    }
                    Err(_) => self.error = Some(text),
                }
            }
            TrialsMsg::Pick(seed) => self.picked = Some(seed),
        }
    }
}

impl Reducible for Trials {
    type Action = TrialsMsg;

    fn reduce(mut self: Rc<Self>, change: TrialsMsg) -> Rc<Self> {
        Rc::make_mut(&mut self).change(change);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result(spread_ms: u32, seed: u64) -> TrialsMsg {
        let election =
            Election { seed, first_term: 2, rounds: Vec::new(), winner: None, link: String::new() };
        TrialsMsg::Result { spread_ms, text: serde_json::to_string(&election).unwrap() }
    }

    #[test]
    fn a_spread_resumes_with_the_same_seeds_and_stays_as_an_earlier_curve() {
        let mut trials = Trials::default();
        for seed in [1, 2, 2, 4].into_iter().chain(3..=10) {
            trials.change(result(FIRST_SPREAD_MS, seed));
        }
        trials.change(TrialsMsg::Spread(0));
        assert_eq!((trials.current().len(), trials.jobs().count()), (0, TRIALS));
        assert_eq!(trials.earlier().map(|it| it.0).collect::<Vec<_>>(), [FIRST_SPREAD_MS]);
        trials.change(TrialsMsg::Spread(FIRST_SPREAD_MS));
        assert_eq!(trials.jobs().next().unwrap(), r#"{"spread_ms":20,"seed":11}"#);
        assert_eq!(trials.earlier().count(), 0);
    }

    #[test]
    fn an_error_of_the_worker_is_shown_until_the_slider_moves() {
        let mut trials = Trials::default();
        trials
            .change(TrialsMsg::Result { spread_ms: FIRST_SPREAD_MS, text: run_trial("no trial") });
        assert!(trials.error.is_some());
        trials.change(TrialsMsg::Spread(5));
        assert_eq!(trials.error, None);
    }
}
