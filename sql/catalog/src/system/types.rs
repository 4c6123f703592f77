//! pg_type, pg_proc, pg_operator, pg_cast and pg_aggregate.

use cairn_sql_types::info::{TypeInfo, scalar_types};
use cairn_sql_types::io::functions as io_functions;
use cairn_sql_types::kernel::{Body, CastContext, Volatility};
use cairn_sql_types::{
    Datum, TypeId, aggregates as kernel_aggregates, casts as kernel_casts, extension, functions as kernel_functions,
    operators as kernel_operators,
};

use super::columns::{PG_AGGREGATE, PG_CAST, PG_OPERATOR, PG_PROC, PG_TYPE};
use super::keys::object_of_type;
use super::objects::acl;
use super::row::{Row, array};
use crate::comment::class;
use crate::functions::{Facts, OWNER, function_schema};
use crate::routine::{Parameter, Routine};
use crate::schema::{Method, Oid};
use crate::snapshot::Catalog;

/// pg_type
pub(super) fn types(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for info in scalar_types() {
        for ty in [Some(info.id), info.id.array()]
            .into_iter()
            .flatten()
            .filter(|ty| catalog.listed.contains(object_of_type(*ty)))
        {
            // Skip the types of extensions that have not been created.
            let schema = catalog.extension_schema(info.id.extension());
            rows.extend(schema.map(|schema| type_row(ty).set("typnamespace", schema).done()));
        }
    }
    super::user_types::types(catalog, facts, &mut rows);
    rows
}

pub(super) fn type_row(ty: TypeId) -> Row {
    let info = TypeInfo::of(ty).expect("a type of the table");
    let element = ty.element().filter(|_| ty.array().is_none() || ty == TypeId::INT2VECTOR || ty == TypeId::OIDVECTOR);
    let procedure = |name: String| Oid(io_functions::by_name(&name).map_or(0, |function| function.oid));
    let of_array = |name: &str| if element.is_some() { procedure(name.to_owned()) } else { Oid(0) };
    Row::of(&PG_TYPE)
        .set("oid", ty)
        .set("typname", ty.internal_name().unwrap_or_default())
        .set("typnamespace", Oid::PG_CATALOG)
        .set("typowner", OWNER)
        .set("typlen", i32::from(info.length))
        .set("typbyval", info.by_value)
        .set("typtype", info.kind.to_string())
        .set("typcategory", info.category.to_string())
        .set("typispreferred", info.preferred)
        .set("typisdefined", true)
        .set("typdelim", info.delimiter.to_string())
        .set("typelem", element.map_or(Oid(0), |element| Oid(element.0)))
        .set("typarray", ty.array().map_or(Oid(0), |array| Oid(array.0)))
        .set("typinput", procedure(info.input()))
        .set("typoutput", procedure(info.output()))
        .set("typreceive", procedure(info.receive()))
        .set("typsend", procedure(info.send()))
        .set("typsubscript", of_array("array_subscript_handler"))
        .set("typanalyze", of_array("array_typanalyze"))
        .set("typalign", info.alignment.to_string())
        .set("typstorage", info.storage.to_string())
        .set("typtypmod", -1)
        .set("typcollation", Oid(info.collation))
}

/// pg_proc
pub(super) fn functions(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let there = |oid: u32| catalog.listed.contains(Oid(oid)) && catalog.has_extension(extension::of_number(oid));
    let procedure = |oid: u32, name: &str, args: &[TypeId], result, kind| {
        let row = procedure(oid, name, args, result, kind);
        match extension::of_number(oid).and_then(|name| catalog.extension(name)) {
            Some(extension) => row.set("pronamespace", extension.schema),
            None => row,
        }
    };
    let scalar = kernel_functions::all().filter(|function| there(function.oid)).map(|function| {
        let volatility = match function.volatility {
            Volatility::Immutable => "i",
            Volatility::Stable => "s",
            Volatility::Volatile => "v",
        };
        let kind = if matches!(function.body, Body::Window) { "w" } else { "f" };
        procedure(function.oid, function.name, function.args, function.result, kind)
            .set("proisstrict", function.strict)
            .set("proleakproof", crate::policy::is_leakproof(function))
            .set("provolatile", volatility)
            .set("proretset", matches!(function.body, Body::Set(..)))
            .set("prorows", if matches!(function.body, Body::Set(..)) { 1000 } else { 0 })
            .done()
    });
    let aggregate = kernel_aggregates::all().filter(|aggregate| there(aggregate.oid)).map(|aggregate| {
        let row = procedure(aggregate.oid, aggregate.name, aggregate.args, aggregate.result, "a");
        row.set("provolatile", "i").done()
    });
    let io = io_functions::all().filter(|function| there(function.oid));
    let uncallable = io.filter(|function| kernel_functions::by_oid(function.oid).is_none()).map(|function| {
        let args: Vec<TypeId> = function.args.iter().map(|oid| TypeId(*oid)).collect();
        let row = procedure(function.oid, function.name, &args, TypeId(function.result), "f");
        row.set("proisstrict", true)
            .set("provolatile", if function.result == TypeId::TRIGGER.0 && args.is_empty() { "v" } else { "i" })
            .done()
    });
    let routines = catalog.routines().chain(crate::sql_defined::routines());
    let routines = routines.filter(|own| catalog.listed.contains(own.oid()));
    scalar.chain(aggregate).chain(uncallable).chain(routines.map(|own| routine_row(catalog, facts, own))).collect()
}

