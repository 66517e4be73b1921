//! `strom.v1.BrokerControl`: requests about offsets, deletion of records, log directories, producers and markers.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use strom_broker_backups::{Backup, BackupTopics, DeletableEnd};
use strom_broker_core::broker::Broker;
use strom_broker_core::partition::{Deletion, OffsetLookup, Partition, ReverseHold};
use strom_broker_mirrors::BrokerMirrors;
use strom_proto::convert::{partition_key, service_error, topic_id_partition};
use strom_proto::status::to_status;
use strom_proto::v1::broker_control_server::BrokerControl;
use strom_proto::v1::{self, PartitionKey};
use strom_transport::Caller;
use strom_types::{BrokerId, ErrorCode, LeaderEpoch, MetadataOffset, Offset};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::{Request, Response, Status};

use super::{damage, log_dirs, trash, txn_markers};
use crate::tiering::RemoteLogs;

/// Time limit for AwaitMetadata and AwaitRelease.
const AWAIT_METADATA_MAX: Duration = Duration::from_secs(10);

/// Time limit for looking up the timestamps of unread records in one request, so that a slow disk does not delay
/// other requests.
const NEXT_TIMESTAMPS_MAX: Duration = Duration::from_secs(1);

/// Maximum number of concurrent requests that may read from disk.
const BLOCKING_MAX: usize = 32;

#[derive(Clone)]
pub(crate) struct Control {
    broker: Broker,
    backup: Backup,
    mirrors: BrokerMirrors,
    /// Only with an object store.
    remote_logs: Option<RemoteLogs>,
    /// Permits for requests that may read from disk.
    permits: Arc<Semaphore>,
    backup_topics: BackupTopics,
}

/// A deletion of records that may begin.
struct PreparedDeletion {
    partition: Arc<Partition>,
    end: DeletableEnd,
    /// The source of a mirror has deleted the records.
    is_copied: bool,
}

impl PreparedDeletion {
    /// Waits for the disk.
    fn begin(self) -> Result<Deletion, ErrorCode> {
        let deletion = match self.is_copied {
            true => self.partition.delete_copied_records(self.end.offset)?,
            false => self.partition.delete_records(self.end.offset)?,
        };
        match self.end.is_partial {
            true => Err(ErrorCode::RequestTimedOut),
            false => Ok(deletion),
        }
    }
}

type Reply<T> = Result<Response<T>, Status>;

impl Control {
    pub(crate) fn new(
        broker: Broker,
        backup: Backup,
        mirrors: BrokerMirrors,
        remote_logs: Option<RemoteLogs>,
    ) -> Self {
        Control {
            backup_topics: BackupTopics::of(&broker, backup.peers().clone()),
            broker,
            backup,
            mirrors,
            remote_logs,
            permits: Arc::new(Semaphore::new(BLOCKING_MAX)),
        }
    }

    fn partition(&self, key: Option<&PartitionKey>) -> Result<Arc<Partition>, ErrorCode> {
        let key = key.ok_or(ErrorCode::InvalidRequest)?;
        let key = topic_id_partition(&key.topic_id, key.partition).map_err(|_| ErrorCode::InvalidRequest)?;
        self.broker
            .partitions()
            .get(key)
            .ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Waits until a reverse copy and the backup have the records. If the partition's writes are forwarded, deletes them at
    /// its source instead.
    async fn prepare_deletion(
        &self,
        want: &v1::DeleteRecordsPartition,
        deadline: Instant,
    ) -> Result<PreparedDeletion, ErrorCode> {
        let partition = self.partition(want.key.as_ref())?;
        let is_copied = partition.forwards_writes() && !partition.config().is_schema_registry;
        let end = if is_copied {
            let deleted = timeout_at(deadline, self.mirrors.delete_at_source(&partition, want.offset)).await;
            DeletableEnd::whole(deleted.map_err(|_| ErrorCode::RequestTimedOut)??)
        } else {
            let offset = ReverseHold(&partition).await_release(want.offset, deadline).await;
            self.backup.await_deletable(&partition, offset, deadline).await?
        };
        Ok(PreparedDeletion {
            partition,
            end,
            is_copied,
        })
    }

    /// Looks up an offset in the object store, if only that has the records.
    async fn look_up(
        &self,
        request: &v1::ListOffsetsRequest,
        want: &v1::ListOffsetsPartition,
    ) -> Result<Option<(i64, Offset)>, ErrorCode> {
        let partition = self.partition(want.key.as_ref())?;
        self.broker.context().lease().await_grant().await;
        let limit = (request.timeout_ms > 0).then(|| Duration::from_millis(request.timeout_ms.into()));
        let lookup = offset_lookup(request, want);
        self.broker
            .remote_reads()
            .look_up(&partition, &lookup, limit)
            .await
    }

    /// Runs work that may read from disk on a blocking thread.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(Control) -> T + Send + 'static,
    ) -> Reply<T> {
        let this = self.clone();
        let _permit = self.permits.acquire().await;
        self.broker.context().lease().await_grant().await;
        let done = tokio::task::spawn_blocking(move || work(this)).await;
        done.map(Response::new)
            .map_err(|_| Status::internal("the call failed"))
    }
}

