//! A fake broker. Its replies depend on the broker and partition, or are scripted failures.

use std::sync::Arc;

use strom_locks::Mutex;
use strom_proto::convert::service_error;
use strom_proto::status::to_status;
use strom_proto::v1;
use strom_proto::v1::broker_control_server::BrokerControl;
use strom_types::{BrokerId, ErrorCode};
use tonic::{Request, Response, Status};

use super::transaction_service::TransactionRequests;

/// How the broker behaves.
#[derive(Default)]
pub(super) struct Script {
    /// Every call fails with this.
    pub(super) status: Option<Status>,
    /// Every item of every answer carries this error.
    pub(super) error: i32,
    /// Replies lack their last item.
    pub(super) leave_out_last: bool,
    /// Joining members wait forever.
    pub(super) parks_joins: bool,
    /// More values of the static configuration.
    pub(super) file: Vec<(&'static str, &'static str)>,
    pub(super) trash: v1::ListTrashReply,
    /// The names of the calls, in order.
    pub(super) calls: Vec<&'static str>,
    pub(super) transaction_requests: TransactionRequests,
}

#[derive(Clone)]
pub(super) struct FakeBroker {
    pub(super) id: BrokerId,
    script: Arc<Mutex<Script>>,
}

impl FakeBroker {
    pub(super) fn new(id: i32) -> Self {
        FakeBroker {
            id: BrokerId(id),
            script: Arc::default(),
        }
    }

    pub(super) fn script(&self, change: impl FnOnce(&mut Script)) {
        change(&mut self.script.lock());
    }

    /// The last transaction requests.
    pub(super) fn transaction_requests(&self) -> TransactionRequests {
        self.script.lock().transaction_requests.clone()
    }

    pub(super) fn parks_joins(&self) -> bool {
        self.script.lock().parks_joins
    }

    /// Calls of this name so far.
    pub(super) fn count(&self, name: &str) -> usize {
        self.script
            .lock()
            .calls
            .iter()
            .filter(|call| **call == name)
            .count()
    }

    pub(super) fn is_scripted(&self) -> bool {
        let script = self.script.lock();
        script.status.is_some() || script.error != 0
    }

    pub(super) fn take_calls(&self) -> Vec<&'static str> {
        std::mem::take(&mut self.script.lock().calls)
    }

    /// The error that items carry, unless the call fails as a whole.
    pub(super) fn called(&self, name: &'static str) -> Result<i32, Status> {
        let mut script = self.script.lock();
        script.calls.push(name);
        match &script.status {
            Some(status) => Err(status.clone()),
            None => Ok(script.error),
        }
    }

    /// Returns one answer for each item, or one too few if scripted.
    pub(super) fn each<W, A>(&self, requested: Vec<W>, answer: impl Fn(W) -> A) -> Vec<A> {
        let mut answers: Vec<A> = requested.into_iter().map(answer).collect();
        if self.script.lock().leave_out_last {
            answers.pop();
        }
        answers
    }
}

fn index(key: Option<&v1::PartitionKey>) -> i64 {
    key.map_or(-1, |key| i64::from(key.partition))
}

#[tonic::async_trait]
impl BrokerControl for FakeBroker {
    async fn list_offsets(
        &self,
        request: Request<v1::ListOffsetsRequest>,
    ) -> Result<Response<v1::ListOffsetsReply>, Status> {
        let error = self.called("list_offsets")?;
        let answer = |want: v1::ListOffsetsPartition| v1::ListOffsetsPartitionReply {
            error,
            timestamp: want.timestamp,
            offset: 100 * i64::from(self.id.get()) + index(want.key.as_ref()),
            leader_epoch: 3,
        };
        Ok(Response::new(v1::ListOffsetsReply {
            partitions: self.each(request.into_inner().partitions, answer),
        }))
    }

    async fn offsets_for_leader_epoch(
        &self,
        request: Request<v1::OffsetsForLeaderEpochRequest>,
    ) -> Result<Response<v1::OffsetsForLeaderEpochReply>, Status> {
        let error = self.called("offsets_for_leader_epoch")?;
        let answer = |want: v1::OffsetsForLeaderEpochPartition| v1::OffsetsForLeaderEpochPartitionReply {
            error,
            leader_epoch: want.leader_epoch,
            end_offset: 200 + index(want.key.as_ref()),
        };
        Ok(Response::new(v1::OffsetsForLeaderEpochReply {
            partitions: self.each(request.into_inner().partitions, answer),
        }))
    }

