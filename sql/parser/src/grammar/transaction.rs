//! Transaction control.

use super::{Parsed, Parser};
use crate::ast::ObjectName;
use crate::ast::ddl::Utility;
use crate::utility::{IsolationLevel, PlainUtility, TransactionModes};

/// BEGIN, START TRANSACTION
pub(super) fn begin(p: &mut Parser<'_>) -> Parsed<Utility> {
    let start = p.eat_word("start");
    if start {
        p.expect_word("transaction")?;
    } else {
        p.skip(1);
        transaction_word(p);
    }
    let modes = transaction_modes(p, false)?;
    let Some(as_of) = super::time_travel::as_of_clause(p)? else { return Ok(Utility::Begin { modes, start }) };
    // The state at one time satisfies every isolation level.
    if modes.read_only == Some(false) {
        return p.unsupported("a READ WRITE transaction in the past", as_of.pos);
    }
    Ok(Utility::BeginInPast { as_of, start })
}

fn transaction_word(p: &mut Parser<'_>) {
    let _ = p.eat_word("work") || p.eat_word("transaction");
}

/// Parses transaction modes, separated by commas or spaces. If `required`, there must be at least one.
pub(super) fn transaction_modes(p: &mut Parser<'_>, required: bool) -> Parsed<TransactionModes> {
    let mut modes = TransactionModes::default();
    let mut any = false;
    loop {
        if p.eat_words(&["isolation", "level"]) {
            modes.isolation = Some(isolation_level(p)?);
        } else if p.eat_words(&["read", "only"]) {
            modes.read_only = Some(true);
        } else if p.eat_words(&["read", "write"]) {
            modes.read_only = Some(false);
        } else if p.eat_words(&["not", "deferrable"]) {
            modes.deferrable = Some(false);
        } else if p.eat_word("deferrable") {
            modes.deferrable = Some(true);
        } else if required && !any {
            return Err(p.unexpected());
        } else {
            return Ok(modes);
        }
        any = true;
        if p.is(',') {
            p.skip(1);
            if !matches!(p.word_ahead(0), Some("isolation" | "read" | "not" | "deferrable")) {
                return Err(p.unexpected());
            }
        }
    }
}

fn isolation_level(p: &mut Parser<'_>) -> Parsed<IsolationLevel> {
    if p.eat_words(&["read", "uncommitted"]) {
        return Ok(IsolationLevel::ReadUncommitted);
    }
    if p.eat_words(&["read", "committed"]) {
        return Ok(IsolationLevel::ReadCommitted);
    }
    if p.eat_words(&["repeatable", "read"]) {
        return Ok(IsolationLevel::RepeatableRead);
    }
    p.expect_word("serializable")?;
    Ok(IsolationLevel::Serializable)
}

/// `CONSTRAINTS { ALL | names } { DEFERRED | IMMEDIATE }`, after SET.
pub(super) fn set_constraints(p: &mut Parser<'_>) -> Parsed<Utility> {
    p.skip(1);
    let constraints = match p.eat_word("all") {
        true => None,
        false => Some(p.list(Parser::object_name)?),
    };
    let deferred = p.eat_word("deferred");
    if !deferred {
        p.expect_word("immediate")?;
    }
    let name = |name: ObjectName| name.parts.into_iter().map(|part| part.text.into_string()).collect();
    let constraints = constraints.map(|names| names.into_iter().map(name).collect());
    Ok(Utility::Plain(PlainUtility::SetConstraints { constraints, deferred }))
}

/// COMMIT, END, ROLLBACK, ABORT, ROLLBACK TO
pub(super) fn commit_or_rollback(p: &mut Parser<'_>) -> Parsed<Utility> {
    let commit = p.is_word("commit") || p.is_word("end");
    let named = p.is_word("commit") || p.is_word("rollback");
    p.skip(1);
    if named && p.eat_word("prepared") {
        let gid = p.text_constant()?.into_string();
        return Ok(Utility::Plain(if commit {
            PlainUtility::CommitPrepared(gid)
        } else {
            PlainUtility::RollbackPrepared(gid)
        }));
    }
    transaction_word(p);
    if !commit && p.eat_word("to") {
        p.eat_word("savepoint");
        return Ok(Utility::RollbackTo(p.name()?));
    }
    let mut chain = false;
    if p.eat_word("and") {
        chain = !p.eat_word("no");
        p.expect_word("chain")?;
    }
    Ok(Utility::Plain(if commit { PlainUtility::Commit { chain } } else { PlainUtility::Rollback { chain } }))
}
