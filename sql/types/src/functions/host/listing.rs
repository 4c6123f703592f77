//! Set-returning catalog functions for object options and partitions.

use crate::datum::Datum;
use crate::error::SqlError;
use crate::functions::declare::functions;
use crate::kernel::{Body, EvalContext};
use crate::ty::TypeId;

/// Expands an array of `name=value` strings into rows.
fn options(_: &EvalContext<'_>, args: &[Datum]) -> Result<Vec<Vec<Datum>>, SqlError> {
    let Some(Datum::Array(options)) = args.first() else { return Ok(Vec::new()) };
    let row = |option: &Datum| match option {
        Datum::Text(option) => Some(match option.split_once('=') {
            Some((name, value)) => vec![Datum::text(name), Datum::text(value)],
            None => vec![Datum::text(&**option), Datum::Null],
        }),
        _ => None,
    };
    Ok(options.elements.iter().filter_map(row).collect())
}

const OPTION: &[(&str, TypeId)] = &[("option_name", TypeId::TEXT), ("option_value", TypeId::TEXT)];

/// No table has partitions.
const NO_TREE: Body = Body::Set(
    |_, _| Ok(Vec::new()),
    &[
        ("relid", TypeId::REGCLASS),
        ("parentrelid", TypeId::REGCLASS),
        ("isleaf", TypeId::BOOL),
        ("level", TypeId::INT4),
    ],
);

functions! {
    2289 pg_options_to_table(TEXT_ARRAY) -> RECORD [stable] = Body::Set(options, OPTION);
    3423 pg_partition_tree(REGCLASS) -> RECORD [volatile] = NO_TREE;
}
