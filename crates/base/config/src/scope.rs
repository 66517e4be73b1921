//! The resource types that have configuration keys.

/// Which resource a key configures.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Scope {
    Topic,
    /// A process: Kafka's broker configs, and Strom's own keys of any role.
    Broker,
    Group,
    ClientMetrics,
    UserClientQuota,
    IpQuota,
}

impl Scope {
    pub const ALL: [Scope; 6] = [
        Scope::Topic,
        Scope::Broker,
        Scope::Group,
        Scope::ClientMetrics,
        Scope::UserClientQuota,
        Scope::IpQuota,
    ];
}
