//! The fault schedule: periods with a few kinds of faults each. A quarter of the periods has none, so that the cluster
//! also recovers.

use crate::clock::{MS, SECOND};
use crate::message::Addr;
use crate::network::LinkFaults;
use crate::rng::Rng;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum FaultKind {
    Loss,
    Slow,
    Mute,
    SlowDisk,
    Cut,
    Isolate,
    Network,
    StallWatch,
    RejectBroker,
    CrashBroker,
    CrashLeader,
    CrashController,
    CrashActive,
    HangController,
    CrashGateway,
    CrashAll,
    Pause,
    PauseLeader,
    Wipe,
    Rot,
    Stop,
    Elect,
    Reassign,
    DeleteRecords,
    CrashMember,
    AlterLogDir,
}

const KINDS: [FaultKind; 26] = [
    FaultKind::Loss,
    FaultKind::Slow,
    FaultKind::Mute,
    FaultKind::SlowDisk,
    FaultKind::Cut,
    FaultKind::Isolate,
    FaultKind::Network,
    FaultKind::StallWatch,
    FaultKind::RejectBroker,
    FaultKind::CrashBroker,
    FaultKind::CrashLeader,
    FaultKind::CrashController,
    FaultKind::CrashActive,
    FaultKind::HangController,
    FaultKind::CrashGateway,
    FaultKind::CrashAll,
    FaultKind::Pause,
    FaultKind::PauseLeader,
    FaultKind::Wipe,
    FaultKind::Rot,
    FaultKind::Stop,
    FaultKind::Elect,
    FaultKind::Reassign,
    FaultKind::DeleteRecords,
    FaultKind::CrashMember,
    FaultKind::AlterLogDir,
];

/// A fault that is injected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// With `power`, data that was not synced is lost.
    Crash {
        who: Addr,
        power: bool,
    },
    CrashLeader {
        power: bool,
    },
    CrashActive,
    CrashControllers,
    CrashAll,
    /// The disk of a controller hangs.
    HangController {
        at: usize,
        until: u64,
    },
    /// One of the faults in `world/network_faults.rs`.
    Network,
    /// A broker gets no metadata, while its heartbeats and pings work.
    StallWatch(Addr),
    RejectBroker(Addr),
    Wipe(Addr),
    Rot(Addr),
    Pause {
        who: Addr,
        until: u64,
    },
    PauseLeader {
        until: u64,
    },
    Stop(Addr),
    Elect,
    Reassign,
    DeleteRecords,
    CrashMember,
    AlterLogDir(Addr),
}

pub(crate) struct Faults {
    pub kinds: Vec<FaultKind>,
    period_end: u64,
    services: Vec<Addr>,
    brokers: usize,
    controllers: usize,
    gateways: usize,
}

pub(crate) const TURN: u64 = 10 * MS;

impl Faults {
    pub(crate) fn new(controllers: usize, brokers: usize, gateways: usize) -> Self {
        let services = (0..controllers)
            .map(Addr::Controller)
            .chain((0..brokers).map(Addr::Broker));
        Faults {
            kinds: Vec::new(),
            period_end: 0,
            services: services.collect(),
            brokers,
            controllers,
            gateways,
        }
    }

    /// Lets a further process fail.
    pub(crate) fn include(&mut self, service: Addr) {
        self.services.push(service);
    }

    /// Begins a new period when the last one is over, and returns its network faults.
    pub(crate) fn next_period(&mut self, rng: &mut Rng, now: u64) -> Option<LinkFaults> {
        if now < self.period_end {
            return None;
        }
        self.period_end = now + rng.range(SECOND / 4, 2 * SECOND);
        self.kinds.clear();
        if !rng.one_in(4) {
            for _ in 0..rng.range(1, 6) {
                self.kinds.extend(rng.pick(&KINDS));
            }
            self.kinds.sort_unstable();
            self.kinds.dedup();
        }
        let has = |kind| self.kinds.contains(&kind);
        let mut link_faults = LinkFaults::CALM;
        if has(FaultKind::Loss) {
            link_faults.loss = rng.range(5, 200);
            link_faults.repeat = rng.range(0, 100);
        }
        if has(FaultKind::Slow) {
            link_faults.slow = rng.range(20, 300);
            link_faults.slow_ms_max = rng.range(10, 250);
        }
        if has(FaultKind::Mute) {
            link_faults.mute = rng.range(200, 800);
        }
        if has(FaultKind::SlowDisk) {
            link_faults.fsync_ms_max = rng.range(20, 300);
        }
        Some(link_faults)
    }

