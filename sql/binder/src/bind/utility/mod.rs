//! Utility statements. Names and embedded queries are bound; everything else is passed on to the session.

mod copy;

use std::sync::Arc;

use cairn_sql_catalog::schema::{Oid, Relation, Table};
use cairn_sql_types::{SqlError, SqlState};

use self::copy::bind_copy;
use super::dml::table_column;
use super::expr::bind_expr;
use super::expr::current_of::add_ctid_column;
use super::namespace::{resolve_relation, resolve_table, system_catalog_denied, wrong_relation_kind};
use super::query::bind_query;
use super::types::resolve_type;
use super::{Binder, Clause, bind_statement, error_at};
use crate::time_travel::TimeTravel;
use crate::tree::Utility;
use cairn_sql_parser::ast::ddl::Utility as UtilitySyntax;
use cairn_sql_parser::ast::{self, ObjectName};

pub(super) fn bind_utility(binder: &mut Binder<'_>, syntax: &UtilitySyntax) -> Result<Utility, SqlError> {
    Ok(match syntax {
        UtilitySyntax::Plain(utility) => Utility::from(utility),
        UtilitySyntax::Begin { modes, start } => Utility::Begin { modes: *modes, start: *start },
        UtilitySyntax::BeginInPast { as_of, start } => Utility::TimeTravel(TimeTravel::Begin {
            time: super::time_travel::bind_time(binder, as_of)?,
            start: *start,
        }),
        UtilitySyntax::Savepoint(name) => Utility::Savepoint(name.text.to_string()),
        UtilitySyntax::RollbackTo(name) => Utility::RollbackTo(name.text.to_string()),
        UtilitySyntax::Release(name) => Utility::Release(name.text.to_string()),
        UtilitySyntax::Deallocate(name) => Utility::Deallocate(name.as_ref().map(|name| name.text.to_string())),
        UtilitySyntax::Discard(what) => Utility::Discard(*what),
        UtilitySyntax::Close(name) => Utility::Close(name.as_ref().map(|name| name.text.to_string())),
        UtilitySyntax::Fetch { name, direction, is_move } => {
            Utility::Fetch { name: name.text.to_string(), direction: *direction, is_move: *is_move }
        }
        UtilitySyntax::Prepare { name, types, text: (start, end) } => {
            let types = types.iter().map(|ty| resolve_type(binder, ty)).collect::<Result<_, _>>()?;
            let text = binder.source.get(*start as usize..*end as usize).unwrap_or_default().to_owned();
            let offset = cairn_sql_parser::position::character(&binder.source, *start) - 1;
            Utility::Prepare { name: name.text.to_string(), types, text, offset }
        }
        UtilitySyntax::Execute { name, args } => {
            let placed = binder.in_clause(Clause::Execute, |binder| {
                args.iter().map(|arg| bind_expr(binder, arg)).collect::<Result<Vec<_>, SqlError>>()
            })?;
            let positions =
                placed.iter().map(|arg| cairn_sql_parser::position::character(&binder.source, arg.pos)).collect();
            let args = placed.into_iter().map(|arg| arg.expr).collect();
            Utility::Execute { name: name.text.to_string(), args, positions }
        }
        UtilitySyntax::Call(call) => Utility::Call(Box::new(super::routine::bind_procedure_call(binder, call)?)),
        UtilitySyntax::Copy(copy) => Utility::Copy(bind_copy(binder, copy)?),
        UtilitySyntax::Explain { analyze, verbose, format, costs, statement } => {
            let statement = bind_explained(binder, statement)?;
            if !*analyze {
                binder.flags.read_only = true;
            }
            let (analyze, verbose, format, costs) = (*analyze, *verbose, *format, *costs);
            Utility::Explain { analyze, verbose, format, costs, statement: Box::new(statement) }
        }
        UtilitySyntax::Vacuum { tables, vacuum } => {
            let mut found = Vec::with_capacity(tables.len());
            for (name, columns) in tables {
                let table = match resolve_relation(binder, name).map_err(cairn_sql_parser::position::strip)? {
                    Relation::Table(table) => table.clone(),
                    // System relations are computed on demand, so there is nothing to do.
                    Relation::System(relation) if !relation.view => continue,
                    _ => {
                        let work = if *vacuum { "vacuum" } else { "analyze" };
                        let name = name.last();
                        binder.warning(format!(
                            "skipping \"{name}\" --- cannot {work} non-tables or special system tables"
                        ));
                        continue;
                    }
                };
                for column in columns {
                    table_column(&table, column).map_err(cairn_sql_parser::position::strip)?;
                }
                found.push(table);
            }
            Utility::Vacuum { tables: found, vacuum: *vacuum }
        }
        UtilitySyntax::LockTable { tables, mode, nowait, .. } => {
            binder.flags.locking = true;
            Utility::LockTable { tables: tables_to_lock(binder, tables)?, mode: *mode, nowait: *nowait }
        }
        UtilitySyntax::CheckTable { table, repair } => {
            let table = resolve_table(binder, table)?;
            if table.is_temporary() {
                return Err(SqlError::unsupported("CHECK TABLE of a temporary table"));
            }
            Utility::CheckTable { table: table.oid, repair: *repair }
        }
        UtilitySyntax::DeclareChanges { name, table } => {
            let table = resolve_table(binder, table)?;
            if super::row_security::has_row_security(binder, &table)? {
                return Err(SqlError::unsupported("a cursor for changes under row-level security"));
            }
            if table.is_partitioned() {
                return Err(SqlError::unsupported("CHANGES OF a partitioned table"));
            }
            Utility::DeclareChanges { name: name.text.to_string(), table: table.oid }
        }
        UtilitySyntax::Declare { name, query, hold, scroll, binary } => {
            let addressed = add_ctid_column(binder, query);
            let rows_of = addressed.as_ref().map(|(_, table)| *table);
            let query = Box::new(bind_query(binder, addressed.as_ref().map_or(query, |(query, _)| query))?);
            let name = name.text.to_string();
            Utility::Declare { name, query, rows_of, hold: *hold, scroll: *scroll, binary: *binary }
        }
    })
}

