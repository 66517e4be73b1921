//! Carries out rounds of mutations: truncations and new log starts of many logs, with only a few syncs. No log's lock is
//! held during a sync, and everything else in the directory continues.
//!
//! All logs finish a step before the next one begins:
//!
//! 1. Each log applies its change in memory and writes the new epoch file beside the old one (`log/truncation.rs`,
//!    `log/log_start_offset.rs`).
//! 2. A sync makes the files durable. It also covers segment bytes that were only in the write-ahead log until now.
//! 3. The write-ahead log forgets the bytes whose meaning changes, and the new epoch files replace the old ones.
//!    Another sync follows.
//! 4. The log's files are cut and removed. A last sync makes that durable.
//!
//! After a crash in between, recovery cuts the log where the epoch file says, or finds it unchanged. Nothing was
//! acknowledged by then.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use strom_locks::{Condvar, Mutex};
use strom_types::{LeaderEpoch, Offset};

use super::DirShared;
use super::sync_set::SyncSet;
use crate::error::LogError;
use crate::log::{CompletedMutation, Log, Mutation, MutationStep};

/// Mutations that failed for lack of disk space or file handles are retried after this time.
const RETRY_AFTER: Duration = Duration::from_millis(100);

pub(crate) struct MutationRequest {
    pub(crate) log: Arc<Log>,
    pub(crate) mutation: Mutation,
}

/// Mutations that wait for one of the directory's threads.
#[derive(Default)]
pub(crate) struct MutationQueue {
    waiting: Mutex<Waiting>,
    arrived: Condvar,
}

#[derive(Default)]
struct Waiting {
    requests: Vec<MutationRequest>,
    stopped: bool,
}

impl MutationQueue {
    pub(crate) fn push(&self, request: MutationRequest) {
        self.waiting.lock().requests.push(request);
        self.arrived.notify_one();
    }

    pub(crate) fn stop(&self) {
        self.waiting.lock().stopped = true;
        self.arrived.notify_all();
    }

    /// Waits for requests and returns up to `most` of them. `None` once the queue is stopped.
    pub(crate) fn take(&self, most: usize) -> Option<Vec<MutationRequest>> {
        let mut waiting = self.waiting.lock();
        while waiting.requests.is_empty() && !waiting.stopped {
            waiting = self.arrived.wait(waiting);
        }
        (!waiting.stopped).then(|| waiting.next(most))
    }

    pub(crate) fn try_take(&self) -> Vec<MutationRequest> {
        self.waiting.lock().next(usize::MAX)
    }

    /// Puts back requests to be retried, ahead of all newer ones.
    fn put_back(&self, mut requests: Vec<MutationRequest>) {
        let mut waiting = self.waiting.lock();
        requests.append(&mut waiting.requests);
        waiting.requests = requests;
    }

    /// Waits before requests that were put back are retried.
    pub(crate) fn pause(&self) {
        let waiting = self.waiting.lock();
        if !waiting.stopped {
            drop(self.arrived.wait_for(waiting, RETRY_AFTER));
        }
    }

    pub(crate) fn clear(&self) {
        let requests = std::mem::take(&mut self.waiting.lock().requests);
        drop(requests);
    }
}

impl Waiting {
    /// The first request of each log, since mutations of one log are done one after the other.
    fn next(&mut self, most: usize) -> Vec<MutationRequest> {
        let mut seen = HashSet::new();
        let is_first = |request: &mut MutationRequest| seen.insert(Arc::as_ptr(&request.log));
        self.requests.extract_if(.., is_first).take(most).collect()
    }
}

impl DirShared {
    /// Carries out the requests in `queue` and reports them to the listener. Returns `false` if some were put back to
    /// be retried.
    pub(crate) fn mutation_round(&self, queue: &MutationQueue, requests: Vec<MutationRequest>) -> bool {
        let outcomes = self.mutate(&requests);
        let (mut done, mut again) = (Vec::new(), Vec::new());
        for (request, outcome) in requests.into_iter().zip(outcomes) {
            match outcome {
                Err(error) if error.is_resource_shortage() => {
                    tracing::debug!(partition = %request.log.id(), %error, "a mutation will be retried");
                    again.push(request);
                }
                outcome => done.push(CompletedMutation {
                    log: request.log,
                    mutation: request.mutation,
                    outcome,
                }),
            }
        }
        if !done.is_empty() {
            self.listener.mutated(&done);
        }
        let all_done = again.is_empty();
        if !all_done {
            queue.put_back(again);
        }
        all_done
    }

