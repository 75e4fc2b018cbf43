//! Reduces a plan to the faults that are necessary to violate the same property.

use crate::plan::Plan;

/// The maximum number of runs for one search.
const MAX_ATTEMPTS: u32 = 60;

/// Removes faults from the plan as long as `still_fails` holds: first half of them at a time, and
/// finally one at a time.
pub fn shrink(plan: &Plan, mut still_fails: impl FnMut(&Plan) -> bool) -> Plan {
    let mut minimal = plan.clone();
    let mut chunk_len = minimal.faults.len().div_ceil(2);
    let mut attempts = 0;
    while chunk_len > 0 && !minimal.faults.is_empty() {
        let mut from = 0;
        let mut has_shrunk = false;
        while from < minimal.faults.len() && attempts < MAX_ATTEMPTS {
            attempts += 1;
            let mut candidate = minimal.clone();
            candidate.faults.drain(from..(from + chunk_len).min(minimal.faults.len()));
            if still_fails(&candidate) {
                minimal = candidate;
                has_shrunk = true;
            } else {
                from += chunk_len;
            }
        }
        chunk_len = match (chunk_len, has_shrunk) {
            _ if attempts >= MAX_ATTEMPTS => 0,
            (1, true) => 1,
            (chunk_len, _) => chunk_len / 2,
        };
    }
    minimal
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_necessary_faults_remain() {
        let plan =
            (0..).map(|seed| Plan::draw(seed, 5.0, None)).find(|plan| plan.faults.len() > 20);
        let plan = plan.expect("a plan with many faults");
        let required = [plan.faults[3], plan.faults[17]];
        let still_fails = |plan: &Plan| required.iter().all(|fault| plan.faults.contains(fault));
        assert_eq!(shrink(&plan, still_fails).faults, required);
    }
}