fn optional_epoch(epoch: i32) -> Option<LeaderEpoch> {
    (epoch >= 0).then_some(LeaderEpoch(epoch))
}

fn offset_lookup(request: &v1::ListOffsetsRequest, want: &v1::ListOffsetsPartition) -> OffsetLookup {
    OffsetLookup {
        timestamp: want.timestamp,
        leader_epoch: optional_epoch(want.current_leader_epoch),
        read_committed: request.read_committed,
    }
}

#[tonic::async_trait]
impl BrokerControl for Control {
    async fn list_offsets(&self, request: Request<v1::ListOffsetsRequest>) -> Reply<v1::ListOffsetsReply> {
        let request = request.into_inner();
        let remote = join_all(request.partitions.iter().map(|want| self.look_up(&request, want))).await;
        self.blocking(move |this| {
            let until = Instant::now() + NEXT_TIMESTAMPS_MAX;
            let answer = |(want, remote): (&v1::ListOffsetsPartition, Result<_, ErrorCode>)| {
                let partition = this.partition(want.key.as_ref())?;
                let mut found = partition.list_offset(offset_lookup(&request, want), remote?)?;
                if request.shared_with_source {
                    found.offset = found.offset.min(partition.shared_end());
                }
                if let Some(from) = want.read_from.filter(|_| Instant::now() < until) {
                    let remote = this.broker.remote_reads().timestamp_at(&partition, from);
                    found.timestamp =
                        remote.unwrap_or_else(|| partition.unified_log().next_timestamp(from, found.offset));
                }
                Ok::<_, ErrorCode>(found)
            };
            let partitions = request
                .partitions
                .iter()
                .zip(remote)
                .map(|wanted| match answer(wanted) {
                    Ok(found) => v1::ListOffsetsPartitionReply {
                        error: 0,
                        timestamp: found.timestamp,
                        offset: found.offset,
                        leader_epoch: found.leader_epoch.get(),
                    },
                    Err(code) => v1::ListOffsetsPartitionReply {
                        error: code as i32,
                        timestamp: -1,
                        offset: -1,
                        leader_epoch: -1,
                    },
                });
            v1::ListOffsetsReply {
                partitions: partitions.collect(),
            }
        })
        .await
    }

    async fn offsets_for_leader_epoch(
        &self,
        request: Request<v1::OffsetsForLeaderEpochRequest>,
    ) -> Reply<v1::OffsetsForLeaderEpochReply> {
        let request = request.into_inner();
        self.blocking(move |this| {
            let answer = |want: &v1::OffsetsForLeaderEpochPartition| {
                let partition = this.partition(want.key.as_ref())?;
                partition.end_offset_for_epoch(
                    optional_epoch(want.current_leader_epoch),
                    LeaderEpoch(want.leader_epoch),
                )
            };
            let reply = |error, leader_epoch, end_offset| v1::OffsetsForLeaderEpochPartitionReply {
                error,
                leader_epoch,
                end_offset,
            };
            let partitions = request.partitions.iter().map(|want| match answer(want) {
                Ok(Some(end)) => reply(0, end.epoch.get(), end.end_offset),
                Ok(None) => reply(0, -1, -1),
                Err(code) => reply(code as i32, -1, -1),
            });
            v1::OffsetsForLeaderEpochReply {
                partitions: partitions.collect(),
            }
        })
        .await
    }

