//! Proposals in the log that are not applied yet, by index and term.

use std::collections::BTreeMap;

use crate::driver::outbox::Outbox;
use crate::error::ProposeError;

/// Identifies a proposal between [`crate::Driver::propose`] and its outcome.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ProposalId(pub u64);

#[derive(Debug, Default)]
pub(super) struct PendingProposals {
    next: u64,
    term: u64,
    waiting: BTreeMap<u64, (u64, ProposalId)>,
}

impl PendingProposals {
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn add(&mut self, index: u64, term: u64) -> ProposalId {
        let id = ProposalId(self.next);
        self.next += 1;
        self.term = term;
        self.waiting.insert(index, (term, id));
        id
    }

    /// Completes the proposal of an applied entry, if it is ours.
    pub(super) fn applied(&mut self, index: u64, term: u64, out: &mut impl Outbox) {
        while let Some(first) = self.waiting.first_entry()
            && *first.key() <= index
        {
            let (at, (proposed_in, id)) = first.remove_entry();
            let ours = at == index && proposed_in == term;
            out.proposed(
                id,
                if ours {
                    Ok(index)
                } else {
                    Err(ProposeError::Indeterminate)
                },
            );
        }
    }

    /// Fails the proposals of a term that this node no longer leads. Another leader may commit or drop them, so their
    /// outcome is unknown.
    pub(super) fn end_unless_leading(&mut self, leads: bool, term: u64, out: &mut impl Outbox) {
        if !self.waiting.is_empty() && (!leads || term != self.term) {
            self.abandon(out);
        }
    }

    pub(super) fn abandon(&mut self, out: &mut impl Outbox) {
        for (_, id) in std::mem::take(&mut self.waiting).into_values() {
            out.proposed(id, Err(ProposeError::Indeterminate));
        }
    }
}
