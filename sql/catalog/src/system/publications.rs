//! pg_publication and its related relations.

use cairn_sql_types::{Datum, SqlError, TypeId};

use super::columns as c;
use super::row::{Row, array};
use crate::comment::class;
use crate::publication::{Action, PublishedTable, Publishing};
use crate::{Catalog, Oid};

/// pg_publication
pub(super) fn rows(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let rows = catalog.publications().iter().map(|own| {
        Row::of(&c::PG_PUBLICATION)
            .set("oid", Oid(own.oid))
            .set("pubname", own.name.as_str())
            .set("pubowner", catalog.owner(class::PUBLICATION, Oid(own.oid)))
            .set("puballtables", own.all_tables)
            .set("pubinsert", own.actions.contains(&Action::Insert))
            .set("pubupdate", own.actions.contains(&Action::Update))
            .set("pubdelete", own.actions.contains(&Action::Delete))
            .set("pubtruncate", own.actions.contains(&Action::Truncate))
            .set("pubviaroot", own.via_root)
            .done()
    });
    rows.collect()
}

/// cairn_publication
pub(super) fn options(catalog: &Catalog) -> Vec<Vec<Datum>> {
    catalog.publications().iter().map(|own| vec![Datum::text(own.name.as_str()), Datum::Bool(own.ddl)]).collect()
}

/// pg_publication_namespace
pub(super) fn schemas(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let all = catalog.publications().iter();
    all.flat_map(|own| own.schemas.iter().map(|(schema, oid)| [*oid, own.oid, *schema].map(Datum::Oid).to_vec()))
        .collect()
}

/// pg_publication_rel
pub(super) fn tables(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let entries = catalog.publications().iter().flat_map(|own| own.tables.iter().map(|entry| (own.oid, entry)));
    let rows = entries.map(|(publication, (table, entry))| {
        Row::of(&c::PG_PUBLICATION_REL)
            .set("oid", Oid(entry.oid))
            .set("prpubid", Oid(publication))
            .set("prrelid", Oid(*table))
            .set("prqual", filter(Some(entry)))
            .set("prattrs", column_list(Some(entry)))
            .done()
    });
    rows.collect()
}

/// pg_publication_tables
pub(super) fn view(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let row = |Publishing { publication, shown, entry, .. }: Publishing<'_>| {
        let list = entry.and_then(|entry| entry.columns.as_ref());
        let columns = shown.live_columns().filter(|(at, _)| list.is_none_or(|list| list.contains(at)));
        let filter = entry.and_then(|entry| entry.filter.as_deref());
        Row::of(&c::PG_PUBLICATION_TABLES)
            .set("pubname", publication.name.as_str())
            .set("schemaname", catalog.schema_by_oid(shown.schema).map_or("", |schema| &*schema.name))
            .set("tablename", &*shown.name)
            .set("attnames", array(TypeId::NAME, 1, columns.map(|(_, own)| Datum::Text(own.name.clone())).collect()))
            .set(
                "rowfilter",
                filter.map_or(Datum::Null, |text| Datum::text(catalog.shown_text(text, &[Oid::PG_CATALOG]))),
            )
            .done()
    };
    catalog.publications().iter().flat_map(|own| own.shown_tables(catalog)).map(row).collect()
}

/// Returns the rows of `pg_get_publication_tables` as an array.
pub(crate) fn tables_of(catalog: &Catalog, publication: &str) -> Result<Datum, SqlError> {
    let row = |own: Publishing<'_>| {
        let fields = vec![Datum::Oid(own.shown.oid.0), column_list(own.entry), filter(own.entry)];
        Datum::record([TypeId::OID, TypeId::INT2VECTOR, TypeId::PG_NODE_TREE], fields)
    };
    Ok(array(
        TypeId::RECORD,
        1,
        crate::publication::named(catalog, publication)?.shown_tables(catalog).into_iter().map(row).collect(),
    ))
}

fn filter(entry: Option<&PublishedTable>) -> Datum {
    entry.and_then(|entry| entry.filter.as_deref()).map_or(Datum::Null, Datum::text)
}

fn column_list(entry: Option<&PublishedTable>) -> Datum {
    let numbers =
        |list: &Vec<usize>| array(TypeId::INT2, 0, list.iter().map(|at| Datum::Int2(*at as i16 + 1)).collect());
    entry.and_then(|entry| entry.columns.as_ref()).map_or(Datum::Null, numbers)
}