    async fn delete_records(
        &self,
        request: Request<v1::DeleteRecordsRequest>,
    ) -> Result<Response<v1::DeleteRecordsReply>, Status> {
        let error = self.called("delete_records")?;
        let answer = |want: v1::DeleteRecordsPartition| v1::DeleteRecordsPartitionReply {
            error,
            low_watermark: want.offset,
        };
        Ok(Response::new(v1::DeleteRecordsReply {
            partitions: self.each(request.into_inner().partitions, answer),
        }))
    }

    async fn describe_log_dirs(
        &self,
        request: Request<v1::DescribeLogDirsRequest>,
    ) -> Result<Response<v1::DescribeLogDirsReply>, Status> {
        let error = self.called("describe_log_dirs")?;
        let hosted = request
            .into_inner()
            .partitions
            .into_iter()
            .map(|key| v1::LogDirPartition {
                key: Some(key),
                size_bytes: 4096,
                offset_lag: 0,
                future: false,
            });
        Ok(Response::new(v1::DescribeLogDirsReply {
            directories: vec![v1::LogDirDescription {
                error,
                path: "/data".into(),
                total_bytes: 1 << 40,
                usable_bytes: 1 << 39,
                partitions: hosted.collect(),
                cordoned: true,
            }],
        }))
    }

    async fn alter_replica_log_dirs(
        &self,
        request: Request<v1::AlterReplicaLogDirsRequest>,
    ) -> Result<Response<v1::AlterReplicaLogDirsReply>, Status> {
        let error = self.called("alter_replica_log_dirs")?;
        let not_found = ErrorCode::LogDirNotFound as i32;
        let replicas = request.into_inner().replicas;
        let answer = replicas.iter().map(|replica| match replica.path.as_str() {
            "/data" => error,
            _ => not_found,
        });
        Ok(Response::new(v1::AlterReplicaLogDirsReply {
            errors: answer.collect(),
        }))
    }

    async fn describe_producers(
        &self,
        request: Request<v1::DescribeProducersRequest>,
    ) -> Result<Response<v1::DescribeProducersReply>, Status> {
        let error = self.called("describe_producers")?;
        let answer = |key: v1::PartitionKey| v1::DescribeProducersPartition {
            error,
            producers: vec![v1::ProducerState {
                producer_id: index(Some(&key)),
                producer_epoch: 1,
                last_sequence: 2,
                last_timestamp_ms: 3,
                coordinator_epoch: -1,
                current_transaction_start: -1,
            }],
        };
        Ok(Response::new(v1::DescribeProducersReply {
            partitions: self.each(request.into_inner().partitions, answer),
        }))
    }

    async fn write_txn_markers(
        &self,
        request: Request<v1::WriteTxnMarkersRequest>,
    ) -> Result<Response<v1::WriteTxnMarkersReply>, Status> {
        let error = self.called("write_txn_markers")?;
        let request = request.into_inner();
        let partitions = request
            .markers
            .iter()
            .flat_map(|marker| marker.partitions.clone());
        let errors = self.each(partitions.collect(), |_| error);
        self.script(|script| script.transaction_requests.markers = request);
        Ok(Response::new(v1::WriteTxnMarkersReply { errors }))
    }

    async fn describe_config(
        &self,
        _: Request<v1::DescribeConfigRequest>,
    ) -> Result<Response<v1::DescribeConfigReply>, Status> {
        self.called("describe_config")?;
        let id = self.id.to_string();
        let values = [
            ("node.id", id.clone()),
            ("broker.rack", format!("rack-{id}")),
            ("log.dirs", format!("/data-{id}")),
            ("ssl.keystore.location", format!("/keystore-{id}")),
        ];
        let file = self.script.lock().file.clone();
        let all = file
            .into_iter()
            .map(|(name, value)| (name, value.to_owned()))
            .chain(values);
        Ok(Response::new(v1::DescribeConfigReply {
            static_values: all.map(|(name, value)| (name.to_owned(), value)).collect(),
        }))
    }

