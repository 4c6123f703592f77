//! Carries over the source's default collation. Cairn's default is always byte order, so each column that relies on the
//! default gets a COLLATE clause.

use std::collections::HashSet;

use cairn_client::scanner::tokens;
use cairn_client::{Result, quote_identifier};

use crate::database::{Database, relations};

/// A linguistic default collation.
pub(crate) struct DefaultCollation {
    /// Its quoted name in Cairn.
    pub(crate) name: String,
    /// The quoted names of tables and columns.
    columns: HashSet<[String; 2]>,
}

impl DefaultCollation {
    /// Returns `None` if the source sorts by bytes.
    pub(crate) fn of(source: &mut Database) -> Result<Option<Self>> {
        // PostgreSQL 17 renamed a column.
        let query =
            "SELECT datlocprovider, datcollate, coalesce(to_jsonb(d) ->> 'datlocale', to_jsonb(d) ->> 'daticulocale')
            FROM pg_database d WHERE datname = current_database()";
        let [provider, libc, icu] = source.rows::<3>(query, &[])?.pop().unwrap_or_default();
        let name = match (provider.as_str(), libc.split(['.', '@']).next().unwrap_or_default()) {
            ("i", _) => format!("{}-x-icu", icu.split('.').next().unwrap_or_default().replace('_', "-")),
            ("b", _) | (_, "C" | "POSIX") => return Ok(None),
            (_, locale) => locale.to_owned(),
        };
        let query = format!(
            "SELECT c.name, quote_ident(attname) FROM {} JOIN pg_attribute ON attrelid = c.oid
            WHERE c.relkind IN ('r', 'p') AND attcollation = 100 AND NOT attisdropped",
            relations()
        );
        Ok(Some(Self { name: quote_identifier(&name), columns: source.rows(&query, &[])?.into_iter().collect() }))
    }

    /// Adds the clause to the columns of a CREATE TABLE that pg_dump has written.
    pub(crate) fn add_to(&self, statement: &mut String) {
        const START: &str = "CREATE TABLE ";
        let Some(rest) = statement.strip_prefix(START) else { return };
        let (mut table, mut column, mut depth, mut ends) = ("", None::<&str>, 0, Vec::<usize>::new());
        for (_, at, text) in tokens(rest) {
            if depth == 1 {
                let name = *column.get_or_insert(text);
                if matches!(text, "," | ")") {
                    ends.extend(
                        self.columns.contains(&[table.to_owned(), name.to_owned()]).then_some(START.len() + at),
                    );
                    column = None;
                }
            }
            match text {
                "(" if depth == 0 => (table, depth) = (rest[..at].trim_end(), 1),
                "(" | "[" => depth += 1,
                ")" if depth == 1 => break,
                ")" | "]" => depth -= 1,
                _ => {}
            }
        }
        for end in ends.into_iter().rev() {
            statement.insert_str(end, &format!(" COLLATE pg_catalog.{}", self.name));
        }
    }
}
