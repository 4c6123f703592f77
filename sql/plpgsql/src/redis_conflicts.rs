//! ON CONFLICT for the views of Redis members, which have no index. `docs/formats/redis.md` describes their schema.

use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;
use cairn_sql_short::TriggerEvent;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::frame::Frame;
use crate::sql::{Nested, run_nested};

/// Locks the key of a proposed row, and returns the view's row for the same member. A row that lacks a required value
/// has no conflict, so that its insertion reports the error.
pub(crate) async fn find_member(
    backend: &mut Backend,
    event: TriggerEvent,
    frame: &mut Frame,
) -> Result<Option<Vec<Datum>>, Failure> {
    let (view, proposed) = (&event.table, event.new.unwrap_or_default());
    let schema = quote_ident(backend.catalog().schema_by_oid(view.schema).map_or("", |schema| &schema.name));
    let long = "CASE WHEN $3 IS NULL THEN $2 ELSE $3 END";
    let has_name = format!("{schema}.indexed({long}) OPERATOR(pg_catalog.=) $2");
    let shuffle = format!(
        "{schema}.decode_number(pg_catalog.sha256({long}), 0, 4)::pg_catalog.float8 OPERATOR(pg_catalog./) 4294967296"
    );
    let (name, rest, is_complete) = match &*view.name {
        "hash" => {
            (long.to_owned(), format!("{schema}.if_long({long}), m.value"), format!("{has_name} AND $4 IS NOT NULL"))
        }
        "zset" => {
            (long.to_owned(), format!("{schema}.if_long({long}), m.score"), format!("{has_name} AND $4 IS NOT NULL"))
        }
        "set" => (long.to_owned(), format!("{schema}.if_long({long}), {shuffle}"), has_name),
        "list" => (format!("{schema}.encode_position($2)"), "m.value".to_owned(), "$3 IS NOT NULL".to_owned()),
        "stream" => ("$2".to_owned(), format!("{schema}.decode_parts(m.value, 0)"), "$3 IS NOT NULL".to_owned()),
        other => return Err(SqlError::internal(format!("\"{other}\" is not a view of Redis members")).into()),
    };
    // The member is read by a statement of its own, which sees the commit that the lock has waited for.
    let lock = format!(
        "SELECT FROM {schema}.keys WHERE key OPERATOR(pg_catalog.=) $1 AND type OPERATOR(pg_catalog.=) '{}' FOR UPDATE",
        view.name
    );
    let find =
        format!("SELECT $1, $2, {rest} FROM {schema}.member($1, {name}) m WHERE m.value IS NOT NULL AND {is_complete}");
    let types: Vec<TypeId> = view.columns.iter().map(|column| column.ty.id).collect();
    for text in [lock, find] {
        let prepared = cairn_sql_exec::plan::pool_bind::prepare_async(backend, &text, &types).await?;
        run_nested(backend, Nested::new(&prepared, &proposed, 1), frame).await?;
        if frame.result.count == 0 {
            return Ok(None);
        }
    }
    Ok(frame.result.rows.pop())
}
