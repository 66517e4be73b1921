//! The services of group coordinators: they pass requests to the group's coordinator on this broker.

mod consumer_groups;
mod convert;
mod share_groups;
mod streams_groups;
mod txn_offset_commit;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::join_all;
use strom_broker_core::groups::{Coordinators, DeletedOffsets, GroupAdmission};
use strom_broker_core::partition::TransactionCoordinators;
use strom_groups::{
    ConnectRevocations, Coordinator, Event, GroupFilter, JoinGroup, JoinGroupReply, Reply as CoreReply,
    TopicPartition,
};
use strom_locks::Mutex;
use strom_proto::v1;
use strom_proto::v1::group_coordinator_server::GroupCoordinator;
use strom_types::{ErrorCode, TopicIdPartition};
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub(crate) struct Groups {
    coordinators: Coordinators,
    /// Verifies a transaction before its first offsets are written.
    transactions: Arc<dyn TransactionCoordinators>,
    admission: Arc<dyn GroupAdmission>,
    revocations: Arc<Mutex<ConnectRevocations>>,
}

type Reply<T> = Result<Response<T>, Status>;

/// The member epoch in the first heartbeat of a member (KIP-848).
const JOINING: i32 = 0;
/// Number of groups whose deletion is checked at the same time. A check may query the source cluster of a mirror.
const DELETION_CHECKS_MAX: usize = 64;

impl Groups {
    pub(crate) fn new(
        coordinators: Coordinators,
        transactions: Arc<dyn TransactionCoordinators>,
        admission: Arc<dyn GroupAdmission>,
    ) -> Self {
        Groups {
            coordinators,
            transactions,
            admission,
            revocations: Arc::default(),
        }
    }

    /// Like [`request`](Self::request), for a member that joins with a heartbeat.
    async fn join<T>(
        &self,
        group: &str,
        member: &str,
        make_event: impl FnOnce(strom_groups::RequestId) -> Event + Send + 'static,
        read: impl FnOnce(CoreReply) -> Option<T>,
    ) -> Result<T, ErrorCode> {
        self.admission.admit(group, member, true).await?;
        self.request(group, make_event, read).await
    }

    async fn join_classic(&self, join: JoinGroup) -> Result<JoinGroupReply, ErrorCode> {
        let (group, is_consumer) = (join.group_id.clone(), join.protocol_type == "consumer");
        if let Err(error) = self.admission.admit(&group, &join.member_id, is_consumer).await {
            return match self.admission.is_locked_out(&group) {
                true => self.revocations.lock().join(&join).ok_or(error),
                false => Err(error),
            };
        }
        let read = |reply| match reply {
            CoreReply::JoinGroup(reply) => Some(reply),
            _ => None,
        };
        self.request(&group, move |id| Event::JoinGroup(id, join), read)
            .await
    }

    /// Sends an event to the group's coordinator; `read` extracts the answer from its reply.
    async fn request<T>(
        &self,
        group: &str,
        make_event: impl FnOnce(strom_groups::RequestId) -> Event + Send + 'static,
        read: impl FnOnce(CoreReply) -> Option<T>,
    ) -> Result<T, ErrorCode> {
        let key = self.coordinators.partition_of(group)?;
        let reply = self.coordinators.request(key, make_event).await?;
        // The core answers each event with its own kind of reply.
        read(reply).ok_or(ErrorCode::UnknownServerError)
    }

    /// Groups the indexes of the group ids by the partition that coordinates them.
    fn by_partition(&self, groups: &[String]) -> Result<BTreeMap<TopicIdPartition, Vec<usize>>, ErrorCode> {
        let mut indexes: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (index, group) in groups.iter().enumerate() {
            indexes
                .entry(self.coordinators.partition_of(group)?)
                .or_default()
                .push(index);
        }
        Ok(indexes)
    }

