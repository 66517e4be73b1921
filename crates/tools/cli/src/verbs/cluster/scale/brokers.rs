//! Drains and unregisters brokers that are removed. Brokers that stay after all get replicas again.

use std::collections::BTreeSet;

use strom_operations::reassign::{CORDONED, cancel_requests, uncordon};
use strom_types::ErrorCode;

use super::{ScaleArgs, ScaleIn, Scaling, TargetIds};
use crate::changes::reassign::Throttle;
use crate::exit::Error;
use crate::kafka::admin::configs::{ConfigChange, Resource};
use crate::kafka::admin::reassignments::Reassignment;
use crate::kafka::{Client, KafkaError};
use crate::output::Output;
use crate::verbs::broker::{assigned, describe_cluster, empty, registered, unregister, with_replicas};

/// The value of `cordoned.log.dirs` that this command sets, so that a later run recognizes it. It has the same effect
/// as `*`, which an operator sets and which this command keeps.
const CORDONED_FOR_REMOVAL: &str = "*,*";

pub(super) async fn wanted(args: &ScaleArgs, client: &Client) -> Result<Option<TargetIds>, Error> {
    let Some(count) = args.brokers else {
        return Ok(None);
    };
    let present = registered(client).await?;
    TargetIds::new(count, args.first_broker, &present, "broker").map(Some)
}

/// The value of `cordoned.log.dirs` that is set for this broker.
async fn own_cordon(client: &Client, id: i32) -> Result<Option<String>, KafkaError> {
    let configs = client.describe_configs(&Resource::broker(id)).await?;
    let synonyms = configs.into_iter().flat_map(|config| config.synonyms);
    let mut own = synonyms.filter(|(source, key, _)| *source == "broker" && key == CORDONED);
    Ok(own
        .find_map(|(_, _, value)| value)
        .filter(|value| !value.is_empty()))
}

impl Scaling<'_> {
    /// The brokers to remove. They include brokers that are down or unregistered but still have replicas.
    pub(super) async fn leaving_brokers(&self) -> Result<Vec<i32>, Error> {
        let Some(wanted) = self.brokers else {
            return Ok(Vec::new());
        };
        let assigned = assigned(self.client).await?;
        let mut leaving = registered(self.client).await?;
        leaving.extend(assigned.keys());
        leaving.retain(|id| wanted.is_removed(*id));
        if self.args.scale_in == ScaleIn::Guard {
            let holding = with_replicas(&leaving, &assigned);
            if !holding.is_empty() {
                return Err(Error::failed(
                    holding.join("; "),
                    "--scale-in drain first moves them to the other brokers; with the Helm chart, set broker.scaleIn=drain",
                ));
            }
        }
        Ok(leaving.into_iter().collect())
    }

    /// Uncordons brokers that stay although an earlier run began to remove them, and cancels the moves of their
    /// replicas.
    pub(super) async fn keep_brokers(&mut self, wanted: TargetIds) -> Result<(), Error> {
        let described = describe_cluster(self.client).await?.brokers;
        let all: BTreeSet<i32> = described.iter().map(|broker| broker.broker_id).collect();
        let up = described.iter().filter(|broker| !broker.is_fenced);
        let mut again = BTreeSet::new();
        for id in up.map(|broker| broker.broker_id).filter(|id| wanted.stays(*id)) {
            if self.kept.contains(&id) {
                continue;
            }
            if own_cordon(self.client, id).await?.as_deref() == Some(CORDONED_FOR_REMOVAL) {
                uncordon(self.client, id).await?;
                self.changed(format!("broker {id}"), "stays, gets replicas again");
                again.insert(id);
            }
            self.kept.insert(id);
        }
        if again.is_empty() {
            return Ok(());
        }
        cancel_requests(self.client, Some(&again)).await?;
        let leaves = |moving: &Reassignment| moving.removing.iter().any(|id| again.contains(id));
        let moving = self.client.reassignments().await?.into_iter();
        let moving: Vec<_> = moving.filter(|(_, to)| leaves(to)).map(|(key, _)| key).collect();
        if !moving.is_empty() {
            // A rejected cancellation means that the move has completed.
            self.client.cancel_reassignments(&moving).await?;
        }
        Throttle::left_behind(self.client, all)
            .await?
            .end(self.client)
            .await?;
        Ok(())
    }

    /// Cordons the brokers and moves their replicas away. It also cordons brokers without replicas, so that they get
    /// none before they stop.
    pub(super) async fn empty_brokers(
        &mut self,
        leaving: Vec<i32>,
        output: &mut Output,
    ) -> Result<(), Error> {
        if leaving.is_empty() || self.args.scale_in == ScaleIn::Force {
            return Ok(());
        }
        let described = describe_cluster(self.client).await?.brokers;
        for broker in described
            .iter()
            .filter(|broker| leaving.contains(&broker.broker_id))
        {
            let id = broker.broker_id;
            if broker.is_fenced || own_cordon(self.client, id).await?.is_none() {
                let value = Some(CORDONED_FOR_REMOVAL.to_owned());
                let cordon = (ConfigChange::Set, CORDONED.to_owned(), value);
                self.client
                    .alter_configs(&Resource::broker(id), &[cordon], false)
                    .await?;
            }
        }
        if self.args.scale_in == ScaleIn::Drain {
            let ids = leaving.iter().copied().collect();
            empty(self.client, &ids, self.args.throttle, output)
                .await?
                .check(output)?;
        }
        for id in leaving {
            self.changed(format!("broker {id}"), "has no replicas, can be stopped");
        }
        Ok(())
    }

    /// Makes the changes that are possible now. Returns the brokers that must still stop or start.
    pub(super) async fn reconcile_brokers(&mut self, wanted: TargetIds) -> Result<Vec<String>, Error> {
        self.keep_brokers(wanted).await?;
        let (assigned, mut missing) = (assigned(self.client).await?, Vec::new());
        let described = describe_cluster(self.client).await?.brokers;
        for broker in described
            .iter()
            .filter(|broker| wanted.is_removed(broker.broker_id))
        {
            let id = broker.broker_id;
            if !broker.is_fenced {
                missing.push(format!("broker {id} still runs"));
            } else if !assigned.contains_key(&id) {
                match unregister(self.client, id).await {
                    Ok(()) => self.changed(format!("broker {id}"), "unregistered"),
                    Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => {
                        missing.push(format!("broker {id} still runs"));
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        }
        let is_there = |id: i32| {
            let mut all = described.iter();
            // With --rebalance, new brokers must run to get replicas. A broker that already has replicas may be down.
            let must_run = self.args.rebalance && !assigned.contains_key(&id);
            all.any(|broker| broker.broker_id == id && !(must_run && broker.is_fenced))
        };
        let absent = wanted.ids().filter(|id| !is_there(*id));
        missing.extend(absent.map(|id| format!("broker {id} has not started")));
        Ok(missing)
    }

    /// Whether a broker that stays has no replicas, although the cluster has some.
    pub(super) async fn has_empty_broker(&self) -> Result<bool, Error> {
        let assigned = assigned(self.client).await?;
        let mut ids = self.brokers.into_iter().flat_map(TargetIds::ids);
        Ok(!assigned.is_empty() && ids.any(|id| !assigned.contains_key(&id)))
    }
}
