//! Forms of array functions. They read the encoded arrays in place.

use cairn_sql_types::{Datum, TypeId, guard};

use super::{Args, Binaries, Column, Compute};
use crate::opaque::{ArrayCursor, Element, has_plain_elements};

pub(super) fn of(name: &str, args: &[TypeId]) -> Option<Compute> {
    let [TypeId::ANYARRAY, ..] = args else { return None };
    let compute: Compute = match name {
        "cardinality" => |args| {
            let (arrays, mut cursor) = (args.binaries(0)?, ArrayCursor::default());
            args.to_integers(|row| cursor.open(arrays.get(row)).ok().map(|()| cursor.remaining as i64))
        },
        "array_length" => |args| of_dimension(args, |length, _| length),
        "array_lower" => |args| of_dimension(args, |_, lower| lower),
        "array_upper" => |args| of_dimension(args, |length, lower| lower + length - 1),
        "arraycontains" => |args| searched(args, 0, true),
        "arraycontained" => |args| searched(args, 1, true),
        "arrayoverlap" => |args| searched(args, 0, false),
        _ => return None,
    };
    Some(compute)
}

/// Computes a function of the length and lower bound of the dimension that the second argument selects.
fn of_dimension(args: &Args<'_>, compute: fn(i32, i32) -> i32) -> Option<Column> {
    let (arrays, number) = (args.binaries(0)?, args.integers(1)?);
    let mut cursor = ArrayCursor::default();
    args.to_datums(|row| {
        cursor.open(arrays.get(row)).ok()?;
        let dimension = usize::try_from(number.get(row) - 1).ok().and_then(|at| cursor.dimensions.get(at));
        Some(dimension.map_or(Datum::Null, |(length, lower)| Datum::Int4(compute(*length, *lower))))
    })
}

/// Tests whether the array in argument `at` has all elements of the other, or any of them.
fn searched(args: &Args<'_>, at: usize, all: bool) -> Option<Column> {
    if !args.types.iter().all(|ty| has_plain_elements(*ty)) {
        return None;
    }
    let (whole, part) = (args.binaries(at)?, args.binaries(1 - at)?);
    let (mut whole, mut part) = (Elements::new(&whole), Elements::new(&part));
    args.to_booleans(|row| {
        args.run.check_cancel().ok()?;
        let (whole, part) = (whole.get(row)?, part.get(row)?);
        let mut found = part
            .iter()
            .inspect(|_| guard::work(4 * whole.len()))
            .map(|value| whole.iter().any(|element| element.matches(value)));
        Some(if all { found.all(|found| found) } else { found.any(|found| found) })
    })
}

/// The elements of an array argument. Those of a constant are decoded once.
struct Elements<'a> {
    arrays: &'a Binaries,
    cursor: ArrayCursor<'a>,
    elements: Vec<Element<'a>>,
}

impl<'a> Elements<'a> {
    fn new(arrays: &'a Binaries) -> Self {
        Self { arrays, cursor: ArrayCursor::default(), elements: Vec::new() }
    }

    fn get(&mut self, row: usize) -> Option<&[Element<'a>]> {
        if !self.arrays.is_constant || self.elements.is_empty() {
            self.elements.clear();
            self.cursor.open(self.arrays.get(row)).ok()?;
            while let Some(element) = self.cursor.next_element().ok()? {
                self.elements.push(element);
            }
        }
        Some(&self.elements)
    }
}
