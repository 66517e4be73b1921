//! The reasons why replicas do not move, for operators and alerts.

use std::time::Duration;

use strom_proto::v1;
use strom_types::BrokerId;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Reason {
    FeatureLevel,
    SafeMode,
    BrokerDown,
    LargeOutage,
    NoLeader,
    NoBroker,
    NoRoom,
    DiskFull,
    WasFull,
    NoReport,
    WrongReport,
    StrayLogs,
    UnstableBroker,
    Unsettled,
    Stalled,
}

impl Reason {
    /// The value in replies and in the metric's label.
    fn name(self) -> &'static str {
        match self {
            Reason::FeatureLevel => "feature_level",
            Reason::SafeMode => "safe_mode",
            Reason::BrokerDown => "broker_down",
            Reason::LargeOutage => "large_outage",
            Reason::NoLeader => "no_leader",
            Reason::NoBroker => "no_broker",
            Reason::NoRoom => "no_room",
            Reason::DiskFull => "disk_full",
            Reason::WasFull => "was_full",
            Reason::NoReport => "no_report",
            Reason::WrongReport => "wrong_report",
            Reason::StrayLogs => "stray_logs",
            Reason::UnstableBroker => "unstable_broker",
            Reason::Unsettled => "unsettled",
            Reason::Stalled => "stalled",
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Obstacle {
    pub(super) reason: Reason,
    broker: Option<BrokerId>,
    message: String,
}

impl Obstacle {
    pub(super) fn new(reason: Reason, message: String) -> Self {
        Obstacle {
            reason,
            broker: None,
            message,
        }
    }

    /// `predicate` continues the sentence "broker 3 …".
    pub(super) fn of_broker(reason: Reason, id: BrokerId, predicate: &str) -> Self {
        Obstacle {
            reason,
            broker: Some(id),
            message: format!("broker {id} {predicate}"),
        }
    }

    pub(super) fn to_proto(&self) -> v1::BalancerObstacle {
        v1::BalancerObstacle {
            reason: self.reason.name().to_owned(),
            broker_id: self.broker.map(BrokerId::get),
            message: self.message.clone(),
        }
    }
}

/// A time in whole minutes or seconds, rounded up.
pub(super) fn rounded(time: Duration) -> String {
    match time.as_millis().div_ceil(1000) {
        seconds @ ..60 => format!("{seconds} s"),
        seconds @ ..86_400 => format!("{} min", seconds.div_ceil(60)),
        seconds => format!("{} h", seconds.div_ceil(3600)),
    }
}
