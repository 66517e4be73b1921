//! ListTransactions: transactional ids by state, producer id, duration and pattern.

use std::sync::Arc;

use strom_types::{ProducerId, WallMs};

use crate::coordinator::Coordinator;
use crate::id_pattern::IdPattern;
use crate::record::TransactionMetadata;
use crate::state::TransactionState;

/// States that Kafka knows but that no listed transactional id has.
const UNSEEN_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

/// Filters for ListTransactions. An empty list matches everything.
#[derive(Clone, Debug, Default)]
pub struct TransactionFilter {
    /// Names as in [`TransactionState::name`].
    pub states: Vec<String>,
    pub producer_ids: Vec<ProducerId>,
    /// Only transactions that began longer ago than this (v1+), whether or not they have ended. `None` for a negative
    /// duration.
    pub duration_ms: Option<i64>,
    /// v2+
    pub id_pattern: Option<IdPattern>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListedTransaction {
    pub transactional_id: Arc<str>,
    pub producer_id: ProducerId,
    pub state: TransactionState,
}

impl TransactionFilter {
    /// Requested states that Kafka does not have.
    pub fn unknown_states(&self) -> Vec<String> {
        let is_known =
            |name: &str| TransactionState::from_name(name).is_some() || UNSEEN_STATES.contains(&name);
        let unknown = self.states.iter().filter(|name| !is_known(name));
        unknown.cloned().collect()
    }

    fn matches(&self, transactional_id: &str, metadata: &TransactionMetadata, now: WallMs) -> bool {
        let states = &self.states;
        let of_state = states.is_empty() || states.iter().any(|name| name == metadata.state.name());
        let producer_ids = &self.producer_ids;
        let of_producer = producer_ids.is_empty() || producer_ids.contains(&metadata.producer.id);
        // Kafka stores -1 for "never began", which counts as long ago.
        let started = metadata.started.map_or(-1, |at| at.0);
        let lasts_longer = |duration_ms| now.0.saturating_sub(started) > duration_ms;
        let pattern = self.id_pattern.as_ref();
        of_state
            && of_producer
            && self.duration_ms.is_none_or(lasts_longer)
            && pattern.is_none_or(|pattern| pattern.matches(transactional_id))
    }
}

impl Coordinator {
    /// Lists the transactional ids in order.
    pub fn list(&self, filter: &TransactionFilter, now: WallMs) -> Vec<ListedTransaction> {
        let listed = self.transactions.iter().filter_map(|(id, transaction)| {
            let metadata = transaction.committed.as_ref()?;
            filter.matches(id, metadata, now).then(|| ListedTransaction {
                transactional_id: Arc::clone(id),
                producer_id: metadata.producer.id,
                state: metadata.state,
            })
        });
        listed.collect()
    }
}
