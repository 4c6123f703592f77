//! Some tools copy a table at a slot's snapshot in `ctid` ranges, up to the table's last page. Cairn derives a `ctid`
//! from the row's key, so such a copy would silently omit rows.

use cairn_sql_exec::backend::Backend;
use cairn_sql_types::SqlError;
use cairn_sql_types::lexer::token::{Token, TokenKind};
use cairn_sql_types::lexer::tokenize;

/// Fails with 0A000 if a statement names `ctid` at the snapshot of a slot. Any use can express a range, for example
/// through a cast, an alias or a list of values.
#[inline(never)]
pub fn refuse_ctid_range(backend: &Backend, text: &str) -> Result<(), SqlError> {
    let snapshot = backend.state.active_ref().and_then(|active| active.txn.exported());
    if snapshot.is_some_and(|snapshot| backend.core.slots().has_snapshot(snapshot.newest().at))
        && tokenize(text).is_ok_and(|tokens| tokens.iter().any(is_ctid))
    {
        return Err(SqlError::unsupported("using ctid at the snapshot of a replication slot")
            .hint("Copy the whole table, or ranges of its primary key."));
    }
    Ok(())
}

fn is_ctid(token: &Token) -> bool {
    matches!(&token.kind, TokenKind::Word(name) | TokenKind::Quoted(name) if &**name == "ctid")
}
