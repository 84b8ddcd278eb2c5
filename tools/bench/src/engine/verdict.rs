//! Says which of several disks is better.
//!
//! Each pass that uses the disk is judged by one figure, so that correlated figures do not multiply the chance of a false win.
//! A disk beats one on another device if it is faster beyond the noise in some pass, and slower in none.

use serde_json::{Value, json};

use super::disk::Disk;
use super::passes::label;
use super::results::Figure;
use crate::summary::median;

/// The factor between one disk's worst round and the other's best that is beyond the noise: with one, two and more rounds.
const GAPS: [f64; 3] = [1.3, 1.2, 1.1];

/// One pass on all disks.
pub(super) struct Contest {
    pub workload: Option<String>,
    pub what: &'static str,
    pub figure: Figure,
    /// For each disk, the value of each round.
    pub values: Vec<Vec<f64>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    SameDevice,
    Noise,
    /// The disk with this index is better than those on other devices.
    Better(usize),
    /// Each of the best disks is faster in another pass.
    Mixed,
}

pub(super) struct Verdict<'a> {
    pub disks: &'a [Disk],
    pub contests: Vec<Contest>,
}

impl Contest {
    pub(super) fn name(&self) -> String {
        match &self.workload {
            Some(workload) if workload != self.what => format!("{workload}: {}", label(self.what)),
            _ => label(self.what).to_owned(),
        }
    }
}

/// The least and the greatest value, without a fifth at each end: more rounds must not let one outlier hide a difference.
fn bounds(values: &[f64]) -> Option<(f64, f64)> {
    let (mut sorted, outliers) = (values.to_vec(), values.len() / 5);
    sorted.sort_by(f64::total_cmp);
    Some((*sorted.get(outliers)?, *sorted.iter().nth_back(outliers)?))
}

