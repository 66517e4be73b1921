//! A sample of the cluster, with the findings of the examiner.

use std::collections::BTreeMap;

use strom_diagnosis::{Finding, Pace};
use strom_operations::examiner::Examiner;
use strom_operations::sample::{ClusterSample, Topology};

use crate::kafka::KafkaError;
use crate::kafka::admin::log_dirs::LOG_DIRS_TIMEOUT;

#[derive(Clone, Debug, Default)]
pub(super) struct ExaminedSample {
    pub(super) cluster: ClusterSample,
    pub(super) findings: Vec<Finding>,
    pub(super) paces: BTreeMap<String, Pace>,
}

impl ExaminedSample {
    pub(super) async fn fetch(examiner: &Examiner) -> Result<Self, KafkaError> {
        let examination = examiner.examine().await;
        let client = &*examination.client;
        let topology = Topology::fetch(client).await?;
        Ok(ExaminedSample {
            cluster: topology.sample(client, examiner.clock(), LOG_DIRS_TIMEOUT).await,
            findings: examination.findings,
            paces: examination.paces,
        })
    }
}
