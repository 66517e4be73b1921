//! The times of leases, pings, sessions and requests in a run.

use std::time::Duration;

use strom_controller::QuorumCheckTimes;
use strom_grpc_client::WatchTimes;
use strom_links::LinkTimes;
use strom_metadata::{CoreConfig, DemotionTimes};
use strom_replication::LeaseTimes;

#[derive(Clone, Copy)]
pub(crate) struct Times {
    pub session: Duration,
    pub lease: LeaseTimes,
    pub links: LinkTimes,
    pub demotion: DemotionTimes,
    pub watch: WatchTimes,
    pub quorum_check: QuorumCheckTimes,
    pub election_ticks: u32,
    /// A broker tries another controller after this time without a reply to its heartbeats.
    pub heartbeat_answer_max: Duration,
    /// Heartbeats that arrive within this time share a confirmation.
    pub confirmation_pause: Duration,
    /// How long a former leader sends its last records.
    pub last_records_max: Duration,
    pub replica_lag_max: Duration,
    pub registration_interval: Duration,
    pub registration_answer_max: Duration,
    pub gateway_grace: Duration,
    /// Timeouts of a broker: for ISR changes, calls to other brokers, and appends of coordinators and of clients.
    pub alter_max: Duration,
    pub peer_call_max: Duration,
    pub coordinator_append_max: Duration,
    pub append_max: Duration,
    /// Timeouts of a gateway: for calls to leaders and to coordinators.
    pub leader_call_max: Duration,
    pub coordinator_call_max: Duration,
    /// Timeouts of a client.
    pub client_request_max: Duration,
    pub transaction_max: Duration,
}

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// For settings in milliseconds.
pub(crate) fn millis<T: From<u16>>(time: Duration) -> T {
    u16::try_from(time.as_millis()).unwrap_or(u16::MAX).into()
}

impl Times {
    /// Shorter than in production, so that more happens in a run.
    pub(crate) const SHORT: Times = Times {
        session: ms(900),
        lease: LeaseTimes {
            grant: ms(250),
            gap_max: ms(400),
        },
        links: LinkTimes {
            round: ms(150),
            late: ms(120),
        },
        demotion: DemotionTimes {
            settle: ms(1200),
            confirm: ms(300),
            duration: ms(500),
        },
        watch: WatchTimes {
            silence_max: ms(800),
            lag_max: ms(300),
            pause_min: ms(15),
            pause_max: ms(60),
        },
        quorum_check: QuorumCheckTimes {
            check_interval: ms(150),
            silence_max: ms(900),
        },
        election_ticks: 8,
        heartbeat_answer_max: ms(300),
        confirmation_pause: ms(30),
        last_records_max: ms(400),
        replica_lag_max: ms(700),
        registration_interval: ms(300),
        registration_answer_max: ms(1000),
        gateway_grace: ms(2000),
        alter_max: ms(400),
        peer_call_max: ms(400),
        coordinator_append_max: ms(700),
        append_max: ms(3000),
        leader_call_max: ms(1000),
        coordinator_call_max: ms(4000),
        client_request_max: ms(1300),
        transaction_max: ms(900),
    };

    /// The defaults of Strom and of Kafka's clients. Shorter timeouts would hide requests that hang.
    pub(crate) fn production() -> Times {
        let (core, request_max) = (CoreConfig::default(), ms(30_000));
        Times {
            session: core.session_timeout,
            lease: LeaseTimes::DEFAULT,
            links: LinkTimes::default(),
            demotion: core.demotion,
            watch: WatchTimes::default(),
            quorum_check: QuorumCheckTimes::default(),
            election_ticks: 12,
            heartbeat_answer_max: ms(2000),
            confirmation_pause: ms(10),
            last_records_max: ms(2000),
            replica_lag_max: ms(30_000),
            registration_interval: ms(2000),
            registration_answer_max: ms(5000),
            gateway_grace: core.gateway_grace,
            alter_max: ms(3000),
            peer_call_max: request_max,
            coordinator_append_max: ms(5000),
            append_max: request_max,
            leader_call_max: request_max,
            coordinator_call_max: request_max,
            client_request_max: request_max,
            transaction_max: ms(60_000),
        }
    }
}
