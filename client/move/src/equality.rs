//! Lets PostgreSQL follow tables without a key whose columns have no equality operator, such as `json`.
//!
//! Its apply worker finds a row by comparing every column with the default operator class of its type. The missing
//! classes are created in the schema of the [`fence`], so they disappear when PostgreSQL becomes writable again.

use cairn_client::Result;

use crate::database::Database;
use crate::fence;

const IS_KEYLESS: &str = "c.relkind = 'r' AND c.relreplident = 'f'
    AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indimmediate)";

/// Domains, arrays and composite types use the classes of their parts.
const INCOMPARABLE_TYPES: &str = "SELECT t.typname FROM pg_type t WHERE t.typnamespace = 'pg_catalog'::regnamespace
    AND (t.typcategory = 'G' OR t.typname IN ('json', 'jsonpath', 'pg_snapshot', 'refcursor', 'txid_snapshot', 'xml'))
    AND NOT EXISTS (SELECT FROM pg_opclass JOIN pg_am a ON a.oid = opcmethod
        WHERE opcintype = t.oid AND opcdefault AND amname IN ('btree', 'hash'))";

/// Makes a read-only PostgreSQL compare the values of those types by their text.
pub(crate) fn define(database: &mut Database) -> Result<()> {
    if database.is_cairn || database.relations_where(IS_KEYLESS)?.is_empty() {
        return Ok(());
    }
    let schema = fence::NAME;
    for name in database.column(INCOMPARABLE_TYPES, &[])? {
        database.execute(&format!(
            "CREATE FUNCTION {schema}.equal({name}, {name}) RETURNS boolean IMMUTABLE STRICT LANGUAGE plpgsql
                SET search_path = pg_catalog, pg_temp SET extra_float_digits = 3
                AS 'BEGIN RETURN $1::text = $2::text; END';
            CREATE FUNCTION {schema}.hash({name}) RETURNS integer IMMUTABLE STRICT RETURN hashtext($1::text);
            CREATE OPERATOR {schema}.= (LEFTARG = {name}, RIGHTARG = {name}, FUNCTION = {schema}.equal);
            CREATE OPERATOR CLASS {schema}.{name}_ops DEFAULT FOR TYPE {name} USING hash
                AS OPERATOR 1 {schema}.=, FUNCTION 1 {schema}.hash({name})"
        ))?;
    }
    Ok(())
}
