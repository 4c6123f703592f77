//! The buffered result of a distributed query, as a query that the session runs in its place.

use std::sync::Arc;

use cairn_sql_binder::tree::{Body, Distinct, Expr, FromItem, OutputColumn, Query, RelId, Select, Target};
use cairn_sql_exec::execute::row_buffer::{BufferedResult, RowBuffer};

/// Returns a query for these rows, in their order.
pub(super) fn query_over(rows: RowBuffer, columns: &[OutputColumn]) -> Query {
    let (rel, file) = (RelId(0), Arc::new(BufferedResult::new("distributed result", columns, rows)));
    let targets = columns.iter().enumerate().map(|(at, column)| Expr::Column(rel, at, column.ty));
    let select = Select {
        from: vec![FromItem::File { rel, file }],
        filter: None,
        grouping: None,
        having: None,
        windows: Vec::new(),
        targets: targets.map(|expr| Target { expr, hidden: false }).collect(),
        distinct: Distinct::No,
    };
    Query {
        with: Vec::new(),
        body: Body::Select(Box::new(select)),
        order_by: Vec::new(),
        limit: None,
        with_ties: false,
        offset: None,
        locking: Vec::new(),
        columns: columns.to_vec(),
    }
}
