//! pg_trigger, and the trigger views of information_schema.

use cairn_sql_types::{Datum, TypeId};

use super::columns as c;
use super::row::{Row, array};
use crate::functions::Facts;
use crate::schema::{Oid, Table};
use crate::snapshot::Catalog;
use crate::trigger::{Event, Trigger};

/// pg_trigger
pub(super) fn rows(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let row = |table: &Table, own: &Trigger| {
        // `tgargs` is a sequence of NUL-terminated strings.
        let args: Vec<u8> = own.args.iter().flat_map(|arg| arg.bytes().chain([0])).collect();
        let constraint = own.constraint.as_ref();
        Row::of(&c::PG_TRIGGER)
            .set("oid", own.oid())
            .set("tgrelid", table.oid)
            .set("tgparentid", table.parent_object(own.oid()).unwrap_or_default())
            .set("tgname", own.name.as_str())
            .set("tgfoid", Oid(own.routine))
            .set("tgtype", own.bits())
            .set("tgenabled", own.enabled.to_string())
            .set("tgisinternal", false)
            .set("tgconstraint", Oid(constraint.map_or(0, |constraint| constraint.oid)))
            .set("tgdeferrable", constraint.is_some_and(|constraint| constraint.deferrable))
            .set("tginitdeferred", constraint.is_some_and(|constraint| constraint.deferred))
            .set("tgoldtable", text_or_null(own.old_table.as_deref()))
            .set("tgnewtable", text_or_null(own.new_table.as_deref()))
            .set("tgnargs", own.args.len() as i32)
            .set("tgattr", array(TypeId::INT2, 0, own.columns.iter().map(|at| Datum::Int2(*at as i16 + 1)).collect()))
            .set("tgargs", Datum::Bytea(args.into()))
            .set("tgqual", text_or_null(own.condition.as_deref()))
            .done()
    };
    let of_table = |table: std::sync::Arc<Table>| table.triggers.iter().map(|own| row(&table, own)).collect::<Vec<_>>();
    let mut rows: Vec<_> = catalog.relations_with_triggers().flat_map(of_table).collect();
    for table in catalog.tables() {
        rows.extend(super::internal_triggers::of_table(catalog, table).iter().map(|own| own.row(catalog, table)));
    }
    rows
}

/// information_schema.triggers: one row for each event except TRUNCATE.
pub(super) fn in_standard(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for table in catalog.relations_with_triggers() {
        for own in &table.triggers {
            let schema = schema_name(catalog, table.schema);
            let function = own.function_name(catalog).map(|(schema, name)| match schema == Oid::PG_CATALOG {
                true => name.to_owned(),
                false => format!("{}.{name}", schema_name(catalog, schema)),
            });
            let shown = |text: &String| Datum::text(catalog.shown_text(text, &facts.search_path));
            for event in Event::ALL.into_iter().filter(|event| own.events.has(*event)) {
                let alike = |other: &&std::sync::Arc<Trigger>| {
                    (other.before, other.row) == (own.before, own.row) && other.events.has(event)
                };
                let order = table.triggers.iter().filter(alike).position(|other| other.oid == own.oid);
                let row = Row::of(&c::INFO_TRIGGERS)
                    .set("trigger_catalog", &*facts.database)
                    .set("trigger_schema", schema.as_str())
                    .set("trigger_name", own.name.as_str())
                    .set("event_manipulation", event.word())
                    .set("event_object_catalog", &*facts.database)
                    .set("event_object_schema", schema.as_str())
                    .set("event_object_table", &*table.name)
                    .set("action_order", order.unwrap_or_default() as i32 + 1)
                    .set("action_condition", own.condition.as_ref().map_or(Datum::Null, shown))
                    .set(
                        "action_statement",
                        format!("EXECUTE FUNCTION {}", own.call(&function.clone().unwrap_or_default())),
                    )
                    .set("action_reference_old_table", text_or_null(own.old_table.as_deref()))
                    .set("action_reference_new_table", text_or_null(own.new_table.as_deref()))
                    .set("action_orientation", own.level())
                    .set("action_timing", own.timing());
                rows.push(row.done());
            }
        }
    }
    rows
}

/// information_schema.triggered_update_columns
pub(super) fn columns_in_standard(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for table in catalog.relations_with_triggers() {
        let schema = schema_name(catalog, table.schema);
        for (own, column) in table.triggers.iter().flat_map(|own| own.columns.iter().map(move |column| (own, column))) {
            let row = Row::of(&c::INFO_TRIGGERED_COLUMNS)
                .set("trigger_catalog", &*facts.database)
                .set("trigger_schema", schema.as_str())
                .set("trigger_name", own.name.as_str())
                .set("event_object_catalog", &*facts.database)
                .set("event_object_schema", schema.as_str())
                .set("event_object_table", &*table.name)
                .set("event_object_column", &*table.columns[*column].name);
            rows.push(row.done());
        }
    }
    rows
}

fn text_or_null(text: Option<&str>) -> Datum {
    text.map_or(Datum::Null, Datum::text)
}

fn schema_name(catalog: &Catalog, schema: Oid) -> String {
    catalog.schema_by_oid(schema).map(|schema| schema.name.to_string()).unwrap_or_default()
}
