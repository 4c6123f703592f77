//! Rewrites a statement on permanent objects that also names temporary ones, which a subscriber lacks.
//!
//! A list loses its temporary relations. The source of a LIKE clause gets a *stand-in*: an empty table with the same
//! definition, which the subscriber creates before the statement and drops after it.

use std::sync::Arc;

use cairn_sql_binder::ddl::Ddl;
use cairn_sql_catalog::comment::{Subject, class};
use cairn_sql_catalog::remote_ddl::RemoteSchema;
use cairn_sql_catalog::schema::{Identity, Relation, Table, TableKey, TableKind};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_types::functions::{quote_ident, quote_literal};
use cairn_sql_types::{SqlError, Type, type_name};

use super::text::StatementText;

/// The statements that create and drop a stand-in.
pub(super) struct StandIn {
    pub(super) create: Vec<String>,
    pub(super) drop: String,
}

fn temporary_relation(backend: &Backend, name: &[&str]) -> Option<Relation> {
    let (relation, qualifiers) = name.split_last()?;
    let may_be_temporary = qualifiers.last().is_none_or(|schema| schema.starts_with("pg_temp"));
    backend.catalog().relation(backend.temporary_schema(), relation).filter(|_| may_be_temporary).cloned()
}

/// Removes the temporary relations from the list of a DROP, GRANT or REVOKE. Returns their number.
pub(super) fn remove_from_list(backend: &Backend, ddl: &Ddl, text: &mut StatementText<'_>) -> usize {
    let start = match ddl {
        Ddl::Drop { .. } => Some(text.skip(2, &["concurrently", "if", "exists"])),
        Ddl::Grant(_) | Ddl::GrantOnColumns(..) => {
            text.positions_after("on").first().map(|position| text.skip(*position, &["sequence", "table"]))
        }
        _ => None,
    };
    let list = start.map(|start| text.list_at(start)).unwrap_or_default();
    let names = list.iter().map(|position| text.name_at(*position));
    let kept: Vec<String> = names
        .filter(|name| temporary_relation(backend, name).is_none())
        .map(|name| name.into_iter().map(quote_ident).collect::<Vec<_>>().join("."))
        .collect();
    match (list.first(), list.last()) {
        (Some(first), Some(last)) if !kept.is_empty() => text.replace_names(*first, *last, &kept.join(", ")),
        _ => return 0,
    }
    list.len() - kept.len()
}

/// Points each LIKE clause on a temporary relation at a stand-in. The bound statement does not record these clauses.
pub(super) fn replace_like_sources(
    backend: &Backend,
    ddl: &Ddl,
    text: &mut StatementText<'_>,
) -> Result<Vec<StandIn>, SqlError> {
    let Ddl::CreateTable(new) = ddl else { return Ok(Vec::new()) };
    let (catalog, mut stand_ins) = (backend.catalog(), Vec::new());
    // A default that names a temporary object is refused, unless the new table leaves it behind.
    let defaults: Vec<&str> = new.columns.iter().filter_map(|column| column.default.as_deref()).collect();
    for position in text.positions_after("like") {
        let Some(source) = temporary_relation(backend, &text.name_at(position)) else { continue };
        // The operator LIKE can precede a column that is named like a temporary relation.
        if !text.starts_element(position - 1) {
            continue;
        }
        let name = format!("cairn_like_{}", stand_ins.len());
        let schema = catalog.schema_by_oid(new.schema).map_or("", |schema| &schema.name);
        let qualified = format!("{}.{name}", quote_ident(schema));
        let create = match &source {
            Relation::Table(table) => define_table(&catalog, table, (new.schema, &name), &defaults)?,
            Relation::View(view) => {
                let column = |(name, ty): &(Arc<str>, Type)| {
                    let collation = ty.said.collation.oid().and_then(|oid| catalog.collation_text(oid, &[]));
                    let collation = collation.map(|collation| format!(" COLLATE {collation}")).unwrap_or_default();
                    let ty = match ty.said.domain {
                        Some(domain) => type_name::format_type(domain, None),
                        None => type_name::format_type(ty.id, Some(ty.modifier)),
                    };
                    format!("{} {}{collation}", quote_ident(name), catalog.with_all_names(&ty, &[]))
                };
                let columns: Vec<String> = view.columns.iter().map(column).collect();
                vec![format!("CREATE TABLE {qualified} ({})", columns.join(", "))]
            }
            _ => return Err(unsupported("that is not a table or view")),
        };
        // The subscriber's relations have other OIDs.
        let with_relation_names =
            |sql: String| if sql.contains("::regclass") { catalog.shown_text(&sql, &[]) } else { sql };
        let create: Vec<String> = create.into_iter().map(with_relation_names).collect();
        if create.iter().any(|statement| statement.contains("pg_temp")) {
            return Err(unsupported("whose definition needs other temporary objects"));
        }
        text.replace_names(position, position, &qualified);
        stand_ins.push(StandIn { create, drop: format!("DROP TABLE {qualified}") });
    }
    Ok(stand_ins)
}

