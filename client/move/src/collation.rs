//! Carries over the source's default collation.

use cairn_client::{Result, quote_literal};

use crate::Link;
use crate::database::Database;

/// Returns the options of CREATE COLLATION for a database's default collation, or `None` if it sorts by bytes.
fn default_collation(database: &mut Database) -> Result<Option<String>> {
    // PostgreSQL 17 renamed a column.
    let query = "SELECT coalesce(d ->> 'datlocprovider', 'c'), d ->> 'datcollate', d ->> 'datctype',
            coalesce(d ->> 'datlocale', d ->> 'daticulocale')
        FROM pg_database, to_jsonb(pg_database) d WHERE datname = current_database()";
    let [provider, collate, ctype, icu] = database.rows::<4>(query, &[])?.pop().unwrap_or_default();
    // The encoding is always UTF8 here, and a modifier such as `@euro` does not change the order.
    let libc = |name: &str| match name.split(['.', '@']).next().unwrap_or_default() {
        "C" | "POSIX" => None,
        locale => Some(quote_literal(&format!("{locale}.UTF-8"))),
    };
    Ok(match provider.as_str() {
        "i" => Some(format!("provider = icu, locale = {}", quote_literal(&icu))),
        "b" => None,
        _ => libc(&collate).map(|collate| {
            format!("lc_collate = {collate}, lc_ctype = {}", libc(&ctype).unwrap_or_else(|| "'C'".to_owned()))
        }),
    })
}

impl Link {
    /// Returns the statement that gives the target the source's default collation. Warns if it must keep its own.
    pub(crate) fn carry_default_collation(&mut self, is_target_empty: bool) -> Result<Option<String>> {
        let (wanted, present) = (default_collation(&mut self.source)?, default_collation(&mut self.target)?);
        let rules = "SELECT d ->> 'daticurules' FROM pg_database, to_jsonb(pg_database) d
            WHERE datname = current_database() AND d ->> 'daticurules' <> ''";
        for rules in self.source.column(rules, &[])? {
            self.print(format!("warning: the ICU rules of the default collation are left out: {rules}"));
        }
        match (wanted, present) {
            (Some(options), None) if is_target_empty => {
                self.print(format!("{} gets the source's default collation ({options}).", self.target));
                return Ok(Some(format!("CREATE COLLATION pg_catalog.\"default\" ({options})")));
            }
            (wanted, present) if wanted != present => {
                let [wanted, present] = [wanted, present].map(|own| own.unwrap_or_else(|| "locale = 'C'".to_owned()));
                self.print(format!(
                    "warning: text will sort differently: the default collation is ({wanted}) on {}, but ({present}) on \
                     {}. To keep the order, move into a new database without a locale.",
                    self.source, self.target
                ));
            }
            _ => {}
        }
        Ok(None)
    }
}
