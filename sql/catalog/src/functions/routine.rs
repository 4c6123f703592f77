//! Definitions of functions, rules, triggers and system views as SQL text.

use cairn_sql_types::functions::{self, quote_ident};
use cairn_sql_types::kernel::{Body, Function, Volatility};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId, aggregates, io, type_name};

use super::names::relation_name;
use super::{Answer, Call, function_schema};
use crate::schema::{Oid, SystemRelation};
use crate::system::dependencies::view_of;

impl Call<'_> {
    pub(super) fn routine(&self, name: &str) -> Answer {
        Some(match name {
            "pg_get_functiondef" => match self.catalog.routine(self.oid(0)) {
                Some(own) if own.aggregate().is_some() => Err(is_aggregate_error(&own.name)),
                Some(own) => {
                    let schema = self.catalog.schema_by_oid(Oid(own.schema)).map(|schema| schema.name.clone());
                    let schema = schema.unwrap_or_default();
                    Ok(Datum::text(own.definition(&schema, |ty| self.type_shown(ty), |text| self.shown_text(text))))
                }
                None => function_definition(self.oid(0).0),
            },
            "pg_get_function_sqlbody" => {
                let body = self.catalog.routine(self.oid(0)).and_then(|routine| routine.standard_body_text());
                Ok(body.map_or(Datum::Null, |body| Datum::text(self.shown_text(&body))))
            }
            "pg_get_function_arg_default" => {
                Ok(self.argument_default().map_or(Datum::Null, |default| Datum::text(self.shown_text(default))))
            }
            "pg_get_ruledef" => Ok(self.rule_definition()),
            "pg_get_triggerdef" => Ok(self
                .trigger_definition()
                .or_else(|| self.internal_trigger_definition())
                .map_or(Datum::Null, Datum::text)),
            _ => return None,
        })
    }

    fn argument_default(&self) -> Option<&str> {
        let Some(Datum::Int4(number)) = self.args.get(1) else { return None };
        let at = usize::try_from(*number).ok()?.checked_sub(1)?;
        self.catalog.routine(self.oid(0))?.parameters.get(at)?.default.as_deref()
    }

    /// Implements `pg_get_triggerdef`.
    fn trigger_definition(&self) -> Option<String> {
        let (table, trigger) = self.catalog.find_trigger(self.oid(0))?;
        let (function_schema, function_name) = trigger.function_name(self.catalog)?;
        let in_schema = |schema: Oid, name: &str| {
            let schema = self.catalog.schema_by_oid(schema).map(|schema| quote_ident(&schema.name));
            format!("{}.{}", schema.unwrap_or_default(), quote_ident(name))
        };
        let path = &self.facts.search_path;
        let found = path.iter().find(|schema| {
            **schema == function_schema || self.catalog.routines_named(**schema, function_name).next().is_some()
        });
        let function = match found.map_or(Oid::PG_CATALOG, |schema| *schema) == function_schema {
            true => quote_ident(function_name),
            false => in_schema(function_schema, function_name),
        };
        let (name, is_pretty) = (self.subject_name(table.oid)?, self.boolean(1));
        Some(self.shown_text(&trigger.definition(&table, (&name, &function), is_pretty)))
    }

    fn internal_trigger_definition(&self) -> Option<String> {
        let (table, trigger) = crate::system::internal_triggers::find(self.catalog, self.oid(0))?;
        let other = trigger.other_table.and_then(|other| relation_name(self.catalog, self.facts, other));
        Some(trigger.definition(&self.subject_name(table.oid)?, other))
    }

    /// Names the relation of a trigger or rule. It is always schema-qualified, except in pretty mode.
    fn subject_name(&self, relation: Oid) -> Option<String> {
        if self.boolean(1) {
            return relation_name(self.catalog, self.facts, relation);
        }
        let (schema, name, _) = self.catalog.relation_by_oid(relation)?.identity();
        Some(format!("{}.{}", quote_ident(&self.catalog.schema_by_oid(schema)?.name), quote_ident(&name)))
    }

    /// Implements `pg_get_ruledef` for the `_RETURN` rule of a view.
    fn rule_definition(&self) -> Datum {
        let view = self.catalog.view(view_of(self.oid(0)));
        let Some((view, name)) = view.and_then(|view| Some((view, self.subject_name(view.oid)?))) else {
            return Datum::Null;
        };
        let query = self.query_text(&view.query);
        Datum::text(format!("CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {name} DO INSTEAD  {query};"))
    }
}

fn is_aggregate_error(name: &str) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is an aggregate function"))
}

fn function_definition(oid: u32) -> Result<Datum, SqlError> {
    if let Some(aggregate) = aggregates::by_oid(oid) {
        return Err(is_aggregate_error(aggregate.name));
    }
    let Some(function) = functions::by_oid(oid) else {
        return Ok(io::functions::by_oid(oid).map_or(Datum::Null, |own| {
            let args: Vec<TypeId> = own.args.iter().map(|oid| TypeId(*oid)).collect();
            Datum::text(text(own.name, &types(&args), TypeId(own.result), "IMMUTABLE PARALLEL SAFE STRICT"))
        }));
    };
    let set = if matches!(function.body, Body::Set(..)) { "SETOF " } else { "" };
    let result = format!("{set}{}", type_name::format_type(function.result, None));
    Ok(Datum::text(text_of(function.name, &arguments(function), &result, &properties(function))))
}

fn arguments(function: &Function) -> String {
    match (function.variadic, function.args.split_last()) {
        (true, Some((last, others))) => {
            let last = format!("VARIADIC {}", type_name::format_type(*last, None));
            let others = others.iter().map(|ty| type_name::format_type(*ty, None));
            others.chain([last]).collect::<Vec<_>>().join(", ")
        }
        _ => types(function.args),
    }
}

fn types(args: &[TypeId]) -> String {
    args.iter().map(|ty| type_name::format_type(*ty, None)).collect::<Vec<_>>().join(", ")
}

fn properties(function: &Function) -> String {
    let volatility = match function.volatility {
        Volatility::Immutable => "IMMUTABLE ",
        Volatility::Stable => "STABLE ",
        Volatility::Volatile => "",
    };
    let window = if matches!(function.body, Body::Window) { "WINDOW " } else { "" };
    format!("{window}{volatility}PARALLEL SAFE{}", if function.strict { " STRICT" } else { "" })
}

fn text(name: &str, args: &str, result: TypeId, properties: &str) -> String {
    text_of(name, args, &type_name::format_type(result, None), properties)
}

fn text_of(name: &str, args: &str, result: &str, properties: &str) -> String {
    let schema = if function_schema(name) == Oid::PG_CATALOG { "pg_catalog" } else { "information_schema" };
    format!(
        "CREATE OR REPLACE FUNCTION {schema}.{}({args})\n RETURNS {result}\n LANGUAGE internal\n {properties}\nAS $function${name}$function$\n",
        quote_ident(name)
    )
}

/// Returns a placeholder definition that lists the columns of a system view, which has no SQL text.
pub(crate) fn system_view(view: &SystemRelation) -> String {
    let schema = if view.schema == Oid::PG_CATALOG { "pg_catalog" } else { "information_schema" };
    let columns: Vec<String> = view.columns.iter().map(|(name, _)| quote_ident(name)).collect();
    format!(" SELECT {}\n   FROM {schema}.{};", columns.join(",\n    "), quote_ident(view.name))
}
