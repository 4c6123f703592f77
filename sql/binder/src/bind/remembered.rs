//! View expansion. A view is stored as text, together with the OIDs and column positions that its names referred to.
//! Later renames and new columns therefore do not affect it.
//!
//! ```text
//!   CREATE VIEW v AS SELECT a FROM t     text   SELECT a FROM public.t
//!                                        reads  public.t = 16385, its columns 0 a, 1 b
//!   ALTER TABLE t RENAME a TO x          the text is bound as before: 16385 has a column 0, which the text calls a
//!   ALTER TABLE t ADD COLUMN c           the text does not see c
//! ```

use std::sync::Arc;

use cairn_sql_catalog::schema::{Relation, View, ViewRead};
use cairn_sql_types::{SqlError, SqlState};

use super::Binder;
use super::scope::ScopeItem;
use crate::syntax::ast::{Alias, Name, ObjectName, Statement};
use crate::tree::{FromItem, Query};

impl Binder<'_> {
    /// Records a relation that the view being defined depends on.
    pub(super) fn remember(&mut self, relation: &Relation, schema: &Arc<str>) {
        let (_, name, oid) = relation.identity();
        if self.reads.iter().any(|read| read.oid == oid) {
            return;
        }
        let columns = match relation {
            Relation::Table(table) => table.live_columns().map(|(at, column)| (at, column.name.clone())).collect(),
            Relation::View(view) => view.columns.iter().enumerate().map(|(at, (name, _))| (at, name.clone())).collect(),
            _ => Vec::new(),
        };
        self.reads.push(ViewRead { schema: schema.clone(), name, oid, columns, by_key: false });
    }

    /// Returns the relation that a name referred to when the view being expanded was defined.
    pub(super) fn remembered(&self, name: &ObjectName) -> Option<ViewRead> {
        let [.., schema, relation] = name.parts.as_slice() else { return None };
        let reads = self.meaning.as_ref()?;
        reads.iter().find(|read| *read.schema == *schema.text && *read.name == *relation.text).cloned()
    }

    /// Binds a relation under the relation and column names that the view's text uses.
    pub(super) fn remembered_item(
        &mut self,
        read: &ViewRead,
        name: &ObjectName,
        alias: Option<&Alias>,
    ) -> Result<(FromItem, ScopeItem), SqlError> {
        let relation = self.catalog.relation_by_oid(read.oid).cloned().ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{}\" does not exist", name.display()))
        })?;
        let own = Alias { name: Name { text: (&*read.name).into(), pos: name.pos() }, columns: Vec::new() };
        let (item, mut scope) = self.relation_item(&relation, name, Some(&own))?;
        if let Relation::Table(_) | Relation::View(_) = relation {
            // Match columns by position, and restore their old names and order.
            let position = |column: &super::scope::ScopeColumn| match (&relation, &column.source) {
                (_, Some((_, number))) => usize::try_from(*number - 1).ok(),
                _ => None,
            };
            let mut known = Vec::with_capacity(read.columns.len());
            for (at, name) in &read.columns {
                if let Some(column) = scope.columns.iter().find(|column| position(column) == Some(*at)) {
                    known.push(super::scope::ScopeColumn { name: name.clone(), ..column.clone() });
                }
            }
            scope.columns = known;
        }
        match alias {
            None => {
                scope.schema = Some(read.schema.clone());
                scope.original = None;
            }
            Some(alias) => {
                scope.name = Some(Arc::from(&*alias.name.text));
                for (column, name) in scope.columns.iter_mut().zip(&alias.columns) {
                    column.name = Arc::from(&*name.text);
                }
            }
        }
        Ok((item, scope))
    }

    /// Binds a view's query, with no enclosing query visible.
    pub(crate) fn view_query(&mut self, view: &View) -> Result<Query, SqlError> {
        let (text, reads) = match &view.source {
            Some(source) => (&source.text, Some(source.reads.clone())),
            None => (&view.query, None),
        };
        let parsed = crate::parse::parse_statements(text)?;
        let [located] = parsed.as_slice() else { return Err(SqlError::internal("a view is one query")) };
        let Statement::Query(syntax) = &located.statement else {
            return Err(SqlError::internal("a view is a query"));
        };
        let outer = std::mem::replace(&mut self.meaning, reads);
        let rewrites = self.rewrites.take();
        let query = self.isolated(|this| this.query(syntax));
        self.rewrites = rewrites;
        self.meaning = outer;
        query
    }
}
