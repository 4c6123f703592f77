//! Decides which DDL statements a subscriber runs.
//!
//! It runs none on what only the publisher has: temporary objects, reserved schemas, publications, large objects, the
//! placement of tables, and the database itself, which may have another name there.

use cairn_sql_binder::ddl::{Ddl, RoutineDdl};
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::schema_messages::is_local_schema;
use cairn_sql_types::SqlError;

use super::temporary;
use super::text::StatementText;
use crate::ddl::tables_to_lock;

/// Removes the temporary relations from a list that also has permanent ones. Any other mixture fails with 0A000.
pub(super) fn is_sent(backend: &Backend, ddl: &Ddl, text: &mut StatementText<'_>) -> Result<bool, SqlError> {
    let of_class = |class: Oid, objects: &[Oid]| objects.iter().map(|object| (class, *object)).collect::<Vec<_>>();
    let objects: Vec<(Oid, Oid)> = match ddl {
        // TRUNCATE is a change of rows.
        Ddl::Truncate { .. }
        | Ddl::Publication { .. }
        | Ddl::SetTier(_)
        | Ddl::Reindex { .. }
        | Ddl::Maintained { .. }
        | Ddl::Accepted { .. }
        | Ddl::LargeObjects { .. }
        | Ddl::Nothing { .. } => return Ok(false),
        Ddl::CreateSchema { name, .. } => return Ok(!name.starts_with("pg_")),
        Ddl::CreateTable(table) | Ddl::CreateTableAs { table, .. } => vec![(class::SCHEMA, table.schema)],
        Ddl::CreateSequence { sequence, .. } | Ddl::AlterSequence { sequence, .. } => {
            vec![(class::SCHEMA, sequence.schema)]
        }
        Ddl::CreateView { view, .. } => vec![(class::SCHEMA, view.schema)],
        Ddl::AlterView { view, .. } => vec![(class::SCHEMA, view.schema)],
        Ddl::Routine(RoutineDdl::Put { routine, .. }) => vec![(class::SCHEMA, Oid(routine.schema))],
        Ddl::Routine(RoutineDdl::Drop { routines, .. }) => of_class(class::FUNCTION, routines),
        Ddl::Drop { relations, .. } => of_class(class::RELATION, relations),
        Ddl::DropSchema { schemas, .. } => of_class(class::SCHEMA, schemas),
        Ddl::Rename { relation, .. } => vec![(class::RELATION, *relation)],
        Ddl::HandOver { class, object, .. } => vec![(*class, *object)],
        Ddl::Comment { subject, .. } => vec![(subject.class, subject.object)],
        Ddl::Grant(change) | Ddl::GrantOnColumns(change, _) => {
            change.objects.iter().map(|granted| (granted.kind.class(), granted.object)).collect()
        }
        // These lock the tables that use their object.
        Ddl::Type(_) | Ddl::Collation(_) | Ddl::DropExtensions { .. } => Vec::new(),
        _ => tables_to_lock(backend, ddl).iter().map(|table| (class::SCHEMA, table.schema)).collect(),
    };
    let catalog = backend.catalog();
    match objects.iter().filter(|(class, object)| is_local(&catalog, *class, *object)).count() {
        0 => Ok(true),
        local if local == objects.len() => Ok(false),
        local if temporary::remove_from_list(backend, ddl, text) >= local => Ok(true),
        _ => Err(SqlError::unsupported("publishing a statement on both temporary and permanent objects")
            .hint("A publication of this database has ddl = true. Use separate statements.")),
    }
}

fn is_local(catalog: &Catalog, class: Oid, object: Oid) -> bool {
    let schema = match class {
        class::DATABASE | class::LARGE_OBJECT | class::PUBLICATION => return true,
        class::SCHEMA => Some(object),
        class::RELATION => catalog.relation_by_oid(object).map(|relation| relation.identity().0),
        class::FUNCTION => catalog.routine(object).map(|routine| Oid(routine.schema)),
        class::TRIGGER => {
            let mut tables = catalog.relations_with_triggers();
            tables.find(|table| table.triggers.iter().any(|trigger| trigger.oid == object.0)).map(|table| table.schema)
        }
        _ => return object.is_temporary_object(),
    };
    schema.is_some_and(|schema| is_local_schema(catalog, schema))
}
