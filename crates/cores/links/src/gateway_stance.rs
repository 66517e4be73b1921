//! Whether a gateway keeps its clients.

use crate::links::LinkReport;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GatewayStance {
    Serving,
    /// It reaches no broker, but clients have no other gateway, and tools can still show the cause. It is not registered,
    /// so that several such gateways do not step aside for each other.
    LastResort,
    /// Its ports are closed. Clients would ask it again after an error code, but they leave one that looks dead.
    SteppedAside,
}

impl GatewayStance {
    /// `has_alternative` is whether the metadata has another gateway. Without a quorum, it may be outdated.
    pub fn new(report: &LinkReport, has_alternative: bool) -> Self {
        match report.has_lost_brokers {
            false => GatewayStance::Serving,
            true if has_alternative || report.without_quorum.is_some() => GatewayStance::SteppedAside,
            true => GatewayStance::LastResort,
        }
    }
}