    async fn delete_records(
        &self,
        request: Request<v1::DeleteRecordsRequest>,
    ) -> Reply<v1::DeleteRecordsReply> {
        let request = request.into_inner();
        let deadline = Instant::now() + Duration::from_millis(request.timeout_ms.into());
        let wanted = request
            .partitions
            .iter()
            .map(|want| self.prepare_deletion(want, deadline));
        let wanted = join_all(wanted).await;
        let begin = move |_: Control| -> Vec<Result<Deletion, ErrorCode>> {
            let prepared = wanted.into_iter();
            prepared
                .map(|one| one.and_then(PreparedDeletion::begin))
                .collect()
        };
        let mut partitions = Vec::new();
        for deletion in self.blocking(begin).await?.into_inner() {
            let outcome = match deletion {
                Ok(deletion) => await_deletion(deletion, deadline).await,
                Err(code) => Err(code),
            };
            partitions.push(v1::DeleteRecordsPartitionReply {
                error: outcome.err().map_or(0, |code| code as i32),
                low_watermark: outcome.unwrap_or(-1),
            });
        }
        Ok(Response::new(v1::DeleteRecordsReply { partitions }))
    }

    async fn describe_log_dirs(
        &self,
        request: Request<v1::DescribeLogDirsRequest>,
    ) -> Reply<v1::DescribeLogDirsReply> {
        let request = request.into_inner();
        self.blocking(move |this| {
            let is_requested = |key| request.all || request.partitions.contains(&partition_key(key));
            v1::DescribeLogDirsReply {
                directories: log_dirs::describe(&this.broker, &is_requested),
            }
        })
        .await
    }

    async fn alter_replica_log_dirs(
        &self,
        request: Request<v1::AlterReplicaLogDirsRequest>,
    ) -> Reply<v1::AlterReplicaLogDirsReply> {
        let request = request.into_inner();
        self.blocking(move |this| v1::AlterReplicaLogDirsReply {
            errors: log_dirs::alter(&this.broker, &request),
        })
        .await
    }

    async fn describe_producers(
        &self,
        request: Request<v1::DescribeProducersRequest>,
    ) -> Reply<v1::DescribeProducersReply> {
        let request = request.into_inner();
        self.blocking(move |this| {
            let partitions = request
                .partitions
                .iter()
                .map(|key| match describe_producers(&this, key) {
                    Ok(producers) => v1::DescribeProducersPartition { error: 0, producers },
                    Err(code) => v1::DescribeProducersPartition {
                        error: code as i32,
                        producers: Vec::new(),
                    },
                });
            v1::DescribeProducersReply {
                partitions: partitions.collect(),
            }
        })
        .await
    }

    async fn write_txn_markers(
        &self,
        request: Request<v1::WriteTxnMarkersRequest>,
    ) -> Reply<v1::WriteTxnMarkersReply> {
        let request = request.into_inner();
        let append = move |this: Control| txn_markers::append(&request, |key| this.partition(Some(key)));
        let written = self.blocking(append).await?.into_inner();
        let coordinators = self.broker.coordinators();
        let end = |partition, marker| txn_markers::end_in_groups(coordinators, partition, marker);
        let errors = written.errors(end).await;
        Ok(Response::new(v1::WriteTxnMarkersReply { errors }))
    }

    async fn describe_config(&self, _: Request<v1::DescribeConfigRequest>) -> Reply<v1::DescribeConfigReply> {
        let static_values = self.broker.config().shown_static_values();
        Ok(Response::new(v1::DescribeConfigReply { static_values }))
    }

    async fn await_metadata(
        &self,
        request: Request<v1::AwaitMetadataRequest>,
    ) -> Reply<v1::AwaitMetadataReply> {
        let wanted = MetadataOffset(request.into_inner().metadata_offset);
        let mut applied = self.broker.applied().subscribe();
        let seen = timeout(AWAIT_METADATA_MAX, applied.wait_for(|at| *at >= wanted)).await;
        match seen {
            Ok(Ok(_)) => Ok(Response::new(v1::AwaitMetadataReply {})),
            _ => Err(Status::deadline_exceeded(
                "this broker has not applied the metadata yet",
            )),
        }
    }

    async fn await_release(&self, request: Request<v1::AwaitReleaseRequest>) -> Reply<v1::AwaitReleaseReply> {
        let wanted = request.into_inner();
        let is_own =
            (wanted.broker_id, wanted.broker_epoch) == (self.broker.id().get(), self.broker.epoch().get());
        if !is_own || wanted.cluster_id != self.broker.metadata().peek().cluster_id() {
            return Err(Status::failed_precondition("this is another broker"));
        }
        let mut released = self.broker.context().lease().released().subscribe();
        let is_released = released.wait_for(|at| at.get() >= wanted.metadata_offset);
        match timeout(AWAIT_METADATA_MAX, is_released).await {
            Ok(Ok(_)) => Ok(Response::new(v1::AwaitReleaseReply {})),
            _ => Err(Status::deadline_exceeded(
                "this broker has not released its partitions yet",
            )),
        }
    }