    fn any(&self, rng: &mut Rng) -> Addr {
        rng.pick(&self.services).unwrap_or(Addr::Broker(0))
    }

    /// Links to cut now: (from, to).
    pub(crate) fn cuts(&self, rng: &mut Rng) -> Vec<(Addr, Addr)> {
        let mut cuts = Vec::new();
        if self.kinds.contains(&FaultKind::Cut) && rng.one_in(25) {
            let (a, b) = (self.any(rng), self.any(rng));
            cuts.push((a, b));
            if rng.one_in(2) {
                cuts.push((b, a));
            }
        }
        if self.kinds.contains(&FaultKind::Isolate) && rng.one_in(50) {
            let alone = self.any(rng);
            let both = rng.one_in(2);
            // The process is isolated from all others, or from the controllers only.
            let partial = rng.one_in(2);
            for other in &self.services {
                if *other == alone || (partial && !matches!(other, Addr::Controller(_))) {
                    continue;
                }
                cuts.push((*other, alone));
                if both {
                    cuts.push((alone, *other));
                }
            }
        }
        cuts
    }

    /// Whether all cut links are restored now.
    pub(crate) fn heals(&self, rng: &mut Rng) -> bool {
        let cutting = self
            .kinds
            .iter()
            .any(|kind| (FaultKind::Cut..=FaultKind::RejectBroker).contains(kind));
        if self.kinds.contains(&FaultKind::Network) {
            // Tunnels and demotions need several rounds of pings.
            return rng.one_in(300);
        }
        rng.one_in(if cutting { 90 } else { 20 })
    }

    /// The fault to inject now, if any.
    pub(crate) fn inject(&self, rng: &mut Rng, now: u64) -> Option<Fault> {
        let kind = rng.pick(&self.kinds)?;
        let broker = Addr::Broker(rng.index(self.brokers));
        let controller = Addr::Controller(rng.index(self.controllers));
        let power = !rng.one_in(3);
        let until = now
            + if rng.one_in(2) {
                rng.range(20, 400)
            } else {
                rng.range(400, 2500)
            } * MS;
        let fires = |chance: u64, rng: &mut Rng| rng.one_in(chance);
        let fault = match kind {
            FaultKind::CrashBroker if fires(25, rng) => Fault::Crash { who: broker, power },
            FaultKind::CrashLeader if fires(30, rng) => Fault::CrashLeader { power },
            FaultKind::CrashController if fires(30, rng) => Fault::Crash {
                who: controller,
                power: true,
            },
            FaultKind::CrashActive if fires(40, rng) => Fault::CrashActive,
            FaultKind::HangController if fires(30, rng) => Fault::HangController {
                at: rng.index(self.controllers),
                until,
            },
            FaultKind::CrashGateway if fires(30, rng) => Fault::Crash {
                who: Addr::Gateway(rng.index(self.gateways)),
                power: true,
            },
            FaultKind::CrashAll if fires(80, rng) => Fault::CrashAll,
            FaultKind::Pause if fires(20, rng) => Fault::Pause {
                who: self.any(rng),
                until,
            },
            FaultKind::PauseLeader if fires(25, rng) => Fault::PauseLeader { until },
            FaultKind::Network if fires(15, rng) => Fault::Network,
            FaultKind::StallWatch if fires(10, rng) => Fault::StallWatch(broker),
            FaultKind::RejectBroker if fires(25, rng) => Fault::RejectBroker(broker),
            FaultKind::Wipe if fires(40, rng) => Fault::Wipe(broker),
            FaultKind::Rot if fires(25, rng) => Fault::Rot(broker),
            FaultKind::Stop if fires(30, rng) => Fault::Stop(broker),
            FaultKind::Elect if fires(12, rng) => Fault::Elect,
            FaultKind::Reassign if fires(12, rng) => Fault::Reassign,
            FaultKind::DeleteRecords if fires(15, rng) => Fault::DeleteRecords,
            FaultKind::CrashMember if fires(30, rng) => Fault::CrashMember,
            FaultKind::AlterLogDir if fires(8, rng) => Fault::AlterLogDir(broker),
            _ => return None,
        };
        Some(fault)
    }
}