    async fn delete(&self, groups: &[String]) -> Result<Vec<ErrorCode>, ErrorCode> {
        let mut checks = Vec::new();
        for groups in groups.chunks(DELETION_CHECKS_MAX) {
            let all: DeletedOffsets<'_> = &|_, _| true;
            checks.extend(
                join_all(
                    groups
                        .iter()
                        .map(|group| self.admission.check_deletion(group, all)),
                )
                .await,
            );
        }
        let mut errors = Vec::from_iter(
            checks
                .iter()
                .map(|check| check.err().unwrap_or(ErrorCode::UnknownServerError)),
        );
        let parts = self.by_partition(groups)?.into_iter().map(|(key, mut indexes)| {
            indexes.retain(|at| checks.get(*at).is_some_and(Result::is_ok));
            let ids: Vec<String> = indexes.iter().filter_map(|at| groups.get(*at).cloned()).collect();
            async move {
                let count = ids.len();
                if count == 0 {
                    return (indexes, Vec::new());
                }
                let reply = self
                    .coordinators
                    .request(key, move |id| Event::DeleteGroups(id, ids))
                    .await;
                let errors = match reply {
                    Ok(CoreReply::DeleteGroups(errors)) => errors,
                    Ok(_) => vec![ErrorCode::UnknownServerError; count],
                    Err(error) => vec![error; count],
                };
                (indexes, errors)
            }
        });
        for (indexes, found) in join_all(parts).await {
            for (index, error) in indexes.into_iter().zip(found) {
                if let Some(slot) = errors.get_mut(index) {
                    *slot = error;
                }
            }
        }
        Ok(errors)
    }

    /// Reads the state of a group from its coordinator.
    async fn read_group<T: Send + 'static>(
        &self,
        group_id: &str,
        read: fn(&Coordinator, &str) -> T,
    ) -> Result<T, ErrorCode> {
        let key = self.coordinators.partition_of(group_id)?;
        let group_id = group_id.to_owned();
        self.coordinators
            .read_state(key, move |core| read(core, &group_id))
            .await
    }

    async fn describe(&self, group_id: String) -> v1::GroupDescription {
        match self.read_group(&group_id, Coordinator::describe).await {
            Ok(description) => convert::description(description),
            Err(error) => v1::GroupDescription {
                error: error as i32,
                group_id,
                ..Default::default()
            },
        }
    }

    async fn list(&self, filter: GroupFilter) -> Result<Vec<v1::ListedGroup>, ErrorCode> {
        let mut all = Vec::new();
        for key in self.coordinators.led() {
            let filter = filter.clone();
            match self
                .coordinators
                .read_state(key, move |core| core.list(&filter))
                .await
            {
                Ok(listed) => all.extend(listed.iter().map(convert::listed)),
                // Another broker leads the partition now and lists its groups.
                Err(ErrorCode::NotCoordinator) if !self.coordinators.led().contains(&key) => {}
                // Without a lease the groups are unknown, and a partial list would look complete.
                Err(ErrorCode::NotCoordinator) => return Err(ErrorCode::CoordinatorNotAvailable),
                Err(error) => return Err(error),
            }
        }
        Ok(all)
    }
}

#[tonic::async_trait]
impl GroupCoordinator for Groups {
    async fn join_group(&self, request: Request<v1::JoinGroupRequest>) -> Reply<v1::JoinGroupReply> {
        let join = convert::join(request.into_inner());
        let member = join.member_id.clone();
        Ok(Response::new(match self.join_classic(join).await {
            Ok(reply) => convert::join_reply(reply),
            Err(error) => v1::JoinGroupReply {
                error: error as i32,
                generation: -1,
                member_id: member,
                ..Default::default()
            },
        }))
    }

