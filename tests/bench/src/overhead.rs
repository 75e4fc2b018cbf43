//! The overhead of a feature: the same workload on clusters with and without its flags.

use anyhow::Result;

use crate::load::RunResult;
use crate::report::two_digits;

/// One row of the table.
pub(crate) struct Variant<S> {
    pub(crate) name: &'static str,
    pub(crate) settings: S,
}

/// The results of one variant, one for each round.
#[derive(Clone, Default)]
struct Samples {
    puts_per_second: Vec<f64>,
    cpu: Vec<f64>,
}

/// Calls `measure` with the settings of each variant in each round, in rotating order, and
/// compares the other variants with the first.
pub(crate) fn table<S: Clone>(
    feature: &str,
    variants: &[Variant<S>],
    rounds: u8,
    measure: impl Fn(S) -> Result<RunResult>,
) -> Result<String> {
    let mut results = vec![Samples::default(); variants.len()];
    for round in 0..usize::from(rounds) {
        for index in (round..round + variants.len()).map(|it| it % variants.len()) {
            let outcome = measure(variants[index].settings.clone())?;
            results[index].puts_per_second.push(outcome.per_second());
            results[index].cpu.push(outcome.server_cpu_per_operation());
        }
    }
    let mut text = format!(
        "| {feature} | puts/s | difference | CPU µs per put | difference |\n\
         |---|--:|--:|--:|--:|\n"
    );
    let (base, format_mean) = (&results[0], |samples: &[f64]| two_digits(mean(samples)));
    text += &format!(
        "| {} | {} | | {} | |\n",
        variants[0].name,
        format_mean(&base.puts_per_second),
        format_mean(&base.cpu)
    );
    for (Variant { name, .. }, Samples { puts_per_second, cpu }) in
        variants.iter().zip(&results).skip(1)
    {
        text += &format!(
            "| {name} | {} | {} | {} | {} |\n",
            format_mean(puts_per_second),
            difference(&base.puts_per_second, puts_per_second),
            format_mean(cpu),
            difference(&base.cpu, cpu)
        );
    }
    Ok(text)
}

/// The mean of the per-round differences, in percent, with its 95 % confidence interval.
fn difference(without: &[f64], with: &[f64]) -> String {
    let base = mean(without);
    let differences =
        Vec::from_iter(without.iter().zip(with).map(|(off, on)| (on - off) / base * 100.0));
    format!("{:+.0} ± {:.0} %", mean(&differences), 2.0 * standard_error(&differences))
}

fn mean(samples: &[f64]) -> f64 {
    samples.iter().sum::<f64>() / samples.len() as f64
}

fn standard_error(samples: &[f64]) -> f64 {
    let average = mean(samples);
    let squares: Vec<f64> = samples.iter().map(|sample| (sample - average).powi(2)).collect();
    (mean(&squares) / (samples.len() - 1) as f64).sqrt()
}
