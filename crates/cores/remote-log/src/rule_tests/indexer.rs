//! Indexing of real record batches during an upload.

use bytes::Bytes;
use strom_records::{BatchBuilder, NewRecord};
use strom_types::ProducerId;

use super::*;

/// A batch with one record per timestamp.
fn batch(base_offset: Offset, epoch: i32, timestamps: &[i64], value_len: usize) -> Bytes {
    let mut builder = BatchBuilder::new()
        .base_offset(base_offset)
        .leader_epoch(LeaderEpoch(epoch));
    for timestamp in timestamps {
        let value = vec![1; value_len];
        let record = NewRecord {
            timestamp: *timestamp,
            value: Some(&value),
            ..Default::default()
        };
        builder.push(&record).unwrap();
    }
    builder.build().unwrap()
}

fn indexer(base_offset: Offset, end_offset: Offset) -> SegmentIndexer {
    SegmentIndexer::new(Upload {
        id: SegmentId {
            base_offset,
            leader_epoch: EPOCH,
            uuid: Uuid::nil(),
        },
        end_offset,
    })
}

#[test]
fn a_segment_without_a_checksum_is_matched_by_offsets_and_timestamps() {
    let read = |timestamps: &[i64]| {
        let mut indexer = indexer(10, 12);
        indexer.push(&batch(10, 1, timestamps, 10)).unwrap();
        indexer
    };
    let (_, mut uploaded) = read(&[500, 700]).finish(SegmentState::default()).unwrap();
    uploaded.segment.batches_crc = None;
    assert!(read(&[500, 700]).matches(&uploaded.segment));
    assert!(!read(&[500, 701]).matches(&uploaded.segment));
    assert!(!read(&[700]).matches(&uploaded.segment));
}

#[test]
fn a_reader_finds_records_with_the_footer() {
    let mut indexer = indexer(10, 16);
    let batches = [
        batch(10, 1, &[500, 700], 40_000),
        batch(12, 1, &[600], 10),
        batch(13, 3, &[900], 10),
        batch(15, 4, &[800], 10),
    ];
    indexer.push(&Bytes::from(batches[..2].concat())).unwrap();
    assert_eq!(indexer.next_offset(), 13);
    indexer.push(&Bytes::from(batches[2..].concat())).unwrap();
    let state = SegmentState {
        aborted: vec![AbortedTransaction {
            producer_id: ProducerId(8),
            first_offset: 3,
            last_offset: 13,
        }],
        producers: Some(Bytes::from_static(b"snapshot")),
    };
    let (footer, uploaded) = indexer.finish(state.clone()).unwrap();
    let records_len = batches.iter().map(|batch| batch.len() as u64).sum();
    let segment = uploaded.segment;
    assert_eq!((segment.end_offset, segment.newest_ms), (16, 900));
    assert_eq!(segment.records_len, records_len);
    assert_eq!(segment.object_len, records_len + footer.len() as u64);
    let epochs = [(1, 10), (3, 13), (4, 15)].map(|(epoch, start)| (LeaderEpoch(epoch), start));
    assert_eq!(uploaded.leader_epochs, epochs);

    let footer = SegmentFooter::decode(&footer).unwrap();
    assert_eq!(footer.leader_epochs, epochs);
    assert_eq!(
        (&footer.aborted, &footer.producers),
        (&state.aborted, &state.producers)
    );
    assert_eq!(footer.clone().producers_at(16), state.producers);
    assert_eq!(
        footer.clone().producers_at(15),
        None,
        "cut after the last index entry"
    );
    let second = batches[0].len() as u64;
    assert_eq!(footer.index.len(), 2, "one entry for about 64 KiB");
    assert_eq!(
        [9, 11, 12, 15].map(|offset| footer.position(offset)),
        [0, 0, second, second]
    );
    let times = [500, 700, 701, 900].map(|time| footer.position_for_timestamp(time));
    assert_eq!(times, [0, 0, second, second]);
    assert_eq!([11, 12].map(|offset| footer.timestamp_at(offset)), [700, 700]);
    assert!(footer.size_in_memory() > 8);
}

#[test]
fn the_log_may_begin_within_the_first_batch_and_have_gaps() {
    let mut indexer = indexer(11, 30);
    indexer.push(&batch(10, 1, &[5, 5], 10)).unwrap();
    indexer.push(&batch(20, 2, &[5], 10)).unwrap();
    let (_, uploaded) = indexer.finish(SegmentState::default()).unwrap();
    assert_eq!(
        uploaded.leader_epochs,
        [(LeaderEpoch(1), 11), (LeaderEpoch(2), 20)]
    );
}

#[test]
fn a_segment_has_gaps_if_any_offset_has_no_record() {
    let has_gaps = |base_offset, end_offset| {
        let mut indexer = indexer(base_offset, end_offset);
        indexer.push(&batch(10, 1, &[5, 5], 10)).unwrap();
        indexer
            .finish(SegmentState::default())
            .unwrap()
            .1
            .segment
            .has_gaps
    };
    assert!(!has_gaps(10, 12) && !has_gaps(11, 12));
    assert!(has_gaps(9, 12) && has_gaps(10, 13));
}

