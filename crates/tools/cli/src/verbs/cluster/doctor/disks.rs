//! Checks the log directories of the brokers, and their free disk space.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};
use strom_kafka_codec::messages::describe_log_dirs_response::DescribeLogDirsResult;
use strom_types::ErrorCode;

use super::{Findings, Verdict};
use crate::kafka::configs::{ConfigEntry, Resource};
use crate::kafka::{Client, KafkaError};
use crate::output::human_bytes;

const CONCURRENT_REQUESTS: usize = 8;
const RESERVE: &str = "strom.disk.reserve.bytes";
/// Free space, the same threshold as in the alert StromDiskNearlyFull.
const NEARLY_FULL_PERCENT: u64 = 15;

const OFFLINE: &str = "check the log of the broker and the disk; replace the disk and restart the broker (docs/operating/log-dirs.md)";
const MORE_ROOM: &str = "reduce retention.ms or retention.bytes, move replicas to other brokers, or enlarge the disk (docs/operating/retention.md)";

/// The log directories and configs of a broker.
struct BrokerAnswers {
    id: i32,
    dirs: Result<Vec<DescribeLogDirsResult>, KafkaError>,
    configs: Result<Vec<ConfigEntry>, KafkaError>,
}

impl Findings {
    /// Checks the disks. Returns the configs of the brokers that the user may see.
    pub(super) async fn disks(
        &mut self,
        client: &Client,
        brokers: &BTreeSet<i32>,
    ) -> BTreeMap<i32, Vec<ConfigEntry>> {
        let asked = brokers.iter().map(|&id| async move {
            BrokerAnswers {
                id,
                // The empty list asks for the directories without their replicas.
                dirs: client.log_dirs_with(id, Some(Vec::new())).await,
                configs: client.describe_configs(&Resource::broker(id)).await,
            }
        });
        let mut answers = stream::iter(asked).buffered(CONCURRENT_REQUESTS);
        let mut configs = BTreeMap::new();
        let (before, mut dirs) = (self.0.len(), 0);
        while let Some(BrokerAnswers {
            id,
            dirs: found,
            configs: own,
        }) = answers.next().await
        {
            let own = own.unwrap_or_default();
            let reserve = own.iter().find(|entry| entry.key == RESERVE);
            let reserve = reserve
                .and_then(|entry| entry.value.as_deref()?.parse().ok())
                .unwrap_or(0);
            match found {
                Ok(found) => {
                    dirs += found.len();
                    for dir in &found {
                        self.disk(id, dir, reserve);
                    }
                }
                Err(error) => self.request_failed("disks", &format!("broker {id}"), &error),
            }
            configs.insert(id, own);
        }
        if self.0.len() == before && dirs > 0 {
            let detail = format!("all log directories ({dirs}) are online and have free space");
            self.add(Verdict::Ok, "disks", "brokers", detail);
        }
        configs
    }

    fn disk(&mut self, broker: i32, dir: &DescribeLogDirsResult, reserve: u64) {
        let subject = format!("broker {broker}");
        let path = dir.log_dir.as_str();
        let code = ErrorCode::try_from(i32::from(dir.error_code)).unwrap_or(ErrorCode::UnknownServerError);
        if code != ErrorCode::None {
            self.add(
                Verdict::Failed,
                "disks",
                &subject,
                format!("{path} is offline: {code}"),
            );
            return self.advise(OFFLINE);
        }
        // Older servers do not report the size.
        let (Ok(total), Ok(free)) = (u64::try_from(dir.total_bytes), u64::try_from(dir.usable_bytes)) else {
            return;
        };
        self.free_space(&subject, path, free, total, reserve);
    }

    /// Reports a disk that is nearly full.
    pub(super) fn free_space(&mut self, subject: &str, path: &str, free: u64, total: u64, reserve: u64) {
        let reserve = strom_log::disk_reserve(reserve, total);
        let left = format!("{} of {} free", human_bytes(free), human_bytes(total));
        if free <= reserve {
            let detail = format!(
                "{path}: {left}, which is below {RESERVE} ({}): writes are rejected",
                human_bytes(reserve)
            );
            self.add(Verdict::Failed, "disks", subject, detail);
            self.advise(MORE_ROOM);
        } else if free / NEARLY_FULL_PERCENT < total / 100 {
            self.add(
                Verdict::Warning,
                "disks",
                subject,
                format!("{path} is nearly full: {left}"),
            );
            self.advise(MORE_ROOM);
        }
    }
}
