//! Prepares a recovered log for writing: truncates its torn tail and makes the rest durable.

use std::io;
use std::path::Path;
use std::sync::Arc;

use cairn_base::fault;
use cairn_base::seam::{DiskFile, OpenMode, Rng};

use super::inventory::FoundSegment;
use super::walk::{Found, Stretch, Walked};
use super::{Recovered, report};
use crate::log::{ActiveSegment, Place, Recovery, Resume, SegmentSpan};
use crate::options::Options;
use crate::segment::{
    LogId, Remains, SEGMENT_HEADER_BYTES, SegmentHeader, SegmentNumber, SegmentReader, TEMPORARY_NAME, frame_seed,
    remove_if_present, segment_name,
};
use crate::{OpenError, TornTail};

/// Bytes read and written back at a time.
const REWRITE_BYTES: u64 = 1 << 20;

/// Truncates the torn tail, removes files that are not part of the log, and makes the rest durable. Creates the log if
/// there is none.
pub(crate) fn repair(
    place: &Place,
    options: Options,
    walked: Walked,
    resume: Resume,
    rng: &mut dyn Rng,
) -> Result<Recovered, OpenError> {
    let report = report(place, &walked, resume)?;
    match walked.found {
        None => create(place, options, resume, rng, report),
        Some(found) => repair_found(place, &found, report),
    }
}

/// Returns a function that adds the operation and the path to an I/O error.
fn failed(operation: &str, path: &Path) -> impl FnOnce(io::Error) -> OpenError + use<> {
    OpenError::io(format!("{operation} {}", path.display()))
}

/// Creates a new log. The first segment is renamed into place after its header is durable, so a crash cannot leave
/// segment 1 without a header.
fn create(
    place: &Place,
    options: Options,
    resume: Resume,
    rng: &mut dyn Rng,
    report: Recovery,
) -> Result<Recovered, OpenError> {
    let (log, number, last) = (LogId(rng.next_u64()), SegmentNumber::FIRST, resume.floor);
    let first = last.next();
    let header = SegmentHeader { log, number, first, follows: last, durable: last, recycled: false };
    let (temporary, path) = (place.dir.join(TEMPORARY_NAME), place.dir.join(segment_name(number)));
    place.disk.create_dir_all(&place.dir).map_err(failed("create", &place.dir))?;
    remove_if_present(&*place.disk, &temporary).map_err(failed("remove", &temporary))?;
    let file = place.disk.open(&temporary, OpenMode::CreateNew).map_err(failed("create", &temporary))?;
    file.allocate(options.segment_bytes).map_err(failed("allocate", &temporary))?;
    file.write_at(&header.encode(), 0).map_err(failed("write", &temporary))?;
    file.sync_data().map_err(failed("sync", &temporary))?;
    place.disk.rename(&temporary, &path).map_err(failed("create", &path))?;
    place.disk.sync_dir(&place.dir).map_err(failed("sync", &place.dir))?;
    let active = ActiveSegment::open(number, file, SEGMENT_HEADER_BYTES as u64).map_err(failed("read", &path))?;
    Ok(Recovered { log, spans: vec![SegmentSpan { number, first }], active, last, report: Recovery { last, ..report } })
}

fn repair_found(place: &Place, found: &Found, mut report: Recovery) -> Result<Recovered, OpenError> {
    let kept = kept_segments(found);
    remove_others(place, found, kept)?;
    let end = found.end_segment();
    let file = place.disk.open(&end.path, OpenMode::Write).map_err(failed("open", &end.path))?;
    if cut_tail(found, &file).map_err(failed("truncate", &end.path))? && report.torn.is_none() {
        let reason = "remains of an unfinished write".to_owned();
        report.torn = Some(TornTail { file: end.path.clone(), offset: found.end_offset, reason });
    }
    make_durable(place, found)?;
    file.sync_data().map_err(failed("sync", &end.path))?;
    place.disk.sync_dir(&place.dir).map_err(failed("sync", &place.dir))?;
    let spans = found.segments[kept..=found.end].iter().filter_map(span).collect();
    let active = ActiveSegment::open(end.number, file, found.end_offset).map_err(failed("read", &end.path))?;
    Ok(Recovered { log: found.log, spans, active, last: found.last, report })
}

fn span(segment: &FoundSegment) -> Option<SegmentSpan> {
    Some(SegmentSpan { number: segment.number, first: segment.header?.first })
}

/// Returns the position of the oldest segment that is contiguous with the start of the walk. Earlier ones were
/// truncated, and a crash undid their deletion.
fn kept_segments(found: &Found) -> usize {
    let mut oldest = found.start;
    while let Some(before) = oldest.checked_sub(1)
        && found.segments[before].header.is_some()
        && found.segments[before].number.next() == found.segments[oldest].number
    {
        oldest = before;
    }
    oldest
}

/// Removes the segments that are not part of the log: leftovers before it, and prepared or truncated ones after it.
fn remove_others(place: &Place, found: &Found, kept: usize) -> Result<(), OpenError> {
    for segment in found.segments[..kept].iter().chain(&found.segments[found.end + 1..]) {
        place.disk.remove(&segment.path).map_err(failed("remove", &segment.path))?;
    }
    let temporary = place.dir.join(TEMPORARY_NAME);
    remove_if_present(&*place.disk, &temporary).map_err(failed("remove", &temporary))?;
    place.disk.sync_dir(&place.dir).map_err(failed("sync", &place.dir))
}

/// Zeroes the last segment after the end of the log, where an incomplete write may be. Old data in a recycled file
/// fails all checksums and can stay. Returns whether anything was zeroed.
fn cut_tail(found: &Found, file: &Arc<dyn DiskFile>) -> io::Result<bool> {
    if found.remains == Remains::Nothing || (found.end_is_recycled() && !found.is_torn()) {
        return Ok(false);
    }
    let seed = frame_seed(found.log, found.end_segment().number);
    SegmentReader::new(file.clone(), seed)?.zero_from(found.end_offset)
}

/// Rewrites and syncs the records without a witness, because the OS may have marked their pages clean after a failed
/// sync. This applies in every durability mode, because the engines receive the recovered records.
fn make_durable(place: &Place, found: &Found) -> Result<(), OpenError> {
    for stretch in &found.unvouched.stretches {
        let path = &found.segments[stretch.segment].path;
        let file = place.disk.open(path, OpenMode::Write).map_err(failed("open", path))?;
        if !fault!(NoRewrite) {
            rewrite(&*file, stretch).map_err(failed("rewrite", path))?;
        }
        file.sync_data().map_err(failed("sync", path))?;
    }
    Ok(())
}

fn rewrite(file: &dyn DiskFile, stretch: &Stretch) -> io::Result<()> {
    let end = stretch.offset + stretch.bytes;
    let mut at = stretch.offset;
    while at < end {
        let mut bytes = vec![0; (end - at).min(REWRITE_BYTES) as usize];
        file.read_exact_at(&mut bytes, at)?;
        // Read twice, because a transient read error would otherwise become permanent.
        let mut again = vec![0; bytes.len()];
        file.read_exact_at(&mut again, at)?;
        if bytes != again {
            return Err(io::Error::other(format!("two reads at offset {at} gave different bytes")));
        }
        file.write_at(&bytes, at)?;
        at += bytes.len() as u64;
    }
    Ok(())
}