#[test]
fn damaged_or_misplaced_records_are_not_uploaded() {
    let first = batch(10, 2, &[5, 5], 10);
    let error = |records: &[u8]| {
        let mut indexer = indexer(10, 14);
        indexer.push(&first).unwrap();
        indexer.push(&Bytes::copy_from_slice(records)).unwrap_err()
    };
    let out_of_range = |records: &[u8]| matches!(error(records), IndexError::OutOfRange { .. });
    assert!(out_of_range(&first), "the same batch again");
    assert!(out_of_range(&batch(11, 2, &[5, 5], 10)), "an overlap");
    assert!(out_of_range(&batch(13, 2, &[5, 5], 10)), "after the end");
    let out_of_order = |epoch| {
        matches!(
            error(&batch(12, epoch, &[5], 10)),
            IndexError::EpochOutOfOrder { .. }
        )
    };
    assert!(out_of_order(1));
    assert!(out_of_order(6), "newer than the leader");
    let next = batch(12, 2, &[5], 10);
    let position = first.len() as u64;
    for len in 1..next.len() {
        let incomplete = error(&next[..len]);
        assert!(
            matches!(incomplete, IndexError::Incomplete { position: at } if at == position),
            "{len} bytes"
        );
    }
    let mut damaged = next.to_vec();
    damaged[70] ^= 1;
    assert!(matches!(error(&damaged), IndexError::Crc { offset: 12, .. }));
    damaged[16] = 1;
    assert!(matches!(error(&damaged), IndexError::Header { .. }));
}

#[test]
fn a_footer_is_used_only_if_it_is_small_and_describes_the_whole_segment() {
    let mut segment = segment(0, 10);
    assert_eq!(segment.footer_range(), Ok(100..110));
    segment.object_len = segment.records_len + FOOTER_BYTES_MAX + 1;
    assert!(matches!(
        segment.footer_range(),
        Err(FormatError::TooLarge { .. })
    ));
    let footer = SegmentFooter {
        index: vec![IndexEntry {
            base_offset: 8,
            position: 0,
            newest_before_ms: -1,
        }],
        producers: Some(Bytes::from_static(b"producers")),
        ..Default::default()
    };
    assert_eq!(footer.clone().producers_at(10), footer.producers);
    assert_eq!(footer.producers_at(8), None);
}

#[test]
fn a_segment_is_recovered_from_the_end_of_its_object() {
    let mut indexer = indexer(10, 14);
    let batches = [batch(10, 1, &[500, 700], 40_000), batch(12, 3, &[900, 600], 10)];
    let records = Bytes::from(batches.concat());
    indexer.push(&records).unwrap();
    let (footer, mut uploaded) = indexer.finish(SegmentState::default()).unwrap();
    let object = Bytes::from([records, footer].concat());
    let parse = |tail: Bytes| SegmentTail::parse(&tail, uploaded.segment.object_len);
    assert!(parse(object.slice(object.len() - 10..)).is_none());
    assert!(parse(object.slice(..object.len() - 1)).is_none());

    let tail = parse(object.slice(70_000..)).unwrap();
    assert_eq!(
        tail.last_batches(),
        batches[0].len() as u64..uploaded.segment.records_len
    );
    let recovered = tail.into_segment(uploaded.segment.id, batches[1].clone(), WallMs(NOW_MS));
    let other = SegmentId {
        uuid: Uuid::from_u128(1),
        ..uploaded.segment.id
    };
    let tail = parse(object).unwrap();
    assert_eq!(tail.into_segment(other, batches[1].clone(), WallMs(NOW_MS)), None);
    uploaded.segment.has_gaps = true;
    assert_eq!(recovered, Some(uploaded));
}

/// The results have the same size, offsets, newest timestamp, first batch and last batch.
fn with_middle_batch(epoch: i32, timestamp: i64) -> SegmentIndexer {
    let mut indexer = indexer(10, 14);
    indexer.push(&batch(10, 1, &[5], 10)).unwrap();
    indexer.push(&batch(11, epoch, &[9, timestamp], 10)).unwrap();
    indexer.push(&batch(13, 2, &[9], 10)).unwrap();
    indexer
}

#[test]
fn the_checksum_covers_the_records_and_leader_epochs_of_all_batches() {
    let (_, uploaded) = with_middle_batch(1, 6).finish(SegmentState::default()).unwrap();
    let segment = RemoteSegment::from_proto(&uploaded.segment.to_proto()).unwrap();
    assert!(with_middle_batch(1, 6).matches(&segment));
    assert!(!with_middle_batch(1, 7).matches(&segment));
    assert!(!with_middle_batch(2, 6).matches(&segment));
}

#[test]
fn the_footer_of_another_upload_is_refused() {
    let (own, uploaded) = with_middle_batch(1, 6).finish(SegmentState::default()).unwrap();
    let (other, _) = with_middle_batch(1, 7).finish(SegmentState::default()).unwrap();
    let released = Bytes::from(SegmentFooter::default().encode());
    let mut segment = uploaded.segment;
    assert!(segment.decode_footer(&own).is_ok());
    assert_eq!(segment.decode_footer(&other), Err(FormatError::OtherSegment));
    assert_eq!(segment.decode_footer(&released), Err(FormatError::OtherSegment));

    // A release before 0.5 has written the manifest.
    segment.batches_crc = None;
    assert!(segment.decode_footer(&own).is_ok() && segment.decode_footer(&released).is_ok());
    segment.id.uuid = Uuid::from_u128(1);
    assert_eq!(segment.decode_footer(&own), Err(FormatError::OtherSegment));
}
