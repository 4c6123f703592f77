//! Forms of the distances between vectors. A constant is decoded once, and the rows into one reused buffer.

use cairn_sql_types::packed::vector::{Metric, Vector, is_vector};
use cairn_sql_types::{Datum, TypeId};

use super::{Args, Column, Compute};
use crate::opaque;

pub(super) fn of(name: &str, args: &[TypeId]) -> Option<Compute> {
    if !matches!(args, [a, b] if is_vector(*a) && a == b) {
        return None;
    }
    let compute: Compute = match name {
        "<->" => |args| distances(args, Metric::L2),
        "<#>" => |args| distances(args, Metric::NegativeInnerProduct),
        "<=>" => |args| distances(args, Metric::Cosine),
        "<+>" => |args| distances(args, Metric::L1),
        "inner_product" => |args| distances(args, Metric::InnerProduct),
        _ => return None,
    };
    Some(compute)
}

fn distances(args: &Args<'_>, metric: Metric) -> Option<Column> {
    let columns = [args.binaries(0)?, args.binaries(1)?];
    let (mut vectors, mut is_first) = ([Vector::empty(args.types[0]), Vector::empty(args.types[1])], true);
    args.to_datums(|row| {
        for (vector, column) in vectors.iter_mut().zip(&columns).filter(|(_, column)| is_first || !column.is_constant) {
            vector.read(opaque::packed(column.get(row))?);
        }
        is_first = false;
        metric.between(&vectors[0], &vectors[1]).ok().map(Datum::Float8)
    })
}
