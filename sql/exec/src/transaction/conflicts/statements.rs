//! The client's statements in the running transaction, so that a failed read can be traced to one of them.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::Utility;
use cairn_sql_catalog::Oid;

use crate::backend::Backend;
use crate::cumulative::truncate;
use crate::plan::portable::PortableStatement;
use crate::plan::prepared::Prepared;

/// A list with this many statements, or with this much text, replaces its last entry instead of growing.
const STATEMENTS_MAX: usize = 256;
const TEXT_BYTES_MAX: usize = 64 << 10;

/// A client's statement, and the role that ran it.
#[derive(Clone)]
pub(super) struct Listed {
    pub(super) prepared: Rc<Prepared>,
    pub(super) role: Oid,
}

/// The statement to which a conflict is attributed.
#[derive(Clone)]
pub(super) enum Suspect {
    /// It has made the read.
    Reader(Listed),
    /// It is the first that has used the table. Another one may have made the read.
    FirstUser(Listed),
    /// It has failed.
    Failed(Listed),
}

impl Suspect {
    pub(super) fn statement(&self) -> &Listed {
        let (Self::Reader(statement) | Self::FirstUser(statement) | Self::Failed(statement)) = self;
        statement
    }
}

#[derive(Default)]
pub(super) struct StatementList {
    /// The statements that ran on other cores, before those in `entries`.
    moved: Vec<Arc<PortableStatement>>,
    /// Each statement, with the position of its first read.
    entries: Vec<(Listed, usize)>,
    text_bytes: usize,
    /// The entries from this one on have unreliable positions, because statements are missing or have been replayed.
    first_inexact: Option<usize>,
}

impl StatementList {
    #[inline]
    pub(super) fn clear(&mut self) {
        self.moved.clear();
        self.entries.clear();
        (self.text_bytes, self.first_inexact) = (0, None);
    }

    #[inline]
    pub(super) fn push(&mut self, prepared: &Rc<Prepared>, role: Oid, position: usize) {
        if self.last().is_some_and(|last| Rc::ptr_eq(&last.prepared, prepared) && last.role == role) {
            return;
        }
        if self.entries.len() >= STATEMENTS_MAX || self.text_bytes > TEXT_BYTES_MAX {
            self.entries.pop();
            self.first_inexact.get_or_insert(self.entries.len().saturating_sub(1));
        }
        let prepared =
            if prepared.text.len() > TEXT_BYTES_MAX { without_plan(&prepared.text) } else { prepared.clone() };
        self.text_bytes += prepared.text.len();
        self.entries.push((Listed { prepared, role }, position));
    }

    pub(super) fn set_moved(&mut self, statements: impl Iterator<Item = Arc<PortableStatement>>) {
        self.clear();
        self.moved.extend(statements.take(STATEMENTS_MAX));
    }

    pub(super) fn forget_positions(&mut self) {
        self.first_inexact = Some(0);
    }

    pub(super) fn positions(&self) -> Vec<usize> {
        self.entries.iter().map(|(_, position)| *position).collect()
    }

    #[inline]
    pub(super) fn last(&self) -> Option<&Listed> {
        self.entries.last().map(|(statement, _)| statement)
    }

    /// Returns the statement with this text.
    pub(super) fn with_text(&self, backend: &Backend, text: &str) -> Listed {
        let listed = self.all(backend).into_iter().find(|it| *it.prepared.text == *text);
        listed.unwrap_or_else(|| unlisted(backend, text))
    }

    /// Returns the statement that is running or has failed.
    pub(super) fn failed(&self, backend: &Backend) -> Suspect {
        Suspect::Failed(self.last().cloned().unwrap_or_else(|| unlisted(backend, &backend.activity.query.borrow())))
    }

    /// Returns the statement that has made the read at `position`, of one of `tables`.
    pub(super) fn reader(&self, backend: &Backend, position: Option<usize>, tables: &[Oid]) -> Suspect {
        let at = position.and_then(|position| self.entries.iter().rposition(|(_, start)| *start <= position));
        let exact = at.filter(|at| self.first_inexact.is_none_or(|first| *at < first)).map(|at| &self.entries[at].0);
        // A commit adds the reads of suspended queries.
        if let Some(exact) = exact.filter(|it| !is_commit(&it.prepared)) {
            return Suspect::Reader(exact.clone());
        }
        let mut users = self.all(backend);
        users.retain(|it| it.prepared.tables().iter().any(|used| tables.contains(&used.table)));
        // The target of an INSERT is read only by key, under a lock.
        let first = users.iter().find(|it| !inserts_into(&it.prepared, tables)).or(users.first());
        first.map_or_else(|| self.failed(backend), |first| Suspect::FirstUser(first.clone()))
    }

    fn all(&self, backend: &Backend) -> Vec<Listed> {
        let role = backend.activity.role.get();
        let moved = self.moved.iter().map(|portable| Listed { prepared: portable.instantiate(backend), role });
        moved.chain(self.entries.iter().map(|(statement, _)| statement.clone())).collect()
    }
}

/// Describes a statement whose role is unknown. It belongs to the login role, whose client has sent it.
fn unlisted(backend: &Backend, text: &str) -> Listed {
    Listed { prepared: without_plan(text), role: backend.activity.role.get() }
}

#[cold]
fn without_plan(text: &str) -> Rc<Prepared> {
    Rc::new(Prepared::new(truncate(text).into(), None, 0))
}

fn is_commit(prepared: &Prepared) -> bool {
    matches!(prepared.statement(), Some(Statement::Utility(utility)) if matches!(**utility, Utility::Commit { .. }))
}

fn inserts_into(prepared: &Prepared, tables: &[Oid]) -> bool {
    matches!(prepared.statement(), Some(Statement::Insert(insert)) if tables.contains(&insert.table.oid))
}
