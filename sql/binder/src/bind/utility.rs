//! Utility statements. Names and embedded queries are bound; everything else is passed on to the session.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Oid, Relation, Table};
use cairn_sql_types::{SqlError, SqlState};

use super::{Binder, Place, at};
use crate::syntax::ast::ObjectName;
use crate::syntax::ddl::Utility as Syntax;
use crate::tree::Utility;

impl Binder<'_> {
    pub(crate) fn utility(&mut self, syntax: &Syntax) -> Result<Utility, SqlError> {
        Ok(match syntax {
            Syntax::Plain(utility) => utility.clone(),
            Syntax::Begin { modes, start } => Utility::Begin { modes: *modes, start: *start },
            Syntax::Savepoint(name) => Utility::Savepoint(name.text.to_string()),
            Syntax::RollbackTo(name) => Utility::RollbackTo(name.text.to_string()),
            Syntax::Release(name) => Utility::Release(name.text.to_string()),
            Syntax::Deallocate(name) => Utility::Deallocate(name.as_ref().map(|name| name.text.to_string())),
            Syntax::Discard(what) => Utility::Discard(*what),
            Syntax::Close(name) => Utility::Close(name.as_ref().map(|name| name.text.to_string())),
            Syntax::Fetch { name, direction, is_move } => {
                Utility::Fetch { name: name.text.to_string(), direction: *direction, is_move: *is_move }
            }
            Syntax::Prepare { name, types, text: (start, end) } => {
                let types = types.iter().map(|ty| self.type_of(ty)).collect::<Result<_, _>>()?;
                let text = self.source.get(*start as usize..*end as usize).unwrap_or_default().to_owned();
                let offset = crate::position::character(&self.source, *start) - 1;
                Utility::Prepare { name: name.text.to_string(), types, text, offset }
            }
            Syntax::Execute { name, args } => {
                let placed = self.in_place(Place::Execute, |this| {
                    args.iter().map(|arg| this.expr(arg)).collect::<Result<Vec<_>, SqlError>>()
                })?;
                let positions = placed.iter().map(|arg| crate::position::character(&self.source, arg.pos)).collect();
                let args = placed.into_iter().map(|arg| arg.expr).collect();
                Utility::Execute { name: name.text.to_string(), args, positions }
            }
            Syntax::Copy(copy) => Utility::Copy(self.copy(copy)?),
            Syntax::Explain { analyze, verbose, format, costs, statement } => {
                let statement = self.explained(statement)?;
                if !*analyze {
                    self.flags.read_only = true;
                }
                let (analyze, verbose, format, costs) = (*analyze, *verbose, *format, *costs);
                Utility::Explain { analyze, verbose, format, costs, statement: Box::new(statement) }
            }
            Syntax::Vacuum { tables, vacuum } => {
                let mut found = Vec::with_capacity(tables.len());
                for (name, columns) in tables {
                    let table = match self.relation(name).map_err(crate::position::without)? {
                        Relation::Table(table) => table.clone(),
                        // System relations are computed on demand, so there is nothing to do.
                        Relation::System(relation) if !relation.view => continue,
                        _ => {
                            let work = if *vacuum { "vacuum" } else { "analyze" };
                            let name = name.last();
                            self.warning(format!(
                                "skipping \"{name}\" --- cannot {work} non-tables or special system tables"
                            ));
                            continue;
                        }
                    };
                    for column in columns {
                        super::insert::table_column(&table, column).map_err(crate::position::without)?;
                    }
                    found.push(table);
                }
                Utility::Vacuum { tables: found, vacuum: *vacuum }
            }
            Syntax::LockTable { tables, mode, nowait, .. } => {
                self.flags.locking = true;
                Utility::LockTable { tables: self.tables_to_lock(tables)?, mode: *mode, nowait: *nowait }
            }
            Syntax::DeclareChanges { name, table } => {
                let table = self.table(table)?;
                Utility::DeclareChanges { name: name.text.to_string(), table: table.oid }
            }
            Syntax::Declare { name, query, hold, scroll, binary } => {
                let addressed = self.with_row_address(query);
                let rows_of = addressed.as_ref().map(|(_, table)| *table);
                let query = Box::new(self.query(addressed.as_ref().map_or(query, |(query, _)| query))?);
                let name = name.text.to_string();
                Utility::Declare { name, query, rows_of, hold: *hold, scroll: *scroll, binary: *binary }
            }
        })
    }

    fn explained(&mut self, statement: &crate::syntax::ast::Statement) -> Result<crate::tree::Statement, SqlError> {
        use crate::syntax::ast::Statement;
        let bound = self.statement(statement)?;
        let explainable = match (statement, &bound) {
            (Statement::Utility(utility), _) => matches!(**utility, Syntax::Execute { .. } | Syntax::Declare { .. }),
            (_, crate::tree::Statement::Ddl(ddl)) => matches!(**ddl, crate::ddl::Ddl::CreateTableAs { .. }),
            _ => true,
        };
        if explainable {
            return Ok(bound);
        }
        Err(at(SqlState::SYNTAX_ERROR, "EXPLAIN takes only a query or a data-modifying statement", 0))
    }

    /// Returns the tables of LOCK TABLE: those named, and those that the named views read.
    fn tables_to_lock(&mut self, names: &[ObjectName]) -> Result<Vec<Arc<Table>>, SqlError> {
        let mut tables = Vec::new();
        for name in names {
            let relation = self.relation(name).map_err(crate::position::without)?.clone();
            match &relation {
                Relation::Table(_) | Relation::View(_) => {
                    let mut seen = Vec::new();
                    self.tables_behind(&relation, &mut seen, &mut tables);
                }
                Relation::System(relation) => return Err(super::names::permission_denied(relation.name)),
                _ => return Err(super::names::not_a("table or view", name)),
            }
        }
        Ok(tables)
    }

    fn tables_behind(&self, relation: &Relation, seen: &mut Vec<Oid>, tables: &mut Vec<Arc<Table>>) {
        let oid = relation.identity().2;
        if seen.contains(&oid) {
            return;
        }
        seen.push(oid);
        match relation {
            Relation::Table(table) => tables.push(table.clone()),
            Relation::View(view) => {
                for read in view.source.iter().flat_map(|source| source.reads.iter()) {
                    if let Some(relation) = self.catalog.relation_by_oid(read.oid) {
                        self.tables_behind(relation, seen, tables);
                    }
                }
            }
            _ => {}
        }
    }
}

/// Returns a setting's name in the capitalization that SHOW uses for its column.
pub(crate) fn shown_as(name: &str) -> &str {
    match name {
        "timezone" => "TimeZone",
        "datestyle" => "DateStyle",
        "intervalstyle" => "IntervalStyle",
        name => name,
    }
}
