//! `percentile_cont` and `percentile_disc` of one fraction. They need only one or two values of each group, which
//! selection finds in linear time.

use cairn_base::key::KeyOrder;
use cairn_sql_types::{Datum, SqlError, TypeId};
use datafusion::arrow::array::ArrayRef;

use super::Call;
use crate::sort::SortKeys;
use crate::value::{Reader, Writer};

/// Computes the results of the first `count` groups from the call's input columns and the group of each row. Returns
/// `None` for other aggregates, for intervals between two values, and if a fraction is invalid.
pub(super) fn of_groups(
    call: &Call,
    columns: &[ArrayRef],
    groups: &[u32],
    count: usize,
) -> Result<Option<ArrayRef>, SqlError> {
    let (&[TypeId::FLOAT8, ty], &[(key_type, descending, nulls_first)], [fractions, values, .., key]) =
        (call.args.as_slice(), call.order.as_slice(), columns)
    else {
        return Ok(None);
    };
    let is_continuous = match call.name() {
        "percentile_cont" if ty == TypeId::FLOAT8 => true,
        "percentile_disc" => false,
        _ => return Ok(None),
    };
    let mut keys = SortKeys::default();
    keys.push(key, key_type, KeyOrder { descending, nulls_first })?;
    let Some(codes) = keys.only_codes() else { return Ok(None) };
    let (fractions, values) = (Reader::new(fractions, TypeId::FLOAT8)?, Reader::new(values, ty)?);
    let (mut grouped, mut spans) = by_group(codes, groups, count);
    for span in spans.iter_mut().filter(|span| span.start < span.end) {
        call.run.check_cancel()?;
        let Datum::Float8(fraction @ 0.0..=1.0) = fractions.get(span.rows[0] as usize)? else { return Ok(None) };
        span.select(&mut grouped[span.start as usize..span.end as usize], fraction, is_continuous);
    }
    for (row, (group, code)) in (0..).zip(groups.iter().zip(codes)) {
        if let Some(span) = spans.get_mut(*group as usize) {
            span.rows = [0, 1].map(|side| if span.codes[side] == *code { row } else { span.rows[side] });
        }
    }
    let mut out = Writer::new(call.ty, count);
    for span in spans {
        let value =
            |side: usize| if span.start < span.end { values.get(span.rows[side] as usize) } else { Ok(Datum::Null) };
        out.push(&match (value(0)?, value(1)?) {
            (Datum::Float8(low), Datum::Float8(high)) if span.weight > 0.0 => {
                Datum::Float8(low + span.weight * (high - low))
            }
            (low, _) => low,
        })?;
    }
    Ok(Some(out.finish()))
}

/// One group's part of the grouped codes, and the two values between which its percentile lies.
#[derive(Clone, Default)]
struct Span {
    start: u32,
    end: u32,
    /// The codes of the lower and the higher value.
    codes: [u64; 2],
    /// Rows of the group; in the end, those that have these codes.
    rows: [u32; 2],
    /// The share of the higher value.
    weight: f64,
}

impl Span {
    fn select(&mut self, codes: &mut [u64], fraction: f64, is_continuous: bool) {
        let position = match is_continuous {
            true => fraction * (codes.len() - 1) as f64,
            false => (fraction * codes.len() as f64).ceil().max(1.0) - 1.0,
        };
        let (_, &mut low, higher) = codes.select_nth_unstable(position as usize);
        self.weight = position.fract();
        self.codes = [low, higher.iter().copied().min().filter(|_| self.weight > 0.0).unwrap_or(low)];
    }
}

/// Orders the codes of the first `count` groups by group.
fn by_group(codes: &[u64], groups: &[u32], count: usize) -> (Vec<u64>, Vec<Span>) {
    let mut sizes = vec![0; count];
    groups.iter().filter(|group| (**group as usize) < count).for_each(|group| sizes[*group as usize] += 1);
    let mut total = 0;
    let span = |size: u32| {
        let start = total;
        total += size;
        Span { start, end: start, ..Span::default() }
    };
    let mut spans: Vec<Span> = sizes.into_iter().map(span).collect();
    let mut grouped = vec![0; total as usize];
    for (row, (group, code)) in (0..).zip(groups.iter().zip(codes)) {
        if let Some(span) = spans.get_mut(*group as usize) {
            grouped[span.end as usize] = *code;
            (span.end, span.rows[0]) = (span.end + 1, row);
        }
    }
    (grouped, spans)
}
