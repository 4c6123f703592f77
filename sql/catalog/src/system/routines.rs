//! information_schema: functions and their parameters.

use cairn_sql_types::{Datum, TypeId, aggregates, functions};

use super::columns as c;
use super::objects::sql_type;
use super::row::Row;
use crate::acl::{Kind, Privileges};
use crate::comment::class;
use crate::functions::{Facts, function_schema};
use crate::routine::{Language, Routine as Own};
use crate::schema::Oid;
use crate::snapshot::Catalog;

/// A built-in function, as information_schema describes it.
pub(super) struct Routine {
    pub(super) schema: &'static str,
    pub(super) name: &'static str,
    /// The `specific_name`, which distinguishes overloads by their OID.
    pub(super) specific: String,
    args: &'static [TypeId],
    result: TypeId,
    strict: bool,
    immutable: bool,
    aggregate: bool,
}

fn routine(oid: u32, name: &'static str, args: &'static [TypeId], result: TypeId) -> Routine {
    let schema = if function_schema(name) == Oid::PG_CATALOG { "pg_catalog" } else { "information_schema" };
    let specific = format!("{name}_{oid}");
    Routine { schema, name, specific, args, result, strict: false, immutable: true, aggregate: true }
}

/// Returns the user-defined routines that the catalog lists.
pub(super) fn listed_routines(catalog: &Catalog) -> impl Iterator<Item = &std::sync::Arc<Own>> {
    catalog.routines().filter(|own| catalog.listed.contains(own.oid()))
}

/// Returns the built-in functions and aggregates that the catalog lists.
pub(super) fn all_routines(catalog: &Catalog) -> impl Iterator<Item = Routine> {
    let scalar = functions::all().filter(|own| catalog.listed.contains(Oid(own.oid))).map(|function| {
        let immutable = function.volatility == cairn_sql_types::kernel::Volatility::Immutable;
        let routine = routine(function.oid, function.name, function.args, function.result);
        Routine { strict: function.strict, immutable, aggregate: false, ..routine }
    });
    let aggregates = aggregates::all().filter(|own| catalog.listed.contains(Oid(own.oid)));
    scalar.chain(aggregates.map(|own| routine(own.oid, own.name, own.args, own.result)))
}

fn data_type(ty: TypeId) -> String {
    if ty.element().is_some() { "ARRAY".to_owned() } else { sql_type(ty) }
}

fn yes(yes: bool) -> &'static str {
    if yes { "YES" } else { "NO" }
}

/// information_schema.routines
pub(super) fn routines(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = |own: Routine| {
        Row::of(&c::INFO_ROUTINES)
            .set("specific_catalog", &*facts.database)
            .set("specific_schema", own.schema)
            .set("specific_name", own.specific)
            .set("routine_catalog", &*facts.database)
            .set("routine_schema", own.schema)
            .set("routine_name", own.name)
            .set("routine_type", if own.aggregate { Datum::Null } else { Datum::text("FUNCTION") })
            .set("data_type", data_type(own.result))
            .set("type_udt_catalog", &*facts.database)
            .set("type_udt_schema", "pg_catalog")
            .set("type_udt_name", own.result.internal_name().unwrap_or_default())
            .set("dtd_identifier", "0")
            .set("routine_body", "EXTERNAL")
            .set("routine_definition", if own.aggregate { "aggregate_dummy" } else { own.name })
            .set("external_language", "INTERNAL")
            .set("parameter_style", "GENERAL")
            .set("is_deterministic", yes(own.immutable))
            .set("sql_data_access", "MODIFIES")
            .set("is_null_call", yes(own.strict))
            .set("schema_level_routine", "YES")
            .set("max_dynamic_result_sets", 0)
            .set("security_type", "INVOKER")
            .set("as_locator", "NO")
            .set("is_udt_dependent", "NO")
            .done()
    };
    let of_users = listed_routines(catalog).filter(|own| may_call(catalog, facts, own)).map(|own| {
        let result = TypeId(own.result);
        let owner = catalog.owner(class::FUNCTION, own.oid());
        let body = facts.identity.has(owner).then(|| Datum::text(catalog.shown_body(own, &facts.search_path)));
        let (udt_schema, udt_name) = type_identity(catalog, result);
        let unless_procedure = |text: String| if own.is_procedure() { Datum::Null } else { Datum::text(text) };
        Row::of(&c::INFO_ROUTINES)
            .set("specific_catalog", &*facts.database)
            .set("specific_schema", schema_name(catalog, own))
            .set("specific_name", own.specific())
            .set("routine_catalog", &*facts.database)
            .set("routine_schema", schema_name(catalog, own))
            .set("routine_name", own.name.as_str())
            .set("routine_type", own.aggregate().map_or(Datum::text(own.kind.name().to_uppercase()), |_| Datum::Null))
            .set("data_type", unless_procedure(super::user_types::data_type(result).to_string()))
            .set("type_udt_catalog", unless_procedure(facts.database.to_string()))
            .set("type_udt_schema", unless_procedure(udt_schema))
            .set("type_udt_name", unless_procedure(udt_name))
            .set("dtd_identifier", "0")
            .set("routine_body", if own.language == Language::Sql { "SQL" } else { "EXTERNAL" })
            .set("routine_definition", body.unwrap_or(Datum::Null))
            .set("external_language", own.language.name().to_uppercase())
            .set("parameter_style", "GENERAL")
            .set("is_deterministic", yes(own.volatility == 'i'))
            .set("sql_data_access", "MODIFIES")
            .set("is_null_call", yes(own.strict))
            .set("schema_level_routine", "YES")
            .set("max_dynamic_result_sets", 0)
            .set("security_type", if own.definer { "DEFINER" } else { "INVOKER" })
            .set("as_locator", "NO")
            .set("is_udt_dependent", "NO")
            .done()
    });
    all_routines(catalog).map(row).chain(of_users).collect()
}

