//! Corrections to the byte ranges of column chunks, for writers with known bugs. Other files are left unchanged.

use parquet::errors::Result;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};

use super::source::Source;
use super::thrift::{PageHeader, page_length};

/// No page starts before the end of the magic number `PAR1`.
const FIRST_PAGE_OFFSET: i64 = 4;
/// The first version of parquet-mr that counts the header of the dictionary page in a chunk's length.
const CORRECT_LENGTH_VERSION: [u32; 3] = [1, 2, 9];

/// Returns the metadata with every chunk's start and length corrected.
pub(super) fn correct_byte_ranges(source: &Source, metadata: ParquetMetaData) -> Result<ParquetMetaData> {
    let is_short = metadata.file_metadata().created_by().is_some_and(omits_dictionary_header);
    let mut builder = metadata.into_builder();
    let mut groups = builder.take_row_groups();
    for chunk in groups.iter_mut().flat_map(|group| group.columns_mut()) {
        // Some writers store 0 instead of omitting the offset.
        if chunk.dictionary_page_offset().is_some_and(|offset| offset < FIRST_PAGE_OFFSET) {
            *chunk = chunk.clone().into_builder().set_dictionary_page_offset(None).build()?;
        }
        if is_short && let Some(length) = measured_length(source, chunk) {
            *chunk = chunk.clone().into_builder().set_total_compressed_size(length).build()?;
        }
    }
    Ok(builder.set_row_groups(groups).build())
}

/// Returns whether `created_by` names a parquet-mr with the bug. Its first versions wrote no version number.
fn omits_dictionary_header(created_by: &str) -> bool {
    let Some(rest) = created_by.strip_prefix("parquet-mr") else { return false };
    let Some(version) = rest.strip_prefix(" version ") else { return true };
    let numbers = version.split(|letter: char| !letter.is_ascii_digit()).map_while(|part| part.parse::<u32>().ok());
    numbers.take(3).lt(CORRECT_LENGTH_VERSION)
}

/// Follows the page headers until they account for all values of the chunk. `None`: a header is invalid.
fn measured_length(source: &Source, chunk: &ColumnChunkMetaData) -> Option<i64> {
    let start = u64::try_from(chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset())).ok()?;
    let (mut end, mut values_left) = (start, u64::try_from(chunk.num_values()).ok()?);
    while values_left > 0 {
        let header = source.page_header(end).ok()?;
        values_left = values_left.checked_sub(PageHeader::read(&header)?.values.unwrap_or(0))?;
        end = end.checked_add(page_length(&header)?)?;
    }
    i64::try_from(end - start).ok()
}
