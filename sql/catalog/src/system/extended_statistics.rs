//! pg_statistic_ext.

use cairn_sql_types::{Datum, TypeId};

use super::columns::PG_STATISTIC_EXT;
use super::row::{Row, array};
use crate::notes::Statistics;
use crate::schema::{Oid, Table};
use crate::snapshot::Catalog;

pub(super) fn rows(catalog: &Catalog) -> Vec<Vec<Datum>> {
    catalog.statistics().map(|(table, own)| row(catalog, table, own)).collect()
}

fn row(catalog: &Catalog, table: &Table, own: &Statistics) -> Vec<Datum> {
    let letter = |letter: char| Datum::text(letter.to_string());
    let kinds = own.kinds.chars().chain((!own.expressions.is_empty()).then_some('e')).map(letter).collect();
    let columns = own.columns.iter().map(|column| Datum::Int2(*column as i16 + 1)).collect();
    let expressions = if own.expressions.is_empty() { Datum::Null } else { Datum::text(own.expressions.join(", ")) };
    Row::of(&PG_STATISTIC_EXT)
        .set("oid", Oid(own.oid))
        .set("stxrelid", table.oid)
        .set("stxname", own.name.as_str())
        .set("stxnamespace", Oid(own.schema))
        .set("stxowner", catalog.owner_of_statistics(table, own))
        .set("stxstattarget", own.target.unwrap_or(-1))
        .set("stxkeys", array(TypeId::INT2, 0, columns))
        .set("stxkind", array(TypeId::CHAR, 1, kinds))
        .set("stxexprs", expressions)
        .done()
}
