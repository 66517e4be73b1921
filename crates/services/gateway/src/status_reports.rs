//! Reports the gateway's addresses, its unsafe settings and the problems of its clients to the active controller.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use strom_config::configured_keys;
use strom_grpc_client::StatusReporter;
use strom_links::GatewayStance;
use strom_proto::v1;
use strom_tasks::Shutdown;
use tokio::sync::watch;

use crate::gateway_state::GatewayState;
use crate::server::ListenerSecurity;
use crate::unsafe_settings::{UnsafeSetting, UnsafeSettingsLog, ignored_classes, missing_authorizer};

/// These limit the size of a report.
const CONFLICTS_MAX: usize = 8;
const JAAS_USERS_MAX: usize = 256;

/// What the reports are made of.
pub(crate) struct StatusSources<'a> {
    pub gateway: &'a GatewayState,
    pub registration: v1::RegisterGatewayRequest,
    pub admin_address: SocketAddr,
    pub listener_addresses: Vec<SocketAddr>,
    pub securities: Vec<Arc<ListenerSecurity>>,
    pub stance: watch::Receiver<GatewayStance>,
}

impl StatusSources<'_> {
    pub(crate) async fn report(self, reporter: StatusReporter, shutdown: Shutdown) {
        let address = |listener: &v1::GatewayListener| match listener.host.contains(':') {
            true => format!("[{}]:{}", listener.host, listener.bootstrap_port),
            false => format!("{}:{}", listener.host, listener.bootstrap_port),
        };
        let (gateway, listeners) = (self.gateway, &self.registration.listeners);
        let names = configured_keys(gateway.config().settings.static_layer());
        let (jaas_users, mut log) = (self.jaas_users(), UnsafeSettingsLog::default());
        let bound = [&self.admin_address].into_iter().chain(&self.listener_addresses);
        let status = || v1::NodeStatus {
            addresses: listeners.iter().map(address).collect(),
            problems: [schema_id_conflicts(gateway), log.record(self.unsafe_settings())].concat(),
            listeners: listeners.iter().map(|listener| listener.name.clone()).collect(),
            reads_from_own_rack: gateway.config().reads_from_own_rack,
            has_direct_address: !self.registration.direct_addresses.is_empty(),
            admin_address: self.admin_address.to_string(),
            bound_addresses: bound.clone().map(SocketAddr::to_string).collect(),
            rack: gateway.config().rack.clone().unwrap_or_default(),
            has_stepped_aside: *self.stance.borrow() == GatewayStance::SteppedAside,
            configured_keys: Some(v1::ConfiguredKeys { names: names.clone() }),
            has_authorizer: Some(gateway.authorizer().is_some()),
            jaas_users: jaas_users.clone(),
            ..gateway.client_problems().status(&gateway.clients().all())
        };
        reporter.run(status, shutdown).await;
    }

    fn unsafe_settings(&self) -> Vec<UnsafeSetting> {
        let image = self.gateway.metadata().image();
        let mut all = ignored_classes(&self.gateway.config().settings);
        all.extend(missing_authorizer(self.gateway.authorizer(), &image));
        for security in &self.securities {
            all.extend(security.unsafe_settings(&image));
        }
        all
    }

    fn jaas_users(&self) -> Option<v1::JaasUsers> {
        let names = BTreeSet::from_iter(self.securities.iter().flat_map(|security| security.jaas_users()));
        (names.len() <= JAAS_USERS_MAX).then(|| v1::JaasUsers {
            names: names.into_iter().cloned().collect(),
        })
    }
}

fn schema_id_conflicts(gateway: &GatewayState) -> Vec<v1::NodeProblem> {
    let snapshot = gateway.schema_registry().topic.snapshot();
    let conflicts = snapshot
        .iter()
        .flat_map(|snapshot| snapshot.registry.conflicting_ids());
    let problems = conflicts.take(CONFLICTS_MAX).map(|conflict| v1::NodeProblem {
        kind: v1::node_problem::Kind::SchemaIdConflict.into(),
        detail: conflict.to_string(),
        ..v1::NodeProblem::default()
    });
    problems.collect()
}
