//! Memory accounting for record batches.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;

/// Returns the bytes of a batch's own values. Arrow counts whole buffers, which overstates batches that are slices of a
/// larger one.
pub(crate) fn bytes_of(batch: &RecordBatch) -> Result<usize> {
    batch.columns().iter().map(bytes_of_array).sum()
}

pub(crate) fn bytes_of_array(array: &ArrayRef) -> Result<usize> {
    let long = match array.data_type() {
        DataType::Utf8View => array.as_string_view().total_buffer_bytes_used(),
        DataType::BinaryView => array.as_binary_view().total_buffer_bytes_used(),
        DataType::Struct(_) => return array.as_struct().columns().iter().map(bytes_of_array).sum(),
        _ => 0,
    };
    Ok(array.to_data().get_slice_memory_size()? + long)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::arrow::array::StringViewArray;

    use super::*;

    #[test]
    fn a_slice_counts_only_its_own_bytes() {
        let texts: StringViewArray =
            (0..1000).map(|number| Some(format!("a text of some length, {number:04}"))).collect();
        let whole = RecordBatch::try_from_iter([("t", Arc::new(texts) as ArrayRef)]).unwrap();
        let all = bytes_of(&whole).unwrap();
        assert!((27_000..60_000).contains(&all), "{all}");
        assert!(bytes_of(&whole.slice(500, 10)).unwrap() <= all / 99);
    }
}
