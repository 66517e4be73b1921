//! Copies the configs that are set on a group in the source cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_config::ConfigMap;
use strom_grpc_client::RetrySafety;
use strom_kafka_client::Client;
use strom_kafka_client::admin::configs::{Resource, ResourceKind};
use strom_metadata::{ConfigResource, Image};
use strom_proto::v1;
use strom_proto::v1::config_op::Kind;
use strom_types::{ErrorCode, GroupSide, MetadataOffset, Mono};

use super::source_group::in_time;
use super::{GROUP_MAX, GroupCopier};

/// How often the configs of a group are compared.
const INTERVAL: Duration = Duration::from_secs(60);
/// How long a source without group configs is not asked again. It logs an error for each request.
const UNSUPPORTED_FOR: Duration = Duration::from_secs(600);

/// New values by key. `None` removes the config.
type ConfigChanges = BTreeMap<String, Option<String>>;

/// What this broker has copied for one group.
#[derive(Default)]
pub(super) struct CopiedConfigs {
    compared_at: Option<Mono>,
    /// The keys that the source had. Other configs were set here, and stay.
    keys: BTreeSet<String>,
    /// Why the last comparison failed.
    failure: Option<String>,
    /// The keys whose values this cluster refuses, with the reasons.
    refused: BTreeMap<String, String>,
}

impl CopiedConfigs {
    pub(super) fn is_due(&self, now: Mono) -> bool {
        self.compared_at.is_none_or(|at| now.since(at) >= INTERVAL)
    }

    /// For a group that runs here, only refused configs count, until an operator sets them here.
    pub(super) fn problems(&self, image: &Image, group: &str, side: GroupSide) -> Vec<String> {
        let own = image.config_map(&ConfigResource::Group(group.to_owned()));
        let is_copied = side != GroupSide::Here;
        let refused = self
            .refused
            .iter()
            .filter(|(key, _)| is_copied || !own.contains_key(*key));
        let refused = refused.map(|(key, reason)| format!("its config {key} is not copied: {reason}"));
        let failure = self.failure.iter().filter(|_| is_copied);
        let failure = failure.map(|reason| format!("its configs are not copied: {reason}"));
        failure.chain(refused).collect()
    }

    fn changes(&self, source: &ConfigMap, own: &ConfigMap) -> ConfigChanges {
        let keys = source.keys().chain(&self.keys);
        let changed = keys.filter(|key| source.get(*key) != own.get(*key));
        changed
            .map(|key| (key.clone(), source.get(key).cloned()))
            .collect()
    }
}

impl GroupCopier {
    /// A value that this cluster refuses is no error.
    pub(super) async fn copy_configs(
        &self,
        client: &Client,
        group: &str,
        copied: &mut CopiedConfigs,
        is_share: bool,
    ) -> Result<(), String> {
        copied.compared_at = Some(self.now());
        let outcome = match Box::pin(self.source_configs(client, group, is_share)).await {
            Ok(Some(source)) => Box::pin(self.set_configs(group, copied, source)).await,
            Ok(None) => Ok(()),
            Err(problem) => Err(problem),
        };
        copied.failure = outcome.clone().err();
        outcome
    }

    /// `None` if the source has no group configs. Every source with share groups has them.
    async fn source_configs(
        &self,
        client: &Client,
        group: &str,
        is_share: bool,
    ) -> Result<Option<ConfigMap>, String> {
        let unsupported_at = *self.configs_unsupported_at.lock();
        if !is_share && unsupported_at.is_some_and(|at| self.now().since(at) < UNSUPPORTED_FOR) {
            return Ok(None);
        }
        let resource = Resource {
            kind: ResourceKind::Group,
            name: group.to_owned(),
        };
        match in_time(client.describe_configs(&resource)).await {
            Ok(entries) => {
                let own = entries.into_iter().filter(|entry| entry.source == "group");
                Ok(Some(
                    own.filter_map(|entry| Some((entry.key, entry.value?))).collect(),
                ))
            }
            // A group without a name is invalid for every server.
            Err(error) if error.code() == Some(ErrorCode::InvalidRequest) && !group.is_empty() => {
                *self.configs_unsupported_at.lock() = Some(self.now());
                Ok(None)
            }
            Err(error) => Err(error.to_string()),
        }
    }

    async fn set_configs(
        &self,
        group: &str,
        copied: &mut CopiedConfigs,
        source: ConfigMap,
    ) -> Result<(), String> {
        let resource = ConfigResource::Group(group.to_owned());
        let own = self.broker.metadata().image().config_map(&resource);
        let changes = copied.changes(&source, &own);
        copied.refused.clear();
        // Some values are valid only together, such as a heartbeat interval and a session timeout.
        if !changes.is_empty() && self.alter(group, changes.clone()).await?.is_some() {
            for (key, value) in changes {
                let refusal = self
                    .alter(group, ConfigChanges::from([(key.clone(), value)]))
                    .await?;
                copied.refused.extend(refusal.map(|reason| (key, reason)));
            }
        }
        copied.keys = source.into_keys().collect();
        Ok(())
    }

    /// Returns the reason if the controllers refuse the changes.
    async fn alter(&self, group: &str, changes: ConfigChanges) -> Result<Option<String>, String> {
        let ops = changes.into_iter().map(|(key, value)| v1::ConfigOp {
            key,
            kind: i32::from(if value.is_some() { Kind::Set } else { Kind::Delete }),
            value,
        });
        let request = v1::AlterConfigsRequest {
            resources: vec![v1::AlterConfigsResource {
                resource_type: v1::ConfigResourceType::Group.into(),
                resource_name: group.to_owned(),
                ops: ops.collect(),
                replace_all: false,
            }],
            validate_only: false,
        };
        let reply = self.broker.controller().call(
            GROUP_MAX,
            RetrySafety::Idempotent,
            request,
            |mut stub, request| async move { stub.alter_configs(request).await },
        );
        let reply = reply
            .await
            .map_err(|error| format!("the controllers do not store them: {error}"))?;
        let offset = MetadataOffset(reply.metadata_offset);
        if !self.broker.metadata().wait_for(offset, GROUP_MAX).await {
            return Err("they have not reached this broker yet".to_owned());
        }
        let mut errors = reply.results.into_iter().filter_map(|result| result.error);
        Ok(errors.find(|error| error.code != 0).map(|error| error.message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_copied_configs_are_removed() {
        let map = |pairs: &[(&str, &str)]| -> ConfigMap {
            pairs
                .iter()
                .map(|&(key, value)| (key.to_owned(), value.to_owned()))
                .collect()
        };
        let copied = CopiedConfigs {
            keys: BTreeSet::from(["removed".to_owned(), "same".to_owned()]),
            ..CopiedConfigs::default()
        };
        let source = map(&[("same", "1"), ("changed", "2")]);
        let own = map(&[
            ("same", "1"),
            ("changed", "1"),
            ("removed", "1"),
            ("set here", "1"),
        ]);
        let expected = [
            ("changed".to_owned(), Some("2".to_owned())),
            ("removed".to_owned(), None),
        ];
        assert_eq!(copied.changes(&source, &own), ConfigChanges::from(expected));
    }
}