/// information_schema.parameters
pub(super) fn parameters(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for own in all_routines(catalog) {
        for (at, ty) in own.args.iter().enumerate() {
            let row = Row::of(&c::INFO_PARAMETERS)
                .set("specific_catalog", &*facts.database)
                .set("specific_schema", own.schema)
                .set("specific_name", own.specific.as_str())
                .set("ordinal_position", at as i32 + 1)
                .set("parameter_mode", "IN")
                .set("is_result", "NO")
                .set("as_locator", "NO")
                .set("data_type", data_type(*ty))
                .set("udt_catalog", &*facts.database)
                .set("udt_schema", "pg_catalog")
                .set("udt_name", ty.internal_name().unwrap_or_default())
                .set("dtd_identifier", (at + 1).to_string());
            rows.push(row.done());
        }
    }
    for own in listed_routines(catalog).filter(|own| may_call(catalog, facts, own)) {
        for (at, parameter) in own.parameters.iter().enumerate() {
            let (udt_schema, udt_name) = type_identity(catalog, TypeId(parameter.ty));
            let text = |text: &str| if text.is_empty() { Datum::Null } else { Datum::text(text) };
            let mode = match parameter.mode {
                'o' | 't' => "OUT",
                'b' => "INOUT",
                _ => "IN",
            };
            let row = Row::of(&c::INFO_PARAMETERS)
                .set("specific_catalog", &*facts.database)
                .set("specific_schema", schema_name(catalog, own))
                .set("specific_name", own.specific())
                .set("ordinal_position", at as i32 + 1)
                .set("parameter_mode", mode)
                .set("is_result", "NO")
                .set("as_locator", "NO")
                .set("parameter_name", text(&parameter.name))
                .set("data_type", super::user_types::data_type(TypeId(parameter.ty)))
                .set("udt_catalog", &*facts.database)
                .set("udt_schema", udt_schema)
                .set("udt_name", udt_name)
                .set("dtd_identifier", (at + 1).to_string())
                .set(
                    "parameter_default",
                    text(&catalog.shown_text(parameter.default.as_deref().unwrap_or_default(), &facts.search_path)),
                );
            rows.push(row.done());
        }
    }
    rows
}

fn may_call(catalog: &Catalog, facts: &Facts, own: &Own) -> bool {
    catalog.may(&facts.identity, Kind::Function, own.oid(), Privileges::EXECUTE)
        || facts.identity.has(catalog.owner(class::FUNCTION, own.oid()))
}

fn schema_name(catalog: &Catalog, own: &Own) -> String {
    catalog.schema_by_oid(Oid(own.schema)).map(|schema| schema.name.to_string()).unwrap_or_default()
}

/// Returns the schema name and the name of a type.
fn type_identity(catalog: &Catalog, ty: TypeId) -> (String, String) {
    let schema = catalog.schema_by_oid(catalog.type_schema(ty)).map(|schema| schema.name.to_string());
    (schema.unwrap_or_default(), catalog.internal_type_name(ty).unwrap_or_default().to_string())
}