    async fn collect_restore_point(
        &self,
        _: Request<v1::RestorePointPart>,
    ) -> Result<Response<v1::RestorePointPartReply>, Status> {
        Err(Status::unimplemented("not for gateways"))
    }

    async fn await_metadata(
        &self,
        _: Request<v1::AwaitMetadataRequest>,
    ) -> Result<Response<v1::AwaitMetadataReply>, Status> {
        self.called("await_metadata")?;
        Ok(Response::new(v1::AwaitMetadataReply {}))
    }

    async fn await_release(
        &self,
        _: Request<v1::AwaitReleaseRequest>,
    ) -> Result<Response<v1::AwaitReleaseReply>, Status> {
        Err(Status::unimplemented("only brokers call it"))
    }

    async fn skip_damage(
        &self,
        request: Request<v1::SkipDamageRequest>,
    ) -> Result<Response<v1::SkipDamageReply>, Status> {
        let ranges = request.into_inner().confirmed;
        Ok(Response::new(v1::SkipDamageReply { ranges }))
    }

    async fn list_trash(
        &self,
        _: Request<v1::ListTrashRequest>,
    ) -> Result<Response<v1::ListTrashReply>, Status> {
        self.called("list_trash")?;
        Ok(Response::new(self.script.lock().trash.clone()))
    }

    async fn confirm_loss(
        &self,
        _: Request<v1::ConfirmLossRequest>,
    ) -> Result<Response<v1::ConfirmLossReply>, Status> {
        Err(Status::unimplemented("only brokers call it"))
    }

    async fn find_manifest(
        &self,
        _: Request<v1::FindManifestRequest>,
    ) -> Result<Response<v1::FindManifestReply>, Status> {
        Err(Status::unimplemented("only brokers call it"))
    }

    async fn init_producer_id(
        &self,
        _: Request<v1::InitProducerIdRequest>,
    ) -> Result<Response<v1::InitProducerIdReply>, Status> {
        let error = self.called("init_producer_id")?;
        Ok(Response::new(v1::InitProducerIdReply {
            error: (error != 0).then(|| v1::ServiceError {
                code: error,
                ..Default::default()
            }),
            producer_id: 1000 + i64::from(self.id.get()),
            producer_epoch: 0,
        }))
    }

    /// The backup has one topic, `old`, with two partitions.
    async fn find_backup_topic(
        &self,
        request: Request<v1::FindBackupTopicRequest>,
    ) -> Result<Response<v1::BackupTopic>, Status> {
        self.called("find_backup_topic")?;
        let wanted = request.into_inner();
        if wanted.topic != "old" {
            let error = service_error(ErrorCode::InvalidConfig, "The backup has no such topic.");
            return Err(to_status(&error));
        }
        Ok(Response::new(v1::BackupTopic {
            origin: Some(v1::RestoreOrigin {
                cluster_id: "c".into(),
                index: 7,
                time_ms: wanted.time_ms.unwrap_or(0),
            }),
            topic_id: vec![9; 16].into(),
            name: wanted.topic,
            replication_factor: 1,
            leader_epochs: vec![3, 4],
            configs: [("segment.bytes".to_owned(), "1048576".to_owned())].into(),
            ..Default::default()
        }))
    }

    async fn describe_backup(
        &self,
        _: Request<v1::DescribeBackupRequest>,
    ) -> Result<Response<v1::DescribeBackupReply>, Status> {
        self.called("describe_backup")?;
        Ok(Response::new(v1::DescribeBackupReply {
            incomplete_times: Vec::new(),
            first_ms: 1_000,
            last_ms: 90_000,
            interval_ms: 10_000,
            gaps: vec![v1::BackupGap {
                from_ms: 20_000,
                until_ms: 60_000,
            }],
            deleted_topics: vec![v1::RemovedTopicRecord {
                name: "old".to_owned(),
                removed_ms: 70_000,
                ..Default::default()
            }],
            restore_points: 5,
            enabled: true,
        }))
    }
}
