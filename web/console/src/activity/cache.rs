//! Caches fetched samples and events, so that a member's past stays in the charts while it is
//! unresponsive, and after a crash has lost its latest samples.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use coracle_api::console::{GetTimeline, MemberResponses, Sample, Timeline, TimelineEvent};

use super::{DAY_SECS, responses};

/// The cached timelines, by member ID. Clones share the cache.
#[derive(Clone, Default)]
pub(crate) struct TimelineCache(Rc<RefCell<BTreeMap<String, MemberHistory>>>);

impl PartialEq for TimelineCache {
    fn eq(&self, other: &TimelineCache) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }
}

/// The fetched parts of one member's activity history, which covers the last 24 hours.
#[derive(Default)]
struct MemberHistory {
    /// Keyed by step length, and then by start time.
    samples: BTreeMap<u64, BTreeMap<u64, Sample>>,
    events: Vec<TimelineEvent>,
}

impl TimelineCache {
    /// Caches the members' timelines, and completes them from the cache. Unresponsive members keep
    /// their `error`.
    pub(crate) fn merge(
        &self,
        request: &GetTimeline,
        response: &MemberResponses<Timeline>,
    ) -> MemberResponses<Timeline> {
        let mut all = response.clone();
        let Some(step_ms) = responses(response).map(|it| it.step_ms).max().filter(|it| *it > 0)
        else {
            return all;
        };
        let until = request.until_ms.unwrap_or(all.now_ms).min(all.now_ms);
        let from = until.saturating_sub(request.seconds * 1_000);
        let mut members = self.0.borrow_mut();
        members.retain(|id, _| all.members.iter().any(|member| member.id == *id));
        for member in &mut all.members {
            let history = members.entry(member.id.clone()).or_default();
            match &mut member.answer {
                Some(timeline) => {
                    history.insert(timeline, all.now_ms.saturating_sub(DAY_SECS * 1_000));
                    timeline.samples = history.samples(from, until, step_ms);
                }
                None if member.error.is_some() => {
                    member.answer = history.timeline(from, until, step_ms)
                }
                None => {}
            }
        }
        all
    }
}

impl MemberHistory {
    fn insert(&mut self, timeline: &Timeline, oldest_ms: u64) {
        let samples = self.samples.entry(timeline.step_ms.max(1)).or_default();
        for sample in &timeline.samples {
            if samples.get(&sample.at_ms).is_none_or(|known| known.millis <= sample.millis) {
                samples.insert(sample.at_ms, sample.clone());
            }
        }
        for samples in self.samples.values_mut() {
            *samples = samples.split_off(&oldest_ms);
        }
        let is_updated = |old: &TimelineEvent| {
            timeline.events.iter().any(|new| new.at_ms == old.at_ms && new.text == old.text)
        };
        self.events.retain(|it| it.at_ms >= oldest_ms && !is_updated(it));
        self.events.extend(timeline.events.iter().cloned());
    }

    /// Builds a timeline from the cache. Returns `None` if no samples are cached for the period.
    fn timeline(&self, from_ms: u64, until_ms: u64, step_ms: u64) -> Option<Timeline> {
        let samples = self.samples(from_ms, until_ms, step_ms);
        let events = self.events.iter().filter(|it| (from_ms..=until_ms).contains(&it.at_ms));
        (!samples.is_empty()).then(|| Timeline {
            step_ms,
            samples,
            events: events.cloned().collect(),
        })
    }

    fn samples(&self, from_ms: u64, until_ms: u64, step_ms: u64) -> Vec<Sample> {
        let starts = (from_ms / step_ms * step_ms..=until_ms).step_by(step_ms as usize);
        starts.filter_map(|at_ms| self.sample(at_ms, step_ms)).collect()
    }

    /// Aggregates one step from the cached resolution that covers most of it. A sample that is
    /// longer than the step is of no use, because it does not say when its requests were made.
    fn sample(&self, at_ms: u64, step_ms: u64) -> Option<Sample> {
        let sums = self.samples.range(..=step_ms).filter_map(|(_, samples)| {
            let mut parts = samples.range(at_ms..at_ms + step_ms).map(|(_, sample)| sample);
            let mut sum = Sample { at_ms, ..parts.next()?.clone() };
            parts.for_each(|part| sum.add(part));
            Some(sum)
        });
        sums.max_by_key(|sum| sum.millis)
    }
}

#[cfg(test)]
mod tests {
    use coracle_api::console::MemberResponse;

    use super::*;

    /// Simulates a poll and returns the merged response of member `b`. Member `a` always responds.
    /// Member `b` responds only if `b_starts` is set, with 5 s samples that start at those times.
    fn simulate_poll(
        cache: &TimelineCache,
        step_ms: u64,
        b_starts: Option<&[u64]>,
    ) -> MemberResponse<Timeline> {
        let timeline = |starts: &[u64]| {
            let sample =
                |&at_ms: &u64| Sample { at_ms, millis: 5_000, others: 1, ..Sample::default() };
            Timeline { step_ms, samples: starts.iter().map(sample).collect(), events: Vec::new() }
        };
        let member_response = |id: &str, starts: Option<&[u64]>| MemberResponse {
            id: id.into(),
            answer: starts.map(timeline),
            error: starts.is_none().then(|| "timed out".into()),
            ..MemberResponse::default()
        };
        let members = vec![member_response("a", Some(&[])), member_response("b", b_starts)];
        let response = MemberResponses { now_ms: 60_000, is_restricted: false, members };
        cache.merge(&GetTimeline { seconds: 60, until_ms: None }, &response).members.remove(1)
    }

    fn request_counts(member: MemberResponse<Timeline>) -> Vec<(u64, u64)> {
        member.answer.unwrap().samples.iter().map(|it| (it.at_ms, it.others)).collect()
    }

    #[test]
    fn unresponsive_member_is_served_from_the_cache_but_never_at_a_finer_resolution() {
        let cache = TimelineCache::default();
        assert_eq!(simulate_poll(&cache, 5_000, None).answer, None, "nothing was fetched yet");
        simulate_poll(&cache, 5_000, Some(&[0, 5_000]));
        simulate_poll(&cache, 5_000, Some(&[5_000, 10_000]));
        let unresponsive = simulate_poll(&cache, 5_000, None);
        assert!(unresponsive.error.is_some());
        assert_eq!(request_counts(unresponsive), [(0, 1), (5_000, 1), (10_000, 1)]);
        assert_eq!(request_counts(simulate_poll(&cache, 10_000, None)), [(0, 2), (10_000, 1)]);
        assert_eq!(simulate_poll(&cache, 2_500, None).answer, None);
    }

    #[test]
    fn samples_that_a_crash_has_lost_stay_in_the_timeline() {
        let cache = TimelineCache::default();
        simulate_poll(&cache, 5_000, Some(&[0, 5_000]));
        let restarted = simulate_poll(&cache, 5_000, Some(&[0, 20_000]));
        assert_eq!(request_counts(restarted), [(0, 1), (5_000, 1), (20_000, 1)]);
    }
}