    async fn find_manifest(&self, request: Request<v1::FindManifestRequest>) -> Reply<v1::FindManifestReply> {
        let Some(logs) = &self.remote_logs else {
            return Err(Status::failed_precondition("this broker has no object store"));
        };
        let found = logs.find_manifest(request.into_inner()).await?;
        Ok(Response::new(v1::FindManifestReply { found }))
    }

    async fn skip_damage(&self, request: Request<v1::SkipDamageRequest>) -> Reply<v1::SkipDamageReply> {
        let skipped = damage::skip(&self.broker, self.backup.peers(), request.get_ref()).await;
        let ranges = skipped.map_err(|error| error.status())?;
        Ok(Response::new(v1::SkipDamageReply { ranges }))
    }

    async fn confirm_loss(&self, request: Request<v1::ConfirmLossRequest>) -> Reply<v1::ConfirmLossReply> {
        let request = request.into_inner();
        let confirmed = self
            .blocking(move |this| damage::confirm_loss(&this.broker, &request))
            .await?;
        let reply = confirmed.into_inner().map_err(Status::failed_precondition)?;
        Ok(Response::new(reply))
    }

    async fn find_backup_topic(
        &self,
        request: Request<v1::FindBackupTopicRequest>,
    ) -> Reply<v1::BackupTopic> {
        let found = self.backup_topics.find(request.get_ref()).await;
        found.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn describe_backup(&self, _: Request<v1::DescribeBackupRequest>) -> Reply<v1::DescribeBackupReply> {
        let backup = self.backup_topics.describe().await;
        backup.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn list_trash(&self, request: Request<v1::ListTrashRequest>) -> Reply<v1::ListTrashReply> {
        let reply = trash::list(&self.broker, request.into_inner()).await?;
        Ok(Response::new(reply))
    }

    async fn collect_restore_point(
        &self,
        request: Request<v1::RestorePointPart>,
    ) -> Reply<v1::RestorePointPartReply> {
        let part = request.get_ref();
        Caller::of(request.extensions()).check_broker(BrokerId(part.broker_id), "CollectRestorePoint")?;
        let collected = self.backup.collect(part);
        let reply = collected.map_err(|error| Status::failed_precondition(error.to_string()))?;
        Ok(Response::new(reply))
    }

    async fn init_producer_id(
        &self,
        _: Request<v1::InitProducerIdRequest>,
    ) -> Reply<v1::InitProducerIdReply> {
        // As in Kafka, a producer without a transactional id always gets a new id.
        match self.broker.producer_ids().next().await {
            Ok(producer_id) => Ok(Response::new(v1::InitProducerIdReply {
                error: None,
                producer_id,
                producer_epoch: 0,
            })),
            Err(error) => {
                let text = format!("cannot allocate a producer id: {error}");
                Err(to_status(&service_error(
                    ErrorCode::CoordinatorNotAvailable,
                    text,
                )))
            }
        }
    }
}

/// Waits until all live replicas have deleted the records, and returns the low watermark.
async fn await_deletion(deletion: Deletion, deadline: Instant) -> Result<Offset, ErrorCode> {
    match timeout_at(deadline, deletion).await {
        Ok(Ok(outcome)) => outcome,
        // The replica was removed.
        Ok(Err(_)) => Err(ErrorCode::NotLeaderOrFollower),
        Err(_) => Err(ErrorCode::RequestTimedOut),
    }
}

fn describe_producers(control: &Control, key: &PartitionKey) -> Result<Vec<v1::ProducerState>, ErrorCode> {
    let partition = control.partition(Some(key))?;
    // Only the leader's producer state is current.
    partition.admit_read(None, None)?;
    let states = partition.log().producer_states().map_err(|error| error.code())?;
    let described = states.into_iter().map(|state| v1::ProducerState {
        producer_id: state.producer_id.get(),
        producer_epoch: i32::from(state.producer_epoch.get()),
        last_sequence: state.last_sequence,
        last_timestamp_ms: state.last_timestamp,
        coordinator_epoch: state.coordinator_epoch,
        current_transaction_start: state.txn_start_offset,
    });
    Ok(described.collect())
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn deletions_wait_until_their_deadline() {
        let (done, deletion) = oneshot::channel();
        let over = Instant::now();
        assert_eq!(
            await_deletion(deletion, over).await,
            Err(ErrorCode::RequestTimedOut)
        );
        assert!(done.is_closed());
        let (done, deletion) = oneshot::channel();
        done.send(Ok(7)).unwrap();
        assert_eq!(await_deletion(deletion, over).await, Ok(7));
    }
}
