//! The clauses that UPDATE and DELETE share: the target table, FROM or USING, and WHERE.

use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_types::SqlError;

use super::from::check_duplicates;
use super::through_view::Written;
use super::{Binder, Place};
use crate::syntax::ast::{Alias, Expr as Syntax, Name, ObjectName, TableRef};
use crate::tree::{Expr, FromItem, RelId};

/// The rows that an UPDATE or a DELETE changes.
pub(super) struct Changed {
    pub(super) table: Arc<Table>,
    /// The relation that represents the old row.
    pub(super) rel: RelId,
    /// The target as the statement names it, which may be a view.
    pub(super) written: Written,
    /// The target's alias, or its name.
    pub(super) alias: Arc<str>,
    /// FROM of an UPDATE, USING of a DELETE.
    pub(super) others: Vec<FromItem>,
    /// The WHERE condition, combined with those of any views.
    pub(super) filter: Option<Expr>,
}

impl Binder<'_> {
    /// Binds the target, FROM or USING, and WHERE. `verb` is `update` or `delete from`.
    pub(super) fn changed(
        &mut self,
        verb: &str,
        name: &ObjectName,
        alias: Option<&Name>,
        others: &[TableRef],
        filter: Option<&Syntax>,
    ) -> Result<Changed, SqlError> {
        let written = self.written(name, verb)?;
        let alias = alias.map(|name| Alias { name: name.clone(), columns: Vec::new() });
        let target = written.scope(self, alias.as_ref())?;
        let alias = target.name.clone().unwrap_or_else(|| written.table.name.clone());
        let others = self.from(others)?;
        check_duplicates(std::slice::from_ref(&target), &self.level().items)?;
        self.level().items.insert(0, target);
        let filter = match filter {
            Some(filter) => Some(self.in_place(Place::Where, |this| this.condition(filter, "WHERE"))?),
            None => None,
        };
        let filter = written.filter(filter);
        Ok(Changed { table: written.table.clone(), rel: written.rel, written, alias, others, filter })
    }
}
