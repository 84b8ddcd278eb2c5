//! The controller against a model of a node, with seeded noise in its measurements. Rates are in MB/s.

use super::*;

const MB: u64 = 1_000_000;
const WINDOWS: u64 = 600;

#[derive(Clone, Copy)]
struct Model {
    cores: u64,
    /// Each waits for its batch before it sends the next.
    connections: u64,
    disk: u64,
    offered: u64,
}

const CPU_BOUND: Model = Model { cores: 2, connections: 8, disk: 1000, offered: u64::MAX };
const LATENCY_BOUND: Model = Model { cores: 16, connections: 1, ..CPU_BOUND };
const DISK_BOUND: Model = Model { disk: 50, ..CPU_BOUND };
const BARELY_DISK_BOUND: Model = Model { disk: 110, ..LATENCY_BOUND };

impl Model {
    /// A byte takes 8 ns, and 4 ns more to be compressed to a quarter.
    fn load(self, effort: Effort, noise: &mut impl FnMut(u64) -> u64) -> Load {
        let (extra, ratio) = if effort == Effort::Deferred { (0, 1) } else { (4, 4) };
        let (waited, synced) = if effort == Effort::Full { (extra, 1) } else { (0, ratio) };
        let limit = (1000 * self.cores / (8 + extra)).min(1000 * self.connections / (8 + waited));
        let rate = self.offered.min(limit).min(self.disk * ratio / synced);
        let (ratio, flush_percent) = (ratio / synced, rate * (extra - waited) / 10);
        let is_saturated = rate == 1000 * self.cores / (8 + extra);
        Load {
            flush_percent,
            flush_wait_percent: if is_saturated { flush_percent } else { flush_percent / 10 },
            append_rate: noise(rate * MB),
            cpu_percent: noise(rate * (8 + extra) / 10 / self.cores),
            syncing_percent: noise(100 * rate / ratio / self.disk),
            sync_rate: rate * MB / ratio,
            sync_bytes: MB / ratio,
            ..Load::default()
        }
    }

    /// The mean rate, and the percentage of the windows without compression.
    fn run(self, controller: &mut Controller, mut seed: u64) -> (u64, u64) {
        let mut noise = |value: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            value * (93 + (seed >> 33) % 15) / 100
        };
        let (mut bytes, mut deferred) = (0, 0);
        for _ in 0..WINDOWS {
            let load = self.load(controller.effort, &mut noise);
            bytes += load.append_rate;
            deferred += u64::from(controller.observe(load) == Effort::Deferred);
        }
        (bytes / WINDOWS / MB, 100 * deferred / WINDOWS)
    }

    fn peak(self) -> u64 {
        let rate = |effort| self.load(effort, &mut |value| value).append_rate / MB;
        rate(Effort::Deferred).max(rate(Effort::Normal)).max(rate(Effort::Full))
    }
}

#[test]
fn the_peak_is_that_of_the_better_effort_and_half_of_it_is_compressed() {
    for seed in 0..50 {
        let models = [CPU_BOUND, LATENCY_BOUND, DISK_BOUND, BARELY_DISK_BOUND];
        for (at, model) in models.into_iter().enumerate() {
            let mut controller = Controller::new(model.cores);
            for _ in 0..2 {
                let (rate, _) = model.run(&mut controller, seed);
                assert!(rate * 100 >= model.peak() * 90, "seed {seed}, model {at}: {rate} MB/s");
                let half = Model { offered: model.peak() / 2, ..model };
                let (_, deferred) = half.run(&mut controller, seed);
                assert!(deferred <= 10, "seed {seed}, model {at}: {deferred}% deferred");
            }
        }
    }
}

#[test]
fn catching_up_waits_for_producers_and_consumers_but_not_for_other_programs() {
    let mut controller = Controller::new(2);
    let mut after = |load, windows| {
        let efforts: Vec<_> = (0..windows).map(|_| controller.observe(load)).collect();
        (*efforts.last().unwrap(), controller.catches_up())
    };
    let busy = Load { cpu_percent: 100, ..Load::default() };
    let burst = Load { append_rate: 200 * MB, ..busy };
    assert_eq!(after(burst, 100), (Effort::Deferred, false));
    assert_eq!(after(Load { fetch_rate: 200 * MB, ..busy }, 100), (Effort::Normal, false));
    assert_eq!(after(busy, CALM_MIN), (Effort::Normal, true));
    assert_eq!(after(burst, 1), (Effort::Deferred, false));
    assert_eq!(after(Load { is_space_short: true, ..burst }, 1), (Effort::Full, true));
}

#[test]
fn a_flush_that_waits_for_a_core_defers_compression_and_one_that_waits_for_the_disk_does_not() {
    let steady =
        Load { append_rate: 50 * MB, cpu_percent: 40, flush_percent: 30, ..Load::default() };
    let deferred_windows = |disturbed: Load| {
        let mut controller = Controller::new(2);
        let loads = [steady; 20].into_iter().chain([disturbed]).chain([steady; 100]);
        loads.filter(|load| controller.observe(*load) == Effort::Deferred).count()
    };
    assert_eq!(deferred_windows(Load { is_stalled: true, ..steady }), 0);
    for behind in [
        Load { flush_wait_percent: 30, ..steady },
        Load { is_stalled: true, flush_percent: 200, ..steady },
    ] {
        assert_eq!(deferred_windows(behind), HOLD_MIN as usize);
    }
}