impl Verdict<'_> {
    fn all(&self) -> std::ops::Range<usize> {
        0..self.disks.len()
    }

    /// The disks on other devices.
    fn rivals(&self, disk: usize) -> impl Iterator<Item = usize> + Clone {
        self.all().filter(move |it| self.disks[*it].device_id != self.disks[disk].device_id)
    }

    /// How many times as fast `disk` is as `other`, if it is faster beyond the noise.
    fn lead(contest: &Contest, disk: usize, other: usize) -> Option<f64> {
        let (mut high, mut low) = (&contest.values[disk], &contest.values[other]);
        if contest.figure.is_time() {
            std::mem::swap(&mut high, &mut low);
        }
        let gap = GAPS[high.len().clamp(1, GAPS.len()) - 1];
        let is_apart = bounds(high)?.0 > bounds(low)?.1 * gap;
        is_apart.then_some(median(high)? / median(low)?)
    }

    fn is_ever_faster(&self, disk: usize, other: usize) -> bool {
        self.contests.iter().any(|contest| Self::lead(contest, disk, other).is_some())
    }

    /// By how much `disk` leads the closest rival in a pass, if it leads them all.
    fn margin(&self, contest: &Contest, disk: usize) -> Option<f64> {
        let leads = self.rivals(disk).map(|other| Self::lead(contest, disk, other));
        leads.collect::<Option<Vec<_>>>()?.into_iter().reduce(f64::min)
    }

    /// The fastest disk in a pass, with its margin.
    pub(super) fn winner(&self, contest: &Contest) -> Option<(&Disk, f64)> {
        let margins =
            self.all().filter_map(|it| Some((&self.disks[it], self.margin(contest, it)?)));
        margins.max_by(|one, other| one.1.total_cmp(&other.1))
    }

    pub(super) fn is_one_device(&self) -> bool {
        self.rivals(0).next().is_none()
    }

    /// The disks that no other one beats, and the rest.
    fn ranks(&self) -> (Vec<usize>, Vec<usize>) {
        let beats =
            |one, other| self.is_ever_faster(one, other) && !self.is_ever_faster(other, one);
        match self.all().partition::<Vec<_>, _>(|it| !self.rivals(*it).any(|by| beats(by, *it))) {
            // Three disks can beat each other in a circle.
            (best, rest) if best.is_empty() => (rest, best),
            ranks => ranks,
        }
    }

    fn outcome(&self, best: &[usize]) -> Outcome {
        let peers = |disk| self.rivals(disk).filter(|it| best.contains(it));
        if self.is_one_device() {
            Outcome::SameDevice
        } else if peers(best[0]).next().is_none() {
            Outcome::Better(best[0])
        } else if best.iter().any(|it| peers(*it).any(|other| self.is_ever_faster(*it, other))) {
            Outcome::Mixed
        } else {
            Outcome::Noise
        }
    }

    fn names(&self, disks: &[usize]) -> String {
        let names: Vec<_> = disks.iter().map(|it| self.disks[*it].name()).collect();
        match names.split_last() {
            Some((last, first @ [_, ..])) => format!("{} and {last}", first.join(", ")),
            _ => names.concat(),
        }
    }

    /// The passes in which `disk` is faster than one of `others`.
    fn wins(&self, disk: usize, others: &[usize]) -> Vec<String> {
        let is_won = |contest: &&Contest| {
            self.rivals(disk)
                .any(|it| others.contains(&it) && Self::lead(contest, disk, it).is_some())
        };
        self.contests.iter().filter(is_won).map(Contest::name).collect()
    }

    /// The verdict in sentences.
    pub(super) fn text(&self) -> String {
        let (best, rest) = self.ranks();
        let (outcome, names) = (self.outcome(&best), self.names(&best));
        let mut sentences = vec![match outcome {
            Outcome::SameDevice => {
                return format!("{names} are on the same device, so any difference is noise.");
            }
            Outcome::Noise => format!("The difference between {names} is within the noise."),
            Outcome::Better(disk) => format!(
                "The disk of {names} is better: it is faster in {} of {}.",
                self.wins(disk, &rest).len(),
                jangbu_terminal::output::counted(self.contests.len(), "comparison"),
            ),
            Outcome::Mixed => "No disk is better in every pass.".to_owned(),
        }];
        for &disk in &best {
            let (name, wins) = (self.disks[disk].name(), self.wins(disk, &best));
            if !wins.is_empty() {
                sentences.push(format!("{name} is faster in: {}.", wins.join("; ")));
            }
            if self.disks[disk].is_in_memory {
                sentences.push(format!("{name} is in memory, and keeps nothing after a reboot."));
            }
        }
        if !rest.is_empty() && !matches!(outcome, Outcome::Better(_)) {
            sentences.push(format!("Slower than those: {}.", self.names(&rest)));
        }
        if self.contests.iter().any(|contest| contest.values[0].len() < 2) {
            sentences.push("One round cannot show the noise; confirm with --rounds 3.".to_owned());
        }
        sentences.join(" ")
    }

    pub(super) fn to_json(&self) -> Value {
        let (outcome, better) = match self.outcome(&self.ranks().0) {
            Outcome::SameDevice => ("same_device", None),
            Outcome::Noise => ("noise", None),
            Outcome::Better(disk) => ("better", Some(&self.disks[disk].directory)),
            Outcome::Mixed => ("mixed", None),
        };
        let pass = |contest: &Contest| {
            let winner = self.winner(contest);
            json!({
                "workload": contest.workload,
                "what": contest.what,
                "figure": contest.figure.key,
                "medians": contest.values.iter().map(|it| median(it)).collect::<Vec<_>>(),
                "faster": winner.map(|(disk, _)| &disk.directory),
                "factor": winner.map(|(_, factor)| factor),
            })
        };
        let passes: Vec<_> = self.contests.iter().map(pass).collect();
        json!({ "outcome": outcome, "better": better, "text": self.text(), "passes": passes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Disks a, b and c on the devices that the letters of `devices` name, with a rate and a time for each.
    fn verdict(devices: &str, rates: &[[f64; 2]], times: &[[f64; 2]]) -> (Value, String) {
        let disk = |(device, name): (char, &str)| Disk {
            dir: name.into(),
            directory: name.to_owned(),
            mount: None,
            device_id: device.to_string(),
            is_in_memory: false,
        };
        let disks: Vec<_> = devices.chars().zip(["a", "b", "c"]).map(disk).collect();
        let contest = |what, figure, values: &[[f64; 2]]| Contest {
            workload: None,
            what,
            figure,
            values: values.iter().map(|it| it.to_vec()).collect(),
        };
        let contests = vec![
            contest("append", Figure::MB_PER_S, rates),
            contest("start", Figure::START_MS, times),
        ];
        let verdict = Verdict { disks: &disks, contests };
        (verdict.to_json(), verdict.text())
    }

    #[test]
    fn a_disk_is_better_only_beyond_the_noise_and_on_another_device() {
        let (low, high, wide) = ([10.0, 10.1], [20.0, 20.1], [5.0, 40.0]);
        for (devices, rates, times, outcome, text) in [
            ("xy", &[low, high][..], &[low, low][..], "better", "disk of b is better"),
            ("xy", &[low, low], &[low, high], "better", "disk of a is better"),
            ("xy", &[low, [15.0, 90.0]], &[low, low], "better", "disk of b is better"),
            ("xy", &[low, [11.0, 11.1]], &[low, low], "noise", "within the noise"),
            ("xy", &[low, wide], &[low, low], "noise", "between a and b is within the noise"),
            ("xx", &[low, high], &[high, low], "same_device", "a and b are on the same device"),
            (
                "xy",
                &[high, low],
                &[high, low],
                "mixed",
                "a is faster in: append. b is faster in: start",
            ),
            ("xyz", &[low, high, high], &[low; 3], "noise", "Slower than those: a"),
            ("xxy", &[high, high, low], &[low; 3], "better", "disk of a and b is better"),
        ] {
            let (json, found) = verdict(devices, rates, times);
            assert!(json["outcome"] == outcome && found.contains(text), "{found}: {json}");
        }
    }
}
