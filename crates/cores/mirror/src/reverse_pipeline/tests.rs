//! Which steps a reverse copy sends together, and what it makes of refusals.

use strom_types::ErrorCode;

use super::*;

fn batch(id: i64, epoch: i16, sequence: i32) -> ProducerBatch {
    ProducerBatch {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
        sequence,
    }
}

/// Copies a log with one offset for each entry: a producer, a sequence and whether the batch passes the source's
/// checks, or a marker. Returns the pipelines, with `a` for a batch with acks=all, `1` for another, and `m` for
/// markers.
fn pipelines(log: &[Option<(i64, i32, bool)>]) -> Vec<String> {
    let (mut history, mut end, mut sent) = (SourceHistory::default(), 0, Vec::new());
    while end < log.len() as i64 {
        let mut pipeline = history.pipeline(64);
        let _ = (0..).zip(log).skip(end as usize).all(|(at, entry)| match *entry {
            Some((id, sequence, passes)) => {
                pipeline.push_batch(at..at + 1, batch(id, 0, sequence), passes, ())
            }
            None => pipeline.push_markers(at..at + 1),
        });
        let steps = pipeline.finish();
        end = steps.last().unwrap().offsets.end;
        history.on_written(&steps, Vec::from_iter(steps.iter().map(|_| Ok(None))));
        sent.push(String::from_iter(steps.iter().map(|step| match step.batch {
            None => 'm',
            Some(()) if step.awaits_replicas => 'a',
            Some(()) => '1',
        })));
    }
    sent
}

#[test]
fn only_first_and_consecutive_batches_are_pipelined() {
    let log = [(1, 40), (1, 41), (2, 0), (1, 46), (2, 1), (1, 47)].map(|(id, at)| Some((id, at, true)));
    assert_eq!(pipelines(&log), ["a", "1a", "a", "1a"]);
}

#[test]
fn markers_are_pipelined_once_the_source_has_accepted_one() {
    let one = Some((1, 0, true));
    assert_eq!(
        pipelines(&[one, None, None, one, None, one, one, None]),
        ["a", "m", "1maam"]
    );
}

#[test]
fn a_refused_producer_is_not_tried_again_in_its_epoch() {
    let mut history = SourceHistory::default();
    assert!(
        !history
            .pipeline::<()>(1)
            .keeps_producer(Some(batch(1, 0, 40)), false)
    );
    history.forget();
    let later = [batch(1, 0, 42), batch(2, 0, 42), batch(1, 1, 0)];
    let keeps = later.map(|batch| history.pipeline::<()>(1).keeps_producer(Some(batch), true));
    assert_eq!(keeps, [false, true, true]);
}

#[test]
fn a_batch_that_may_be_refused_is_followed_only_by_batches_that_fail_with_it() {
    let of = |id, sequence| Some((id, sequence, false));
    assert_eq!(pipelines(&[of(1, 0), of(2, 0), of(3, 0)]), ["a", "a", "a"]);
    assert_eq!(
        pipelines(&[None, of(1, 0), of(1, 1), of(1, 2), of(1, 3), None, of(2, 0)]),
        ["m", "a", "11a", "ma"]
    );
    let passing = |id, sequence| Some((id, sequence, true));
    assert_eq!(
        pipelines(&[
            passing(1, 0),
            passing(2, 0),
            of(1, 1),
            passing(1, 2),
            passing(2, 1)
        ]),
        ["111a", "a"]
    );
}

/// Sends three first batches that seem to pass the checks. Returns the number of steps, and what the outcomes mean.
fn write(history: &mut SourceHistory, outcomes: &[Result<Offset, ErrorCode>]) -> (usize, ReverseReply) {
    let mut pipeline = history.pipeline(64);
    let _ = (0..3).all(|at| pipeline.push_batch(at..at + 1, batch(at, 0, 0), true, ()));
    let steps = pipeline.finish();
    let outcomes = outcomes
        .iter()
        .map(|outcome| outcome.map(Some).map_err(SourceWriteError::of));
    (steps.len(), history.on_written(&steps, outcomes.collect()))
}

#[test]
fn a_refusal_is_not_blamed_on_another_producer() {
    let code = ErrorCode::InvalidRecord;
    let misplaced = |cause| (3, ReverseReply::Misplaced { cause });
    assert_eq!(
        write(&mut SourceHistory::default(), &[Ok(1), Err(code), Ok(2)]),
        misplaced(None)
    );
    let mut history = SourceHistory::default();
    assert_eq!(
        write(&mut history, &[Ok(0), Err(code), Ok(1)]),
        misplaced(Some(MirrorFailure::Refused { offset: 1, code }))
    );
    let (steps, reply) = write(&mut history, &[Err(code)]);
    assert_eq!(steps, 1, "the source has checks that its configs do not show");
    assert!(
        matches!(&reply, ReverseReply::Failed { problem, .. } if problem.contains("refuses the batch at offset 0")),
        "{reply:?}"
    );
}
