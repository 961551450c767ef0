//! The rate of the lab's commits, as the screen shows it.
//!
//! The writer reports four times a second, so at a low rate most reports have no commit. The average therefore runs
//! from one report with commits to another.

use crate::Model;

/// If the writer has reported nothing for this long, its rate is 0.
const QUIET_MS: u64 = 2_000;
const MIN_REPORTS: usize = 8;
const MAX_REPORTS: usize = 40;

impl Model<'_> {
    /// Commits per second of this group's clients, over about the last two seconds.
    pub fn commit_rate(self) -> f64 {
        let writer = &self.writer;
        let has_stopped = writer.pulse.commits == 0 && (writer.plan.paused || self.has_blocked_commits());
        if has_stopped || self.shared.now.ms_since(writer.pulse_at) > QUIET_MS {
            return 0.0;
        }

        let points = self.history.recent_points().rev().take(MAX_REPORTS);
        average(&points.map(|point| point.commits_per_s).collect::<Vec<_>>())
    }
}

/// `rates` are those of the reports, the newest first.
fn average(rates: &[f64]) -> f64 {
    let busy: Vec<usize> = (0..rates.len()).filter(|index| rates[*index] > 0.0).collect();
    let [newest, .., oldest] = busy[..] else {
        return rates.first().copied().unwrap_or_default();
    };

    let end = busy.iter().find(|index| **index >= newest + MIN_REPORTS);
    let window = &rates[newest..*end.unwrap_or(&oldest)];
    let longest_pause = window.split(|rate| *rate > 0.0).map(<[f64]>::len).max().unwrap_or(0);
    let is_overdue = newest > longest_pause + 2;
    if is_overdue {
        return 0.0;
    }
    window.iter().sum::<f64>() / window.len() as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_rate_is_the_same_after_every_report() {
        for period in 1..12 {
            for phase in 0..period {
                let reports = (phase..phase + 40).map(|number| if number % period == 0 { 4.0 } else { 0.0 });
                let shown = average(&reports.collect::<Vec<_>>());
                assert!(
                    (shown - 4.0 / f64::from(period)).abs() < 0.001,
                    "{period} {phase}: {shown}"
                );
            }
        }
    }

    #[test]
    fn an_outage_shows_within_a_second() {
        assert!(average(&[[0.0; 3], [20.0; 3], [20.0; 3]].concat()) < 0.001);
    }
}
