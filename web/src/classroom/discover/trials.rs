//! The elections that have run so far, for each position of the slider.

use std::collections::BTreeMap;
use std::rc::Rc;

use coracle_lessons::discover::election::{Election, TRIALS, Trial};
use futures_util::FutureExt;
use yew::prelude::*;

/// The initial spread of the election timeouts. It produces elections with and without split votes,
/// and reveals the answer to neither goal.
const FIRST_SPREAD_MS: u32 = 20;
/// The number of earlier spreads whose curves stay in the plot.
const PREVIOUS_CURVES_MAX: usize = 2;

/// Runs a trial in a worker. The job is a [`Trial`] in JSON, and the result is an [`Election`] in
/// JSON or the text of an error.
pub(crate) fn run_trial(job: &str) -> String {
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
    selected_seed: Option<u64>,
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
            selected_seed: None,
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

    pub(super) fn count_with_split_votes(&self) -> usize {
        self.current().iter().filter(|it| it.split_votes() > 0).count()
    }

    /// The jobs for the elections that are missing at the current spread.
    pub(super) fn jobs(&self) -> impl Iterator<Item = String> + use<> {
        let spread_ms = self.spread_ms;
        let seeds = self.current().len() as u64 + 1..=TRIALS as u64;
        seeds.filter_map(move |seed| serde_json::to_string(&Trial { spread_ms, seed }).ok())
    }

    /// The most recent previous spreads that have enough elections for a curve.
    pub(super) fn previous_curves(&self) -> impl Iterator<Item = (u32, &[Rc<Election>])> {
        let all = self
            .previous_spreads
            .iter()
            .map(|spread_ms| (*spread_ms, self.elections_at(*spread_ms)));
        all.filter(|(_, elections)| elections.len() >= TRIALS / 10).take(PREVIOUS_CURVES_MAX)
    }

    /// The election to show in detail. The default is the first one with a split vote, preferably
    /// with only one, which is the easiest to follow.
    pub(super) fn selected_election(&self) -> Option<&Rc<Election>> {
        let all = self.current();
        let picked = all.iter().find(|it| Some(it.seed) == self.selected_seed);
        let split = all.iter().filter(|it| it.split_votes() > 0);
        picked.or_else(|| split.min_by_key(|it| it.rounds.len())).or(all.first())
    }

    fn apply(&mut self, change: TrialsMsg) {
        match change {
            TrialsMsg::Spread(spread_ms) => {
                self.previous_spreads.insert(0, self.spread_ms);
                self.previous_spreads.retain(|it| *it != spread_ms);
                (self.spread_ms, self.selected_seed, self.error) = (spread_ms, None, None);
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
            TrialsMsg::Pick(seed) => self.selected_seed = Some(seed),
        }
    }
}

impl Reducible for Trials {
    type Action = TrialsMsg;

    fn reduce(mut self: Rc<Self>, change: TrialsMsg) -> Rc<Self> {
        Rc::make_mut(&mut self).apply(change);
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
    fn previous_spread_keeps_its_curve_and_resumes_with_the_same_seeds() {
        let mut trials = Trials::default();
        for seed in [1, 2, 2, 4].into_iter().chain(3..=10) {
            trials.apply(result(FIRST_SPREAD_MS, seed));
        }
        trials.apply(TrialsMsg::Spread(0));
        assert_eq!((trials.current().len(), trials.jobs().count()), (0, TRIALS));
        assert_eq!(trials.previous_curves().map(|it| it.0).collect::<Vec<_>>(), [FIRST_SPREAD_MS]);
        trials.apply(TrialsMsg::Spread(FIRST_SPREAD_MS));
        assert_eq!(trials.jobs().next().unwrap(), r#"{"spread_ms":20,"seed":11}"#);
        assert_eq!(trials.previous_curves().count(), 0);
    }

    #[test]
    fn an_error_of_the_worker_is_shown_until_the_slider_moves() {
        let mut trials = Trials::default();
        trials.apply(TrialsMsg::Result { spread_ms: FIRST_SPREAD_MS, text: run_trial("no trial") });
        assert!(trials.error.is_some());
        trials.apply(TrialsMsg::Spread(5));
        assert_eq!(trials.error, None);
    }
}
