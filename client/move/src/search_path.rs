//! Finds the functions that would fail on the way back, because changes are applied with an empty search path.
//!
//! PostgreSQL resolves the names in a function's body at each call, so only the text shows what it needs.

use std::collections::{BTreeMap, HashSet};

use cairn_client::Result;
use cairn_client::scanner::{Quote, Token, tokens, unquote};
use cairn_subscriber::sql::USER_SCHEMA;

use crate::database::{Database, relations};

/// The words after which a name is a relation or a type. The last is the end of `::`.
const BEFORE_RELATION_OR_TYPE: [&str; 5] = ["from", "join", "update", "table", ":"];

/// Describes each function that a check, an index, a generated column or a partition key reaches, and that names a
/// user's object without its schema.
pub(crate) fn problems(postgres: &mut Database) -> Result<Vec<String>> {
    let relations = relations();
    let called = format!(
        "SELECT DISTINCT call[1] FROM (
            SELECT conbin::text FROM pg_constraint WHERE contype = 'c'
            UNION ALL SELECT concat(indexprs, indpred) FROM pg_index
            UNION ALL SELECT partexprs::text FROM pg_partitioned_table
            UNION ALL SELECT adbin::text FROM {relations} JOIN pg_attrdef ON adrelid = c.oid
                JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum WHERE attgenerated <> ''
        ) e (tree), regexp_matches(tree, ':(?:op)?funcid ([0-9]+)', 'g') call"
    );
    // A function with a search path of its own passes it on to those that it calls.
    let routines = format!(
        "SELECT p.oid, proname, p.oid::regprocedure, n.nspname, coalesce(pg_get_function_sqlbody(p.oid), prosrc)
        FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace JOIN pg_language l ON l.oid = prolang
        WHERE {USER_SCHEMA} AND lanname IN ('sql', 'plpgsql')
            AND NOT EXISTS (SELECT FROM unnest(proconfig) setting WHERE setting ~ '^search_path=')"
    );
    let schemas_of = |postgres: &mut Database, catalog: &str, prefix: &str| -> Result<BTreeMap<String, String>> {
        let query = format!(
            "SELECT {prefix}name, min(quote_ident(n.nspname)) FROM {catalog} JOIN pg_namespace n ON n.oid = {prefix}namespace
            WHERE n.nspname = 'pg_catalog' OR {USER_SCHEMA} GROUP BY 1 HAVING bool_and(n.nspname <> 'pg_catalog')"
        );
        Ok(postgres.rows(&query, &[])?.into_iter().map(|[name, schema]| (name, schema)).collect())
    };
    // Each table and view has a type of its name.
    let (functions, types) = (schemas_of(postgres, "pg_proc", "pro")?, schemas_of(postgres, "pg_type", "typ")?);
    let (routines, called) = (postgres.rows::<5>(&routines, &[])?, postgres.column(&called, &[])?);
    let mut pending: Vec<&[String; 5]> = routines.iter().filter(|[oid, ..]| called.contains(oid)).collect();
    let (mut seen, mut problems) = (HashSet::new(), Vec::new());
    while let Some([oid, _, signature, _, body]) = pending.pop() {
        if !seen.insert(oid) {
            continue;
        }
        let words: Vec<String> =
            [String::new(), String::new()].into_iter().chain(words(body)).chain([String::new()]).collect();
        let mut unqualified = None;
        for window in words.windows(4) {
            let [earlier, before, name, after] = window else { continue };
            if before == "." && after == "(" {
                pending.extend(routines.iter().filter(|[_, own, _, schema, _]| own == name && schema == earlier));
            } else if before != "." && after == "(" {
                unqualified = unqualified.or(functions.get_key_value(name));
            } else if BEFORE_RELATION_OR_TYPE.contains(&before.as_str()) && after != "." && earlier != "distinct" {
                unqualified = unqualified.or(types.get_key_value(name));
            }
        }
        problems.extend(unqualified.map(|(name, schema)| {
            format!(
                "function {signature} names {name} without a schema, so it would fail when PostgreSQL applies changes \
                 after the switch: run ALTER FUNCTION {signature} SET search_path = {schema}"
            )
        }));
    }
    Ok(problems)
}

/// Returns the tokens of a body, with each identifier as the catalog spells it.
fn words(body: &str) -> impl Iterator<Item = String> {
    tokens(body).map(|(token, _, text)| match token {
        Token::Quoted(Quote::Identifier) => unquote(text, "\""),
        _ => text.to_ascii_lowercase(),
    })
}
