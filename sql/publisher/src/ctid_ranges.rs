//! Some tools copy a table at a slot's snapshot in `ctid` ranges, up to the table's last page. Cairn derives a `ctid`
//! from the row's key, so such a copy would silently omit rows.

use cairn_sql_binder::ddl::Ddl;
use cairn_sql_binder::tree::{Expr, Query, Statement};
use cairn_sql_binder::utility::{Copy, CopySource, Utility};
use cairn_sql_exec::backend::Backend;
use cairn_sql_types::SqlError;
use cairn_sql_types::functions::row_address::{ADDRESS, KEY};
use cairn_sql_types::lexer::token::{Token, TokenKind};
use cairn_sql_types::lexer::tokenize;

/// Fails with 0A000 if a statement uses `ctid` at the snapshot of a slot. Any use can express a range, for example
/// through a cast, an alias or a list of values.
#[inline(never)]
pub fn refuse_ctid_range(backend: &Backend, text: &str, statement: &Statement) -> Result<(), SqlError> {
    let snapshot = backend.state.active_ref().and_then(|active| active.txn.exported());
    if snapshot.is_some_and(|snapshot| backend.core.slots().has_snapshot(snapshot.newest().at))
        && (tokenize(text).is_ok_and(|tokens| tokens.iter().any(is_ctid)) || expands_to_ctid(statement))
    {
        return Err(SqlError::unsupported("using ctid at the snapshot of a replication slot")
            .hint("Copy the whole table, or ranges of its primary key."));
    }
    Ok(())
}

fn is_ctid(token: &Token) -> bool {
    matches!(&token.kind, TokenKind::Word(name) | TokenKind::Quoted(name) if &**name == "ctid")
}

/// Returns whether `ctid` occurs in the bound tree, which includes views, policies and inlined functions.
fn expands_to_ctid(statement: &Statement) -> bool {
    let uses_in = |query: &Query| count_uses(&Statement::Query(Box::new(query.clone())));
    match statement {
        Statement::Utility(utility) => match &**utility {
            Utility::Copy(Copy { source: CopySource::Query(query), .. }) => uses_in(query) > 0,
            // The binder adds one use for WHERE CURRENT OF.
            Utility::Declare { query, rows_of, .. } => uses_in(query) > usize::from(rows_of.is_some()),
            _ => false,
        },
        Statement::Ddl(ddl) => matches!(&**ddl, Ddl::CreateTableAs { query: Some(query), .. } if uses_in(query) > 0),
        _ => count_uses(statement) > 0,
    }
}

/// Counts the uses of `ctid`. WHERE CURRENT OF is bound as one, but cannot omit rows.
fn count_uses(statement: &Statement) -> usize {
    let (mut uses, mut has_current_of) = (0, false);
    statement.for_each_expr(&mut |expr| {
        if let Expr::Call { function, .. } = expr {
            uses += usize::from(function.name == ADDRESS.name || function.name == KEY.name);
            has_current_of |= function.name == "current_row";
        }
    });
    if has_current_of { 0 } else { uses }
}