    async fn sync_group(&self, request: Request<v1::SyncGroupRequest>) -> Reply<v1::SyncGroupReply> {
        let sync = convert::sync(request.into_inner());
        if let Some(reply) = self.revocations.lock().sync(&sync) {
            return Ok(Response::new(convert::sync_reply(reply)));
        }
        let group = sync.group_id.clone();
        let answer = self.request(
            &group,
            move |id| Event::SyncGroup(id, sync),
            |reply| match reply {
                CoreReply::SyncGroup(reply) => Some(reply),
                _ => None,
            },
        );
        Ok(Response::new(match answer.await {
            Ok(reply) => convert::sync_reply(reply),
            Err(error) => v1::SyncGroupReply {
                error: error as i32,
                ..Default::default()
            },
        }))
    }

    async fn heartbeat(&self, request: Request<v1::GroupHeartbeatRequest>) -> Reply<v1::GroupHeartbeatReply> {
        let heartbeat = convert::heartbeat(request.into_inner());
        let group = heartbeat.group_id.clone();
        let answer = self.request(
            &group,
            move |id| Event::Heartbeat(id, heartbeat),
            |reply| match reply {
                CoreReply::Heartbeat(error) => Some(error),
                _ => None,
            },
        );
        let error = answer.await.unwrap_or_else(|error| error) as i32;
        Ok(Response::new(v1::GroupHeartbeatReply { error }))
    }

    async fn leave_group(&self, request: Request<v1::LeaveGroupRequest>) -> Reply<v1::LeaveGroupReply> {
        let leave = convert::leave(request.into_inner());
        let group = leave.group_id.clone();
        let answer = self.request(
            &group,
            move |id| Event::LeaveGroup(id, leave),
            |reply| match reply {
                CoreReply::LeaveGroup(reply) => Some(reply),
                _ => None,
            },
        );
        Ok(Response::new(match answer.await {
            Ok(reply) => convert::leave_reply(reply),
            Err(error) => v1::LeaveGroupReply {
                error: error as i32,
                members: Vec::new(),
            },
        }))
    }

    async fn offset_commit(&self, request: Request<v1::OffsetCommitRequest>) -> Reply<v1::OffsetCommitReply> {
        let commit = convert::commit(request.into_inner());
        let (group, count) = (commit.group_id.clone(), commit.partitions.len());
        let partitions = commit.partitions.iter().map(|one| TopicPartition {
            topic: one.topic.clone(),
            partition: one.partition,
        });
        let anonymous = commit.is_anonymous().then(|| Vec::from_iter(partitions));
        let answer = self.request(
            &group,
            move |id| Event::OffsetCommit(id, commit),
            |reply| match reply {
                CoreReply::OffsetCommit(errors) => Some(errors),
                _ => None,
            },
        );
        let errors = match anonymous {
            Some(partitions) => {
                self.admission
                    .commit_anonymously(&group, &partitions, Box::pin(answer))
                    .await
            }
            None => answer.await,
        };
        let errors = errors.unwrap_or_else(|error| match error {
            // This is how Kafka refuses such a commit for a group with members.
            ErrorCode::NonEmptyGroup => vec![ErrorCode::UnknownMemberId; count],
            error => vec![error; count],
        });
        Ok(Response::new(v1::OffsetCommitReply {
            errors: convert::codes(errors),
        }))
    }

    async fn offset_fetch(&self, request: Request<v1::OffsetFetchRequest>) -> Reply<v1::OffsetFetchReply> {
        let request = request.into_inner();
        let fetched = async {
            let key = self.coordinators.partition_of(&request.group_id)?;
            let group = request.group_id;
            let (member_id, member_epoch) = (request.member_id, request.member_epoch);
            let (all, require_stable) = (request.all, request.require_stable);
            let wanted = convert::requested_offsets(request.partitions);
            let read_state = move |core: &Coordinator| -> Result<_, ErrorCode> {
                core.check_offset_fetch(&group, member_id.as_deref(), member_epoch)?;
                match all {
                    true => Ok(core.fetch_all_offsets(&group, require_stable)),
                    false => core.fetch_offsets(&group, &wanted, require_stable),
                }
            };
            self.coordinators.read_state(key, read_state).await?
        };
        Ok(Response::new(match fetched.await {
            Ok(offsets) => v1::OffsetFetchReply {
                error: 0,
                offsets: offsets.iter().map(convert::fetched).collect(),
            },
            Err(error) => v1::OffsetFetchReply {
                error: error as i32,
                offsets: Vec::new(),
            },
        }))
    }