    /// Carries out the requests, which are for different logs. When this returns, those that succeeded are durable.
    pub(crate) fn mutate(&self, requests: &[MutationRequest]) -> Vec<Result<Offset, LogError>> {
        let epochs: Vec<_> = requests.iter().filter_map(epoch_start).collect();
        let mut epochs = self.assign_epochs(&epochs).into_iter();
        let others = requests
            .iter()
            .filter(|request| epoch_start(request).is_none())
            .collect::<Vec<_>>();
        let mut others = self.change_files(&others).into_iter();
        let outcome = |request| {
            let outcomes: &mut dyn Iterator<Item = _> = match epoch_start(request) {
                Some(_) => &mut epochs,
                None => &mut others,
            };
            outcomes
                .next()
                .unwrap_or_else(|| Err(LogError::Deleted(request.log.id())))
        };
        requests.iter().map(outcome).collect()
    }

    fn change_files(&self, requests: &[&MutationRequest]) -> Vec<Result<Offset, LogError>> {
        if requests.is_empty() {
            return Vec::new();
        }
        let _turn = self.mutation_lock.lock();
        let begun = requests.iter().map(|request| {
            let begun = self
                .check_alive()
                .and_then(|()| request.log.begin_step(&request.mutation));
            (&request.log, begun)
        });
        let mut steps: Steps<'_> = begun.collect();
        if let Err(error) = self.make_durable(&mut steps) {
            steps.iter_mut().for_each(|(_, step)| *step = Err(error.clone()));
        }
        let finished = steps.into_iter().map(|(log, step)| step?.finish(log));
        finished.collect()
    }

    fn make_durable(&self, steps: &mut Steps<'_>) -> Result<(), LogError> {
        let mut to_sync = SyncSet::default();
        let mut forgotten = Vec::new();
        for (log, step) in going_on(steps) {
            step.files_to_sync().for_each(|file| to_sync.file(file));
            if step.cuts_files() {
                to_sync.file(
                    self.durable_offsets
                        .write_lowered()
                        .map_err(|error| self.fail_with(error))?,
                );
            }
            if step.is_in_wal {
                to_sync.everything();
                forgotten.push(log.id());
            }
        }
        to_sync.sync(self)?;
        self.wal
            .forget(&forgotten)
            .map_err(|error| self.fail_with(error))?;
        let mut to_sync = SyncSet::default();
        self.for_each_step(steps, |log, step| step.publish(log, &mut to_sync))?;
        to_sync.sync(self)?;
        let mut to_sync = SyncSet::default();
        self.for_each_step(steps, |log, step| step.cut_files(log, &mut to_sync))?;
        to_sync.sync(self)
    }

    /// Runs a step for each log. A log that is deleted meanwhile drops out. Any other error leaves a mutation half
    /// done, so it fails the directory.
    fn for_each_step(
        &self,
        steps: &mut Steps<'_>,
        mut act: impl FnMut(&Log, &mut MutationStep) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        for (log, outcome) in steps {
            let Ok(step) = outcome else { continue };
            match act(log, step) {
                Ok(()) => {}
                Err(error @ LogError::Deleted(_)) => *outcome = Err(error),
                Err(error) => return Err(self.fail_with(error)),
            }
        }
        Ok(())
    }
}

type Steps<'a> = Vec<(&'a Arc<Log>, Result<MutationStep, LogError>)>;

fn going_on<'a>(steps: &'a Steps<'_>) -> impl Iterator<Item = (&'a Arc<Log>, &'a MutationStep)> {
    steps
        .iter()
        .filter_map(|(log, step)| Some((*log, step.as_ref().ok()?)))
}

fn epoch_start(request: &MutationRequest) -> Option<(&Arc<Log>, LeaderEpoch)> {
    match request.mutation {
        Mutation::AssignEpoch(epoch) => Some((&request.log, epoch)),
        _ => None,
    }
}
