//! TABLESAMPLE, rewritten as a subquery on the table.

use cairn_sql_catalog::schema::Relation;
use cairn_sql_types::{SqlError, SqlState};

use super::{bind_cte_item, bind_subquery_item};
use crate::bind::namespace::find_relation;
use crate::bind::scope::ScopeItem;
use crate::bind::{Binder, error_at};
use crate::tree::FromItem;
use cairn_sql_parser::ast::{self, Alias, Call, ExprKind, TableRef};

/// Binds TABLESAMPLE as `SELECT * FROM t WHERE cairn_sampled(percent, seed, ROW(t.*))`, or for `system_rows` as
/// `SELECT * FROM t ORDER BY random() LIMIT size`.
#[inline(never)]
pub(super) fn bind_sample_item(
    binder: &mut Binder<'_>,
    sample: &ast::Sample,
    table: &TableRef,
    visible: &[ScopeItem],
) -> Result<(FromItem, ScopeItem), SqlError> {
    use cairn_sql_parser::ast::{Name, Query, TableRefKind, Target};
    let method = &sample.method;
    let name = &sample.table;
    let with = name.parts.len() == 1 && bind_cte_item(binder, name, None)?.is_some();
    if with || matches!(find_relation(binder, name)?, Some(Relation::View(_))) {
        let message = "TABLESAMPLE clause can only be applied to tables and materialized views";
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, name.pos()));
    }
    let has_size = &*method.text == "system_rows" && binder.catalog.has_extension(Some("tsm_system_rows"));
    if !has_size && !matches!(&*method.text, "bernoulli" | "system") {
        let message = format!("tablesample method {} does not exist", method.text);
        return Err(error_at(SqlState::UNDEFINED_OBJECT, message, method.pos));
    }
    let [amount] = sample.args.as_slice() else {
        let message = format!("tablesample method {} requires 1 argument, not {}", method.text, sample.args.len());
        return Err(error_at(SqlState::of(b"2202H"), message, method.pos));
    };
    let pos = method.pos;
    if has_size && sample.seed.is_some() {
        let message = "tablesample method system_rows does not support REPEATABLE";
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, pos));
    }
    let own = Name { text: sample.table.last().into(), pos };
    let seed = sample.seed.clone().unwrap_or(ast::Expr { kind: ExprKind::Null, pos });
    let row = match &sample.seed {
        Some(_) => {
            ExprKind::Row { items: vec![ast::Expr { kind: ExprKind::Star(vec![own.clone()]), pos }], explicit: true }
        }
        None => ExprKind::Row { items: Vec::new(), explicit: true },
    };
    let call = |name: &str, args: Vec<ast::Expr>| ast::Expr {
        kind: ExprKind::Call(Box::new(Call::plain(name, args, pos))),
        pos,
    };
    let inner = TableRef { kind: TableRefKind::Table(sample.table.clone()), alias: None, lateral: false, pos };
    let star = Target { expr: ast::Expr { kind: ExprKind::Star(Vec::new()), pos }, alias: None, label: (0, 0) };
    let select = ast::Select {
        targets: vec![star],
        from: vec![inner],
        filter: (!has_size).then(|| call("cairn_sampled", vec![amount.clone(), seed, ast::Expr { kind: row, pos }])),
        ..ast::Select::empty()
    };
    let query = Query {
        with: None,
        body: ast::Body::Select(Box::new(select)),
        order_by: Vec::from_iter(has_size.then(|| ast::SortBy {
            expr: call("random", Vec::new()),
            descending: false,
            nulls_first: false,
        })),
        limit: has_size.then(|| call("cairn_sample_size", vec![amount.clone()])),
        with_ties: false,
        offset: None,
        locking: Vec::new(),
        pos,
    };
    let alias = table.alias.clone().unwrap_or(Alias { name: own, columns: Vec::new() });
    let named = TableRef { alias: Some(alias), ..table.clone() };
    bind_subquery_item(binder, &query, &named, visible)
}
