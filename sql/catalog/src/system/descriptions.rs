//! pg_description and pg_shdescription.

use cairn_sql_types::Datum;

use super::columns::{PG_DESCRIPTION, PG_SHDESCRIPTION};
use super::row::Row;
use crate::comment::{built_in, class, entries_of};
use crate::functions::Facts;
use crate::schema::Oid;
use crate::snapshot::Catalog;

/// Returns whether objects of this class are shared by all databases. Their comments are in `pg_shdescription`.
fn is_shared(class: Oid) -> bool {
    [class::ROLE, class::DATABASE, class::TABLESPACE].contains(&class)
}

/// pg_description
pub(super) fn of_objects(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let comments =
        catalog.comments.of_objects(catalog.listed.objects()).filter(|(subject, _)| !is_shared(subject.class));
    let row = comments.map(|(subject, text)| {
        Row::of(&PG_DESCRIPTION)
            .set("objoid", subject.object)
            .set("classoid", subject.class)
            .set("objsubid", subject.part)
            .set("description", &**text)
            .done()
    });
    let built_in = entries_of(built_in(), catalog.listed.objects()).map(|((class, object), text)| {
        Row::of(&PG_DESCRIPTION).set("objoid", *object).set("classoid", *class).set("description", *text).done()
    });
    row.chain(built_in).collect()
}

/// pg_shdescription
pub(super) fn of_shared_objects(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let comments =
        catalog.comments().filter(|(subject, _)| is_shared(subject.class) && !subject.is_dropped_role(facts));
    let row = comments.map(|(subject, text)| {
        Row::of(&PG_SHDESCRIPTION)
            .set("objoid", subject.object)
            .set("classoid", subject.class)
            .set("description", &**text)
            .done()
    });
    row.collect()
}
