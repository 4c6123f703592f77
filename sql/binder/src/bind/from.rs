//! The FROM clause: tables, views, subqueries, functions, CTEs and joins.
//!
//! Binding an item yields a [`FromItem`] for the executor and the [`ScopeItem`]s through which expressions refer to its
//! columns.

use std::sync::Arc;

use cairn_sql_catalog::rights::Privileges;
use cairn_sql_catalog::schema::{Column, Oid, Relation, Sequence, SystemRelation, Table, View};
use cairn_sql_catalog::system::activity::{LOCKS, shows_sessions};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::query::QueryMode;
use super::scope::{Open, ScopeColumn, ScopeItem};
use super::{Binder, at};
use crate::syntax::ast::{Alias, ObjectName, Query as QuerySyntax, TableRef, TableRefKind};
use crate::tree::{Expr, FromItem, OutputColumn, RelId, Subquery};

impl Binder<'_> {
    /// Binds a FROM list and makes its items visible in the current query level.
    pub(crate) fn from(&mut self, refs: &[TableRef]) -> Result<Vec<FromItem>, SqlError> {
        let mut items = Vec::with_capacity(refs.len());
        let mut visible: Vec<ScopeItem> = Vec::new();
        for table in refs {
            let (item, scope) = self.table_ref(table, &visible)?;
            check_duplicates(&visible, &scope)?;
            items.push(item);
            visible.extend(scope);
        }
        self.level().items = visible;
        self.level().hidden.clear();
        Ok(items)
    }

    /// Binds one FROM item. `visible` lists the preceding items, for LATERAL references.
    pub(crate) fn table_ref(
        &mut self,
        table: &TableRef,
        visible: &[ScopeItem],
    ) -> Result<(FromItem, Vec<ScopeItem>), SqlError> {
        self.stack.check()?;
        match &table.kind {
            TableRefKind::Table(name) => {
                self.named_item(name, table.alias.as_ref()).map(|(item, scope)| (item, vec![scope]))
            }
            TableRefKind::Query(query) => {
                self.query_item(query, table, visible).map(|(item, scope)| (item, vec![scope]))
            }
            TableRefKind::Function { calls, ordinality } => {
                self.function_item(calls, *ordinality, table, visible).map(|(item, scope)| (item, vec![scope]))
            }
            TableRefKind::Sample(sample) => {
                self.sample_item(sample, table, visible).map(|(item, scope)| (item, vec![scope]))
            }
            TableRefKind::Join(join) => self.join(join, table.alias.as_ref(), visible),
        }
    }

    /// Runs `bind` with the preceding FROM items visible if `lateral`, and hidden otherwise.
    pub(crate) fn with_siblings<T>(
        &mut self,
        visible: &[ScopeItem],
        lateral: bool,
        bind: impl FnOnce(&mut Self) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let level = self.level();
        let outer_items = std::mem::take(&mut level.items);
        let outer_hidden = std::mem::take(&mut level.hidden);
        if lateral {
            level.items = visible.to_vec();
            level.hidden = outer_hidden.clone();
        } else {
            level.hidden = visible.to_vec();
        }
        let result = bind(self);
        let level = self.level();
        level.items = outer_items;
        level.hidden = outer_hidden;
        result
    }

    /// Binds a name as a CTE, table, view, sequence or system relation.
    fn named_item(&mut self, name: &ObjectName, alias: Option<&Alias>) -> Result<(FromItem, ScopeItem), SqlError> {
        if name.parts.len() == 1
            && let Some(found) = self.cte_item(name, alias)?
        {
            return Ok(found);
        }
        if let Some(read) = self.remembered(name) {
            return self.remembered_item(&read, name, alias);
        }
        let relation = self.relation(name).map_err(|error| self.explain_missing(error, name))?.clone();
        self.note_relation_name(&relation, name);
        self.relation_item(&relation, name, alias)
    }

    /// Binds a resolved relation, after checking the SELECT privilege.
    pub(super) fn relation_item(
        &mut self,
        relation: &Relation,
        name: &ObjectName,
        alias: Option<&Alias>,
    ) -> Result<(FromItem, ScopeItem), SqlError> {
        self.check_access(relation, Privileges::SELECT)?;
        let (item, scope) = match relation {
            Relation::Table(table) => self.table_item(table, alias),
            Relation::View(view) => self.view_item(view, alias),
            Relation::Sequence(sequence) => self.sequence_item(sequence, alias),
            Relation::System(relation) => self.system_item(relation, alias),
            Relation::Index(..) | Relation::PrimaryKey(_) => {
                let message = format!("\"{}\" is an index", name.last());
                Err(at(SqlState::WRONG_OBJECT_TYPE, message, name.pos()))
            }
        }?;
        self.note_read(relation, &item);
        Ok((item, scope))
    }

    /// Adds PostgreSQL's detail and hint to the error for a forward reference to a CTE.
    fn explain_missing(&self, error: SqlError, name: &ObjectName) -> SqlError {
        let later = self.levels.iter().flat_map(|level| &level.later_ctes).any(|later| **later == *name.last());
        if !later || name.parts.len() > 1 {
            return error;
        }
        let detail = format!(
            "There is a WITH item named \"{}\", but it cannot be referenced from this part of the query.",
            name.last()
        );
        error.detail(detail).hint("Use WITH RECURSIVE, or re-order the WITH items to remove forward references.")
    }

    /// While a view is being defined, records the dependency on a relation and qualifies its name in the stored text.
    fn note_relation_name(&mut self, relation: &Relation, name: &ObjectName) {
        let schema = match relation {
            Relation::Table(table) => table.schema,
            Relation::View(view) => view.schema,
            Relation::Sequence(sequence) => sequence.schema,
            Relation::System(_) | Relation::Index(..) | Relation::PrimaryKey(_) => return,
        };
        let Some(schema) = self.catalog.schema_by_oid(schema).map(|schema| schema.name.clone()) else { return };
        if self.rewrites.is_some() {
            self.remember(relation, &schema);
        }
        if name.parts.len() == 1
            && let Some(rewrites) = &mut self.rewrites
        {
            rewrites.push((name.pos(), name.pos(), format!("{}.", quote_ident(&schema))));
        }
    }

    fn table_item(&mut self, table: &Arc<Table>, alias: Option<&Alias>) -> Result<(FromItem, ScopeItem), SqlError> {
        if table.materialized().is_some_and(|query| !query.populated) && self.rewrites.is_none() {
            let message = format!("materialized view \"{}\" has not been populated", table.name);
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .hint("Use the REFRESH MATERIALIZED VIEW command."));
        }
        self.touch(table.oid, false);
        let rel = self.new_rel();
        let scope = self.table_scope(table, rel, alias)?;
        let shown = scope.name.clone().unwrap_or_else(|| table.name.clone());
        Ok((FromItem::Table { rel, table: table.clone(), alias: shown }, scope))
    }

    fn type_of_column(&self, column: &Column) -> Type {
        match column.domain {
            Some(domain) if column.notes.collation.is_none() => self.declared_as(column.ty, domain),
            _ => column.value(),
        }
    }

    /// Returns the scope item of a table.
    pub(crate) fn table_scope(
        &self,
        table: &Arc<Table>,
        rel: RelId,
        alias: Option<&Alias>,
    ) -> Result<ScopeItem, SqlError> {
        let columns = table.columns.iter().enumerate().filter(|(_, column)| !column.dropped);
        let columns = columns
            .map(|(index, column)| ScopeColumn {
                name: column.name.clone(),
                expr: Expr::Column(rel, index, self.type_of_column(column)),
                source: Some((table.oid, index as i16 + 1)),
            })
            .collect();
        let mut scope = self.scope_item(rel, &table.name, Some(table.schema), columns, alias)?;
        scope.table = Some(table.oid);
        Ok(scope)
    }

    /// Builds a scope item and applies the table and column aliases.
    pub(crate) fn scope_item(
        &self,
        rel: RelId,
        own_name: &Arc<str>,
        schema: Option<Oid>,
        columns: Vec<ScopeColumn>,
        alias: Option<&Alias>,
    ) -> Result<ScopeItem, SqlError> {
        let schema = schema.and_then(|oid| self.catalog.schema_by_oid(oid)).map(|schema| schema.name.clone());
        let mut scope = ScopeItem {
            name: Some(own_name.clone()),
            schema: if alias.is_none() { schema } else { None },
            original: alias.map(|_| own_name.clone()),
            columns,
            qualified: true,
            unqualified: true,
            rel: Some(rel),
            table: None,
            scalar_function: false,
            missable: false,
        };
        let Some(alias) = alias else { return Ok(scope) };
        scope.name = Some(Arc::from(&*alias.name.text));
        if alias.columns.len() > scope.columns.len() {
            let message = format!(
                "table \"{}\" has {} columns available but {} columns specified",
                alias.name.text,
                scope.columns.len(),
                alias.columns.len()
            );
            return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
        }
        for (column, name) in scope.columns.iter_mut().zip(&alias.columns) {
            column.name = Arc::from(&*name.text);
        }
        Ok(scope)
    }

    fn system_item(
        &mut self,
        relation: &'static SystemRelation,
        alias: Option<&Alias>,
    ) -> Result<(FromItem, ScopeItem), SqlError> {
        self.flags.system = true;
        self.flags.sequences |= relation.name.starts_with("pg_sequence");
        self.flags.sessions |= shows_sessions(relation);
        self.flags.clusters |= cairn_sql_catalog::system::cluster::ASKED.contains(&relation.name);
        self.flags.sizes |= cairn_sql_catalog::functions::size::tells_sizes(relation.name);
        self.flags.locks |= relation.name == LOCKS;
        self.flags.waits |= [LOCKS, cairn_sql_catalog::system::activity::ACTIVITY].contains(&relation.name);
        self.flags.shares |= relation.name == cairn_sql_catalog::system::cluster::SHARES;
        let rel = self.new_rel();
        let columns = relation.columns.iter().enumerate();
        let columns = columns
            .map(|(index, (name, ty))| ScopeColumn {
                name: Arc::from(*name),
                expr: Expr::Column(rel, index, Type::plain(*ty)),
                source: Some((relation.oid, index as i16 + 1)),
            })
            .collect();
        let mut scope = self.scope_item(rel, &Arc::from(relation.name), Some(relation.schema), columns, alias)?;
        scope.table = Some(relation.oid);
        Ok((FromItem::System { rel, relation }, scope))
    }

    fn sequence_item(
        &mut self,
        sequence: &Arc<Sequence>,
        alias: Option<&Alias>,
    ) -> Result<(FromItem, ScopeItem), SqlError> {
        self.flags.sequences = true;
        let rel = self.new_rel();
        let columns = [("last_value", TypeId::INT8), ("log_cnt", TypeId::INT8), ("is_called", TypeId::BOOL)];
        let columns = columns
            .iter()
            .enumerate()
            .map(|(index, (name, ty))| ScopeColumn {
                name: Arc::from(*name),
                expr: Expr::Column(rel, index, Type::plain(*ty)),
                source: Some((sequence.oid, index as i16 + 1)),
            })
            .collect();
        let scope = self.scope_item(rel, &sequence.name, Some(sequence.schema), columns, alias)?;
        Ok((FromItem::Sequence { rel, sequence: sequence.clone() }, scope))
    }

    /// Binds a view as a subquery. The enclosing query is not visible to it.
    fn view_item(&mut self, view: &Arc<View>, alias: Option<&Alias>) -> Result<(FromItem, ScopeItem), SqlError> {
        if self.views.contains(&view.oid) {
            let message = format!("infinite recursion detected in rules for relation \"{}\"", view.name);
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        let query = self.in_view(view, |this| {
            let rewrites = this.rewrites.take();
            this.views.push(view.oid);
            let query = this.view_query(view);
            this.views.pop();
            this.rewrites = rewrites;
            query
        });
        let query = query.map_err(crate::position::without)?;
        let rel = self.new_rel();
        let named = query.columns.iter().zip(&view.columns).enumerate();
        let columns = named
            .map(|(index, (column, (name, _)))| ScopeColumn {
                name: name.clone(),
                expr: Expr::Column(rel, index, column.ty),
                source: Some((view.oid, index as i16 + 1)),
            })
            .collect();
        let scope = self.scope_item(rel, &view.name, Some(view.schema), columns, alias)?;
        let shown = scope.name.clone().unwrap_or_else(|| view.name.clone());
        let subquery = Box::new(Subquery { query, outer: Vec::new() });
        Ok((FromItem::Subquery { rel, subquery, lateral: false, alias: shown }, scope))
    }

    pub(crate) fn query_item(
        &mut self,
        query: &QuerySyntax,
        table: &TableRef,
        visible: &[ScopeItem],
    ) -> Result<(FromItem, ScopeItem), SqlError> {
        let Some(alias) = &table.alias else {
            let values = matches!(query.body, crate::syntax::ast::Body::Values(_));
            let (message, hint) = match values {
                true => ("VALUES in FROM must have an alias", "For example, FROM (VALUES ...) [AS] foo."),
                false => ("subquery in FROM must have an alias", "For example, FROM (SELECT ...) [AS] foo."),
            };
            return Err(at(SqlState::SYNTAX_ERROR, message, table.pos).hint(hint));
        };
        let subquery = self.with_siblings(visible, table.lateral, |this| this.subquery(query, QueryMode::default()))?;
        let rel = self.new_rel();
        let columns = output_scope(rel, &subquery.query.columns);
        let name: Arc<str> = Arc::from(&*alias.name.text);
        let scope = self.scope_item(rel, &name, None, columns, Some(alias))?;
        let lateral = table.lateral && !subquery.outer.is_empty();
        Ok((FromItem::Subquery { rel, subquery: Box::new(subquery), lateral, alias: name }, scope))
    }

    /// Binds a reference to the innermost CTE of this name. Returns `None` if none is in scope.
    pub(super) fn cte_item(
        &mut self,
        name: &ObjectName,
        alias: Option<&Alias>,
    ) -> Result<Option<(FromItem, ScopeItem)>, SqlError> {
        let found = self.levels.iter().enumerate().skip(self.floor()).rev().find_map(|(number, level)| {
            let place = level.ctes.iter().rposition(|cte| *cte.name == *name.last())?;
            Some((number, place))
        });
        let Some((level, place)) = found else { return Ok(None) };
        let cte = &mut self.levels[level].ctes[place];
        cte.references += 1;
        if cte.open == Open::Refused {
            // This is the non-recursive term. Without RECURSIVE, the name would refer to an outer CTE or a relation.
            return Err(self.refused_reference(name));
        }
        if cte.open == Open::Silent {
            let message = format!("WITH query \"{}\" does not have a RETURNING clause", cte.name);
            return Err(at(SqlState::FEATURE_NOT_SUPPORTED, message, name.pos()));
        }
        if cte.open == Open::Recursive {
            cte.self_references += 1;
            if cte.self_references > 1 {
                let message = format!("recursive reference to query \"{}\" must not appear more than once", cte.name);
                return Err(at(SqlState::INVALID_RECURSION, message, name.pos()));
            }
        }
        let (id, own_name, own_columns, outer) = (cte.id, cte.name.clone(), cte.columns.clone(), cte.outer.clone());
        // Every query level between the CTE and this reference inherits the CTE's outer references.
        for level in &mut self.levels[level + 1..] {
            let new = outer.iter().filter(|column| !level.outer.contains(column)).copied().collect::<Vec<_>>();
            level.outer.extend(new);
        }
        let rel = self.new_rel();
        let types = own_columns.iter().map(|(_, ty)| *ty).collect();
        let columns = own_columns
            .into_iter()
            .enumerate()
            .map(|(index, (name, ty))| ScopeColumn { name, expr: Expr::Column(rel, index, ty), source: None })
            .collect();
        let scope = self.scope_item(rel, &own_name, None, columns, alias)?;
        Ok(Some((FromItem::Cte { rel, cte: id, columns: types, outer }, scope)))
    }

    fn refused_reference(&self, name: &ObjectName) -> SqlError {
        let message =
            format!("recursive reference to query \"{}\" must not appear within its non-recursive term", name.last());
        at(SqlState::INVALID_RECURSION, message, name.pos())
    }
}

/// Returns the scope columns of a subquery in FROM.
pub(crate) fn output_scope(rel: RelId, columns: &[OutputColumn]) -> Vec<ScopeColumn> {
    let columns = columns.iter().enumerate();
    columns
        .map(|(index, column)| ScopeColumn {
            name: column.name.clone(),
            expr: Expr::Column(rel, index, column.ty),
            source: column.source,
        })
        .collect()
}

/// Raises 42712 `table name "t" specified more than once`.
pub(crate) fn check_duplicates(visible: &[ScopeItem], added: &[ScopeItem]) -> Result<(), SqlError> {
    for item in added.iter().filter(|item| item.qualified && item.name.is_some()) {
        let clash = visible.iter().any(|other| {
            other.qualified
                && other.name == item.name
                && (other.schema == item.schema || other.schema.is_none() || item.schema.is_none())
        });
        if clash {
            let name = item.name.as_deref().unwrap_or_default();
            return Err(SqlError::new(
                SqlState::DUPLICATE_ALIAS,
                format!("table name \"{name}\" specified more than once"),
            ));
        }
    }
    Ok(())
}