/// Returns the OID and name of every function that pg_proc may show.
pub(super) fn function_names(catalog: &Catalog) -> impl Iterator<Item = (Oid, &str)> {
    let scalar = kernel_functions::all().map(|own| (Oid(own.oid), own.name));
    let aggregate = kernel_aggregates::all().map(|own| (Oid(own.oid), own.name));
    let built_in = scalar.chain(aggregate).chain(io_functions::all().map(|own| (Oid(own.oid), own.name)));
    let routines = catalog.routines().chain(crate::sql_defined::routines());
    built_in.map(|(oid, name)| (oid, name as &str)).chain(routines.map(|own| (own.oid(), own.name.as_str())))
}

/// Builds the row of a user-defined function.
fn routine_row(catalog: &Catalog, facts: &Facts, own: &Routine) -> Vec<Datum> {
    let entry = catalog.acl(class::FUNCTION, own.oid());
    let number = |text: &Option<String>, default: f32| {
        Datum::Float4(text.as_ref().and_then(|text| text.parse().ok()).unwrap_or(default))
    };
    let row = procedure(own.oid, &own.name, &own.signature(), TypeId(own.result), &own.kind.name()[..1])
        .set("pronamespace", Oid(own.schema))
        .set("proowner", Oid(entry.owner))
        .set("proacl", acl(&entry, facts))
        .set("prolang", if own.aggregate().is_some() { Oid(12) } else { own.language.oid() })
        .set("procost", number(&own.cost, 100.0))
        .set("prorows", number(&own.rows, if own.set { 1000.0 } else { 0.0 }))
        .set("proisstrict", own.strict)
        .set("prosecdef", own.definer)
        .set("proleakproof", own.leakproof)
        .set("provolatile", own.volatility.to_string())
        .set("proparallel", own.parallel.to_string())
        .set("proretset", own.set)
        .set("pronargdefaults", own.inputs().filter(|arg| arg.default.is_some()).count() as i32)
        .set("provariadic", own.inputs().find_map(Parameter::variadic_element).unwrap_or(TypeId(0)))
        .set("prosqlbody", own.standard_body_text().map_or(Datum::Null, Datum::text))
        .set("prosrc", if own.standard_body.is_some() { "" } else { own.body.as_str() });
    let defaults: Vec<&str> = own.inputs().filter_map(|arg| arg.default.as_deref()).collect();
    let row = if defaults.is_empty() { row } else { row.set("proargdefaults", defaults.join(", ")) };
    let config: Vec<Datum> = own.config.iter().map(|(name, value)| Datum::text(format!("{name}={value}"))).collect();
    let row = if config.is_empty() { row } else { row.set("proconfig", array(TypeId::TEXT, 1, config)) };
    let row = match own.parameters.iter().any(|arg| !arg.name.is_empty()) {
        true => row.set(
            "proargnames",
            array(TypeId::TEXT, 1, own.parameters.iter().map(|arg| Datum::text(arg.name.as_str())).collect()),
        ),
        false => row,
    };
    if own.parameters.iter().all(|arg| arg.mode == 'i' && !arg.variadic) {
        return row.done();
    }
    let mode = |arg: &Parameter| Datum::text(if arg.variadic { 'v' } else { arg.mode }.to_string());
    let modes = own.parameters.iter().map(mode).collect();
    let types = own.parameters.iter().map(|arg| Datum::Oid(arg.ty)).collect();
    row.set("proargmodes", array(TypeId::CHAR, 1, modes)).set("proallargtypes", array(TypeId::OID, 1, types)).done()
}

