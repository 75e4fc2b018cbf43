//! Caches fetched samples and events, so that an unresponsive member's history can still be shown.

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
    /// Caches the members' timelines, and fills in those of unresponsive members from the cache.
    /// These members keep their `error`.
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
            match &member.answer {
                Some(timeline) => {
                    history.insert(timeline, all.now_ms.saturating_sub(DAY_SECS * 1_000))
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
        samples.extend(timeline.samples.iter().map(|sample| (sample.at_ms, sample.clone())));
        for samples in self.samples.values_mut() {
            *samples = samples.split_off(&oldest_ms);
        }
        self.events.retain(|it| it.at_ms >= oldest_ms && !timeline.events.contains(it));
        self.events.extend(timeline.events.iter().cloned());
    }

    /// Builds a timeline from the cache. Returns `None` if no samples are cached for the period.
    fn timeline(&self, from_ms: u64, until_ms: u64, step_ms: u64) -> Option<Timeline> {
        let starts = (from_ms / step_ms * step_ms..=until_ms).step_by(step_ms as usize);
        let samples: Vec<_> = starts.filter_map(|at_ms| self.sample(at_ms, step_ms)).collect();
        let events = self.events.iter().filter(|it| (from_ms..=until_ms).contains(&it.at_ms));
        (!samples.is_empty()).then(|| Timeline {
            step_ms,
            samples,
            events: events.cloned().collect(),
        })
    }

    /// Aggregates the sample for one step from the finest resolution that is cached for it.
    fn sample(&self, at_ms: u64, step_ms: u64) -> Option<Sample> {
        let end_ms = at_ms + step_ms;
        self.samples.iter().find_map(|(length_ms, samples)| {
            // A sample that is longer than a step is reused for every step that it overlaps.
            let earlier = samples.range(..at_ms).next_back().filter(|_| *length_ms > step_ms);
            let covering = earlier.filter(|(start, it)| *start + it.millis.min(*length_ms) > at_ms);
            let mut parts = samples.range(at_ms..end_ms).chain(covering).map(|(_, sample)| sample);
            let mut sum = Sample { at_ms, ..parts.next()?.clone() };
            parts.for_each(|member_response| sum.add(member_response));
            Some(sum)
        })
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
    fn unresponsive_member_is_served_from_the_cache_at_any_resolution() {
        let cache = TimelineCache::default();
        assert_eq!(simulate_poll(&cache, 5_000, None).answer, None, "nothing was fetched yet");
        simulate_poll(&cache, 5_000, Some(&[0, 5_000]));
        simulate_poll(&cache, 5_000, Some(&[5_000, 10_000]));
        let unresponsive = simulate_poll(&cache, 5_000, None);
        assert!(unresponsive.error.is_some());
        assert_eq!(request_counts(unresponsive), [(0, 1), (5_000, 1), (10_000, 1)]);
        assert_eq!(request_counts(simulate_poll(&cache, 10_000, None)), [(0, 2), (10_000, 1)]);
        let finer = request_counts(simulate_poll(&cache, 2_500, None));
        assert_eq!((finer.len(), finer.last()), (6, Some(&(12_500, 1))));
    }
}