    async fn offset_delete(&self, request: Request<v1::OffsetDeleteRequest>) -> Reply<v1::OffsetDeleteReply> {
        let delete = convert::offset_delete(request.into_inner());
        let group = delete.group_id.clone();
        let named = BTreeSet::from_iter(
            delete
                .partitions
                .iter()
                .map(|one| (one.topic.as_str(), one.partition)),
        );
        let deleted = |topic: &str, partition: i32| named.contains(&(topic, partition));
        if let Err(error) = self.admission.check_deletion(&group, &deleted).await {
            return Ok(Response::new(v1::OffsetDeleteReply {
                error: error as i32,
                partition_errors: Vec::new(),
            }));
        }
        drop(named);
        let answer = self.request(
            &group,
            move |id| Event::OffsetDelete(id, delete),
            |reply| match reply {
                CoreReply::OffsetDelete(reply) => Some(reply),
                _ => None,
            },
        );
        Ok(Response::new(match answer.await {
            Ok(reply) => v1::OffsetDeleteReply {
                error: reply.error as i32,
                partition_errors: convert::codes(reply.partition_errors),
            },
            Err(error) => v1::OffsetDeleteReply {
                error: error as i32,
                partition_errors: Vec::new(),
            },
        }))
    }

    async fn describe_groups(
        &self,
        request: Request<v1::DescribeGroupsRequest>,
    ) -> Reply<v1::DescribeGroupsReply> {
        let groups = request.into_inner().group_ids;
        let groups = join_all(groups.into_iter().map(|group| self.describe(group))).await;
        Ok(Response::new(v1::DescribeGroupsReply { groups }))
    }

    /// As in Kafka, a coordinator that is still loading fails the whole list, since a partial list would look
    /// complete.
    async fn list_groups(&self, request: Request<v1::ListGroupsRequest>) -> Reply<v1::ListGroupsReply> {
        let request = request.into_inner();
        let filter = GroupFilter {
            states: request.states,
            types: request.types,
        };
        Ok(Response::new(match self.list(filter).await {
            Ok(groups) => v1::ListGroupsReply { error: 0, groups },
            Err(error) => v1::ListGroupsReply {
                error: error as i32,
                groups: Vec::new(),
            },
        }))
    }

    async fn delete_groups(&self, request: Request<v1::DeleteGroupsRequest>) -> Reply<v1::DeleteGroupsReply> {
        let groups = request.into_inner().group_ids;
        let errors = self.delete(&groups).await;
        let errors = errors.unwrap_or_else(|error| vec![error; groups.len()]);
        Ok(Response::new(v1::DeleteGroupsReply {
            errors: convert::codes(errors),
        }))
    }

    async fn txn_offset_commit(
        &self,
        request: Request<v1::TxnOffsetCommitRequest>,
    ) -> Reply<v1::OffsetCommitReply> {
        txn_offset_commit::commit(self, request.into_inner()).await
    }

    async fn consumer_group_heartbeat(
        &self,
        request: Request<v1::ConsumerGroupHeartbeatRequest>,
    ) -> Reply<v1::ConsumerGroupHeartbeatReply> {
        consumer_groups::heartbeat(self, request.into_inner()).await
    }

    async fn describe_consumer_groups(
        &self,
        request: Request<v1::DescribeGroupsRequest>,
    ) -> Reply<v1::DescribeConsumerGroupsReply> {
        consumer_groups::describe(self, request.into_inner()).await
    }
}
