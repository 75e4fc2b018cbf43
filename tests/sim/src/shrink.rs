//! Reduces a plan to the faults that are necessary to break the same property.

use crate::plan::Plan;

/// The maximum number of runs for one search.
const ATTEMPTS: u32 = 60;

/// Removes faults from the plan as long as `breaks` still holds: first halves, in the end single
/// faults.
pub fn shrink(plan: &Plan, mut breaks: impl FnMut(&Plan) -> bool) -> Plan {
    let mut least = plan.clone();
    let mut part = least.faults.len().div_ceil(2);
    let mut attempts = 0;
    while part > 0 && !least.faults.is_empty() {
        let mut from = 0;
        let mut has_shrunk = false;
        while from < least.faults.len() && attempts < ATTEMPTS {
            attempts += 1;
            let mut tried = least.clone();
            tried.faults.drain(from..(from + part).min(least.faults.len()));
            if breaks(&tried) {
                least = tried;
                has_shrunk = true;
            } else {
                from += part;
            }
        }
        part = match (part, has_shrunk) {
            _ if attempts >= ATTEMPTS => 0,
            (1, true) => 1,
            (part, _) => part / 2,
        };
    }
    least
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_necessary_faults_remain() {
        let plan =
            (0..).map(|seed| Plan::draw(seed, 5.0, None)).find(|plan| plan.faults.len() > 20);
        let plan = plan.expect("a plan with many faults");
        let guilty = [plan.faults[3], plan.faults[17]];
        let breaks = |plan: &Plan| guilty.iter().all(|fault| plan.faults.contains(fault));
        assert_eq!(shrink(&plan, breaks).faults, guilty);
    }
}
