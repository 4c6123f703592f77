//! Flattens FROM into a list of tables and conditions for nested-loop joins.

use std::sync::Arc;

use cairn_sql_binder::tree::{Expr, FromItem, JoinKind, RelId};
use cairn_sql_catalog::schema::{SystemRelation, SystemRows, Table};
use cairn_sql_catalog::system::activity::shows_sessions;

use super::NotShort;

/// One table of a flattened FROM.
pub(crate) struct Item<'e> {
    pub(crate) rel: RelId,
    pub(crate) table: &'e Arc<Table>,
    pub(crate) alias: &'e Arc<str>,
    /// Set if the table is the right side of a LEFT JOIN.
    pub(crate) left: Option<LeftJoin<'e>>,
}

/// The ON conditions of a LEFT JOIN, and the relations that must be joined before it.
pub(crate) struct LeftJoin<'e> {
    pub(crate) on: Vec<&'e Expr>,
    pub(crate) after: Vec<RelId>,
}

/// FROM as a list of tables and the conditions on all of them.
#[derive(Default)]
pub(crate) struct Flat<'e> {
    pub(crate) items: Vec<Item<'e>>,
    /// Set instead of `items` if FROM is a system view of session state.
    pub(crate) listed: Option<(RelId, &'static SystemRelation)>,
    pub(crate) conjuncts: Vec<&'e Expr>,
}

/// Returns whether the relation is small and the session can produce its rows on any core.
fn is_listed(relation: &SystemRelation) -> bool {
    matches!(relation.rows, SystemRows::Session) && !shows_sessions(relation)
}

impl<'e> Flat<'e> {
    /// Flattens FROM and WHERE.
    pub(crate) fn new(from: &'e [FromItem], filter: Option<&'e Expr>) -> Result<Self, NotShort> {
        let mut flat = Self::default();
        match from {
            [FromItem::System { rel, relation }] if is_listed(relation) => flat.listed = Some((*rel, relation)),
            _ => from.iter().try_for_each(|item| flat.add(item))?,
        }
        if let Some(filter) = filter {
            flat.conjuncts.extend(filter.conjuncts());
        }
        Ok(flat)
    }

    fn add(&mut self, item: &'e FromItem) -> Result<(), NotShort> {
        match item {
            FromItem::Table { rel, table, alias } => {
                self.items.push(Item { rel: *rel, table, alias, left: None });
                Ok(())
            }
            FromItem::Join { kind, left, right, on } => self.join(*kind, left, right, on.as_ref()),
            FromItem::System { .. } => Err(NotShort("a system relation")),
            FromItem::Sequence { .. } => Err(NotShort("a sequence as a table")),
            FromItem::File { .. } => Err(NotShort("a file")),
            FromItem::Subquery { .. } => Err(NotShort("a subquery in FROM")),
            FromItem::Cte { .. } => Err(NotShort("WITH")),
            FromItem::Function { .. } => Err(NotShort("a function in FROM")),
        }
    }

    fn join(
        &mut self,
        kind: JoinKind,
        left: &'e FromItem,
        right: &'e FromItem,
        on: Option<&'e Expr>,
    ) -> Result<(), NotShort> {
        let (left, right) = match kind {
            JoinKind::Right => (right, left),
            JoinKind::Full => return Err(NotShort("FULL JOIN")),
            _ => (left, right),
        };
        let before = self.items.len();
        self.add(left)?;
        match kind {
            JoinKind::Inner | JoinKind::Cross => {
                self.add(right)?;
                self.conjuncts.extend(on.into_iter().flat_map(Expr::conjuncts));
                Ok(())
            }
            _ => {
                let FromItem::Table { rel, table, alias } = right else {
                    return Err(NotShort("an outer join with more than one table on its inner side"));
                };
                let after = self.items[before..].iter().map(|item| item.rel).collect();
                let conditions = on.into_iter().flat_map(Expr::conjuncts).collect();
                let left = Some(LeftJoin { on: conditions, after });
                self.items.push(Item { rel: *rel, table, alias, left });
                Ok(())
            }
        }
    }
}