fn unsupported(relation: &str) -> SqlError {
    SqlError::unsupported(format!("publishing a LIKE clause on a temporary relation {relation}"))
        .hint("A publication of this database has ddl = true. List the columns instead.")
}

/// Defines all that LIKE can copy from a table. Of the defaults, it defines those in `defaults`.
fn define_table(
    catalog: &Catalog,
    source: &Table,
    (schema, name): (Oid, &str),
    defaults: &[&str],
) -> Result<Vec<String>, SqlError> {
    let is_tuned = source.live_columns().any(|(_, column)| column.notes.storage.or(column.notes.compression).is_some());
    if is_tuned || !source.statistics.is_empty() || source.is_partitioned() {
        return Err(unsupported("with partitions, statistics objects or storage settings"));
    }
    // LIKE chooses new names for indexes, so these only have to be free.
    let mut table = Table { schema, name: name.into(), kind: TableKind::Plain, ..source.clone() };
    let index_name = |oid: Oid| format!("{name}_{}", oid.0);
    let mut indexes: Vec<Oid> = table.indexes.iter().map(|index| index.oid).collect();
    table.indexes.iter_mut().for_each(|index| Arc::make_mut(index).name = index_name(index.oid).into());
    if let TableKey::Primary { oid, name, .. } = &mut table.key {
        *name = index_name(*oid).into();
        indexes.push(*oid);
    }
    table.checks.clear();
    table.foreign_keys.clear();
    table.columns.iter_mut().filter(|column| !column.generated).for_each(|column| column.default = None);

    let writer = RemoteSchema { catalog, cluster: "" };
    let (qualified, mut statements) = (writer.name(&table), vec![writer.create(&table)]);
    statements.extend(writer.completion(&table, &|_| false).0);
    let comment = |subject: String, class: Oid, object: Oid, part: usize| {
        let text = catalog.comment(Subject { class, object, part: part as i32 })?;
        Some(format!("COMMENT ON {subject} IS {}", quote_literal(text)))
    };
    for (at, column) in source.live_columns() {
        let alter = format!("ALTER TABLE {qualified} ALTER {}", quote_ident(&column.name));
        let default = column.default.as_deref().filter(|default| !column.generated && defaults.contains(default));
        statements
            .extend(default.map(|default| format!("{alter} SET DEFAULT {}", catalog.with_all_names(default, &[]))));
        let owned = catalog.owned_sequences(source.oid).iter().find(|(column, _)| *column == at);
        if let Some((identity, own)) = column.identity.zip(owned.and_then(|(_, oid)| catalog.sequence(*oid))) {
            let when = if identity == Identity::Always { "ALWAYS" } else { "BY DEFAULT" };
            let cycle = if own.cycle { "CYCLE" } else { "NO CYCLE" };
            statements.push(format!(
                "{alter} ADD GENERATED {when} AS IDENTITY (START {} INCREMENT {} MINVALUE {} MAXVALUE {} CACHE {} {cycle})",
                own.start, own.increment, own.min, own.max, own.cache
            ));
        }
        let subject = format!("COLUMN {qualified}.{}", quote_ident(&column.name));
        statements.extend(comment(subject, class::RELATION, source.oid, at + 1));
    }
    for check in &source.checks {
        let (name, condition) = (quote_ident(&check.name), catalog.with_all_names(&check.expression, &[]));
        let scope = if check.no_inherit { " NO INHERIT" } else { "" };
        statements.push(format!("ALTER TABLE {qualified} ADD CONSTRAINT {name} CHECK ({condition}){scope}"));
        statements.extend(comment(format!("CONSTRAINT {name} ON {qualified}"), class::CONSTRAINT, check.oid, 0));
    }
    // The name of an index is that of its table with a suffix.
    statements.extend(
        indexes.iter().filter_map(|oid| comment(format!("INDEX {qualified}_{}", oid.0), class::RELATION, *oid, 0)),
    );
    Ok(statements)
}