fn procedure(oid: u32, name: &str, args: &[TypeId], result: TypeId, kind: &str) -> Row {
    let types = args.iter().map(|ty| Datum::Oid(ty.0)).collect();
    Row::of(&PG_PROC)
        .set("oid", Oid(oid))
        .set("proname", name)
        .set("pronamespace", function_schema(name))
        .set("proowner", OWNER)
        .set("prolang", Oid(12))
        .set("procost", 1)
        .set("prokind", kind)
        .set("proparallel", "s")
        .set("pronargs", args.len() as i32)
        .set("prorettype", result)
        .set("proargtypes", array(TypeId::OID, 0, types))
        .set("prosrc", name)
}

/// pg_operator
pub(super) fn operators(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let schema = |oid: u32| catalog.extension_schema(extension::of_number(oid));
    // These are the strategy numbers of equality.
    let merges = super::fixed::operators_with_strategy(catalog, Method::Btree, 3);
    let hashes = super::fixed::operators_with_strategy(catalog, Method::Hash, 1);
    let row = |operator: &cairn_sql_types::kernel::Operator| {
        let find = |name: Option<&str>, left: Option<TypeId>, right: Option<TypeId>| {
            let found = name.zip(right).and_then(|(name, right)| kernel_operators::exact(name, left, right));
            Oid(found.map_or(0, |other| other.oid))
        };
        Row::of(&PG_OPERATOR)
            .set("oid", Oid(operator.oid))
            .set("oprname", operator.name)
            .set("oprnamespace", schema(operator.oid).unwrap_or(Oid::PG_CATALOG))
            .set("oprowner", OWNER)
            .set("oprkind", if operator.left.is_some() { "b" } else { "l" })
            .set("oprcanmerge", merges.contains(&operator.oid))
            .set("oprcanhash", hashes.contains(&operator.oid))
            .set("oprleft", operator.left.map_or(Oid(0), |ty| Oid(ty.0)))
            .set("oprright", operator.right)
            .set("oprresult", operator.function.result)
            .set("oprcom", find(operator.commutator, Some(operator.right), operator.left))
            .set("oprnegate", find(operator.negator, operator.left, Some(operator.right)))
            .set("oprcode", Oid(operator.function.oid))
            .done()
    };
    kernel_operators::all().filter(|operator| schema(operator.oid).is_some()).map(row).collect()
}

/// pg_cast
pub(super) fn casts(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let row = |(number, cast): (usize, &'static cairn_sql_types::kernel::Cast)| {
        let context = match cast.context {
            CastContext::Implicit => "i",
            CastContext::Assignment => "a",
            CastContext::Explicit => "e",
        };
        Row::of(&PG_CAST)
            .set("oid", Oid(10_000 + number as u32))
            .set("castsource", cast.from)
            .set("casttarget", cast.to)
            .set("castfunc", Oid(cast.function.map_or(0, |function| function.oid)))
            .set("castcontext", context)
            .set("castmethod", if cast.function.is_some() { "f" } else { "b" })
            .done()
    };
    let there = |(_, cast): &(usize, &cairn_sql_types::kernel::Cast)| {
        catalog.has_extension(cast.from.extension()) && catalog.has_extension(cast.to.extension())
    };
    kernel_casts::all().enumerate().filter(there).map(row).collect()
}

/// pg_aggregate
pub(super) fn aggregates(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let row = |aggregate: &cairn_sql_types::kernel::Aggregate| {
        let kind = if aggregate.ordered_set.is_some() { "o" } else { "n" };
        Row::of(&PG_AGGREGATE)
            .set("aggfnoid", Oid(aggregate.oid))
            .set("aggkind", kind)
            .set("aggnumdirectargs", aggregate.ordered_set.unwrap_or(0) as i32)
            .done()
    };
    let there =
        |aggregate: &&cairn_sql_types::kernel::Aggregate| catalog.has_extension(extension::of_number(aggregate.oid));
    let user_defined = catalog.routines().filter_map(|routine| {
        let definition = routine.aggregate()?;
        let row = Row::of(&PG_AGGREGATE)
            .set("aggfnoid", routine.oid())
            .set("aggkind", "n")
            .set("aggtransfn", Oid(definition.transition))
            .set("aggfinalfn", Oid(definition.finalize.unwrap_or(0)))
            .set("aggcombinefn", Oid(definition.combine.unwrap_or(0)))
            .set("aggfinalextra", definition.final_extra)
            .set("aggfinalmodify", "r")
            .set("aggmfinalmodify", "r")
            .set("aggtranstype", Oid(definition.state))
            .set("agginitval", definition.initial.as_deref().map_or(Datum::Null, Datum::text));
        Some(row.done())
    });
    kernel_aggregates::all().filter(there).map(row).chain(user_defined).collect()
}