fn bind_explained(binder: &mut Binder<'_>, statement: &ast::Statement) -> Result<crate::tree::Statement, SqlError> {
    use crate::ddl::Ddl;
    use cairn_sql_parser::ast::Statement;
    let refused = || error_at(SqlState::SYNTAX_ERROR, "EXPLAIN accepts only a query or a data-modifying statement", 0);
    // This precedes the binding, so that EXPLAIN EXPLAIN does not recurse.
    if let Statement::Utility(utility) = statement
        && !matches!(**utility, UtilitySyntax::Execute { .. } | UtilitySyntax::Declare { .. })
    {
        return Err(refused());
    }
    match bind_statement(binder, statement)? {
        crate::tree::Statement::Ddl(ddl) if !matches!(*ddl, Ddl::CreateTableAs { .. } | Ddl::Refresh { .. }) => {
            Err(refused())
        }
        bound => Ok(bound),
    }
}

/// Returns the relations of LOCK TABLE: those named, and those that the named views read. Views are described as tables.
fn tables_to_lock(binder: &mut Binder<'_>, names: &[ObjectName]) -> Result<Vec<Arc<Table>>, SqlError> {
    let mut tables = Vec::new();
    for name in names {
        let relation = resolve_relation(binder, name).map_err(cairn_sql_parser::position::strip)?.clone();
        match &relation {
            Relation::Table(_) | Relation::View(_) => {
                let mut named = Vec::new();
                collect_base_tables(binder, &relation, &mut Vec::new(), &mut named);
                for table in named {
                    let below = if name.only {
                        Vec::new()
                    } else {
                        [
                            binder.catalog.descendants(&table),
                            cairn_sql_catalog::inheritance::descendants(binder.catalog, table.oid),
                        ]
                        .concat()
                    };
                    tables.extend(std::iter::once(&table).chain(below).cloned());
                }
            }
            Relation::System(relation) => return Err(system_catalog_denied(relation.name)),
            _ => return Err(wrong_relation_kind("table or view", name)),
        }
    }
    Ok(tables)
}

fn collect_base_tables(binder: &Binder<'_>, relation: &Relation, seen: &mut Vec<Oid>, tables: &mut Vec<Arc<Table>>) {
    let oid = relation.identity().2;
    if seen.contains(&oid) {
        return;
    }
    seen.push(oid);
    match relation {
        Relation::Table(table) => tables.push(table.clone()),
        Relation::View(view) => {
            tables.push(view.as_table());
            for read in view.source.iter().flat_map(|source| source.reads.iter()) {
                if let Some(relation) = binder.catalog.relation_by_oid(read.oid) {
                    collect_base_tables(binder, relation, seen, tables);
                }
            }
        }
        _ => {}
    }
}

/// Returns a setting's name in the capitalization that SHOW uses for its column.
pub(super) fn setting_column_name(name: &str) -> &str {
    match name {
        "timezone" => "TimeZone",
        "datestyle" => "DateStyle",
        "intervalstyle" => "IntervalStyle",
        name => name,
    }
}
