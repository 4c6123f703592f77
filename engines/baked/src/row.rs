//! Splits a table row into its columns and joins them again. `docs/formats/row.md` specifies the row.
//!
//! Both directions need only each column's width, which is 0 for a variable one.

use smallvec::SmallVec;

const HAS_NULLS: u16 = 0x8000;
const WIDE: u16 = 0x4000;

/// Returns the columns of a row, with `None` for NULL. Returns `None` unless [`join`] would reproduce the row's bytes.
pub(crate) fn split<'a>(row: &'a [u8], widths: &[u8]) -> Option<Vec<Option<&'a [u8]>>> {
    let (header, mut rest) = row.split_first_chunk()?;
    let header = u16::from_le_bytes(*header);
    let bitmap = rest.split_off(..if header & HAS_NULLS == 0 { 0 } else { widths.len().div_ceil(8) })?;
    let mut fixed = rest.split_off(..widths.iter().map(|width| usize::from(*width)).sum::<usize>())?;
    let end_bytes = if header & WIDE == 0 { 2 } else { 4 };
    let variable = widths.iter().filter(|width| **width == 0).count();
    let mut ends = rest.split_off(..variable * end_bytes)?.chunks(end_bytes);
    let (mut cells, mut start) = (Vec::with_capacity(widths.len()), 0);
    for (column, width) in widths.iter().enumerate() {
        let value = match usize::from(*width) {
            0 => {
                let end = ends.next()?.iter().rfold(0, |end, byte| (end << 8) | usize::from(*byte));
                rest.get(std::mem::replace(&mut start, end)..end)?
            }
            width => fixed.split_off(..width)?,
        };
        let is_null = bitmap.get(column / 8).is_some_and(|bits| bits & (1 << (column % 8)) != 0);
        cells.push((!is_null).then_some(value));
    }
    let mut joined = Vec::with_capacity(row.len());
    let Ok(()) = join::<std::convert::Infallible>(
        widths,
        |column| cells[column].is_none(),
        |column, out| {
            out.extend_from_slice(cells[column].unwrap_or_default());
            Ok(())
        },
        &mut joined,
    );
    (joined == row).then_some(cells)
}

/// Appends a row to `out`. `append` appends the value of a column that is not NULL.
pub(crate) fn join<E>(
    widths: &[u8],
    is_null: impl Fn(usize) -> bool,
    mut append: impl FnMut(usize, &mut Vec<u8>) -> Result<(), E>,
    out: &mut Vec<u8>,
) -> Result<(), E> {
    let (start, mut header) = (out.len(), widths.len() as u16);
    out.extend_from_slice(&[0; 2]);
    let bitmap = out.len();
    for column in (0..widths.len()).filter(|column| is_null(*column)) {
        header |= HAS_NULLS;
        out.resize(bitmap + widths.len().div_ceil(8), 0);
        out[bitmap + column / 8] |= 1 << (column % 8);
    }
    let has_value = |column: usize| header & HAS_NULLS == 0 || !is_null(column);
    let mut variable = 0;
    for (column, width) in widths.iter().enumerate() {
        match usize::from(*width) {
            0 => variable += 1,
            _ if has_value(column) => append(column, out)?,
            width => out.resize(out.len() + width, 0),
        }
    }
    let (offsets, data) = (out.len(), out.len() + 2 * variable);
    out.resize(data, 0);
    let mut ends = SmallVec::<[u32; 32]>::new();
    for column in (0..widths.len()).filter(|column| widths[*column] == 0) {
        if has_value(column) {
            append(column, out)?;
        }
        ends.push((out.len() - data) as u32);
    }
    if out.len() - data > usize::from(u16::MAX) {
        header |= WIDE;
        let wide: Vec<u8> = ends.iter().flat_map(|end| end.to_le_bytes()).collect();
        out.splice(offsets..data, wide);
    } else {
        for (place, end) in out[offsets..data].chunks_exact_mut(2).zip(ends) {
            place.copy_from_slice(&(end as u16).to_le_bytes());
        }
    }
    out[start..bitmap].copy_from_slice(&header.to_le_bytes());
    Ok(())
}
