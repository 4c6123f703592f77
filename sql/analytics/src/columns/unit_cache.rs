//! Thread-local cache of decoded numeric columns.
//!
//! Between operators a numeric is a 16-byte view, but arithmetic needs 8-byte integers. A column is usually read by the
//! next operator, often several times, as in `sum(price), avg(price), sum(price * (1 - discount))`. The most recent
//! columns are therefore cached in both forms.

use std::cell::RefCell;
use std::collections::VecDeque;

use datafusion::arrow::buffer::ScalarBuffer;

use crate::decimal::SmallDecimal;

/// The number of cached columns.
const COLUMNS: usize = 16;

/// Longer columns are not cached, to bound memory use.
const ROWS_MAX: usize = 16 << 10;

/// A column in both forms. It retains the views, so that their address, which is the cache key, cannot be reused.
struct Known {
    views: ScalarBuffer<u128>,
    units: ScalarBuffer<i64>,
    scale: u8,
}

thread_local! {
    static LAST: RefCell<VecDeque<Known>> = const { RefCell::new(VecDeque::new()) };
}

/// Adds a column to the cache.
pub(super) fn note(views: &ScalarBuffer<u128>, units: &ScalarBuffer<i64>, scale: u8) {
    if (1..=ROWS_MAX).contains(&views.len()) {
        LAST.with_borrow_mut(|last| {
            last.truncate(COLUMNS - 1);
            last.push_front(Known { views: views.clone(), units: units.clone(), scale });
        });
    }
}

/// Returns the units and scale of these views, if all fit into 64 bits and share a scale.
pub(super) fn units(views: &ScalarBuffer<u128>) -> Option<(ScalarBuffer<i64>, u8)> {
    let is_same = |known: &&Known| known.views.ptr_eq(views);
    let known = LAST.with_borrow(|last| last.iter().find(is_same).map(|known| (known.units.clone(), known.scale)));
    known.or_else(|| {
        let (units, scale) = SmallDecimal::units_alike(views)?;
        note(views, &units, scale);
        Some((units, scale))
    })
}
