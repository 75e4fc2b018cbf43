//! The overhead of a feature: the same load on clusters with and without its flags.

use anyhow::Result;

use crate::load::Outcome;
use crate::report::two_digits;

/// One row of the table.
pub(crate) struct Variant {
    pub(crate) name: &'static str,
    pub(crate) flags: Vec<String>,
}

/// The results of one variant, one for each round.
#[derive(Clone, Default)]
struct Rounds {
    puts: Vec<f64>,
    cpu: Vec<f64>,
}

/// Calls `measure` with the flags of each variant in each round, in rotating order, and compares
/// the other variants with the first.
pub(crate) fn table(
    feature: &str,
    variants: &[Variant],
    rounds: u8,
    measure: impl Fn(Vec<String>) -> Result<Outcome>,
) -> Result<String> {
    let mut results = vec![Rounds::default(); variants.len()];
    for round in 0..usize::from(rounds) {
        for place in (round..round + variants.len()).map(|it| it % variants.len()) {
            let outcome = measure(variants[place].flags.clone())?;
            let cpu = outcome.server_cpu.as_secs_f64() * 1e6 / outcome.operations as f64;
            results[place].puts.push(outcome.per_second());
            results[place].cpu.push(cpu);
        }
    }
    let mut text = format!(
        "| {feature} | puts/s | difference | CPU µs per put | difference |\n\
         |---|--:|--:|--:|--:|\n"
    );
    let (base, shown) = (&results[0], |samples: &[f64]| two_digits(mean(samples)));
    text +=
        &format!("| {} | {} | | {} | |\n", variants[0].name, shown(&base.puts), shown(&base.cpu));
    for (Variant { name, .. }, Rounds { puts, cpu }) in variants.iter().zip(&results).skip(1) {
        text += &format!(
            "| {name} | {} | {} | {} | {} |\n",
            shown(puts),
            difference(&base.puts, puts),
            shown(cpu),
            difference(&base.cpu, cpu)
        );
    }
    Ok(text)
}

/// The mean difference within a round, with its 95 % confidence interval.
fn difference(without: &[f64], with: &[f64]) -> String {
    let base = mean(without);
    let more = Vec::from_iter(without.iter().zip(with).map(|(off, on)| (on - off) / base * 100.0));
    format!("{:+.0} ± {:.0} %", mean(&more), 2.0 * standard_error(&more))
}

fn mean(samples: &[f64]) -> f64 {
    samples.iter().sum::<f64>() / samples.len() as f64
}

fn standard_error(samples: &[f64]) -> f64 {
    let middle = mean(samples);
    let squares: Vec<f64> = samples.iter().map(|sample| (sample - middle).powi(2)).collect();
    (mean(&squares) / (samples.len() - 1) as f64).sqrt()
}
