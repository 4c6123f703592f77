//! The table for rows that a subscription cannot store. A row enters it in the commit that stores the other rows of its
//! transaction.

use cairn_client::scanner::unquote;
use cairn_client::{Connection, Error, Result, quote_identifier};
use serde_json::{Map, json};

use crate::options::Options;
use crate::pgoutput::{Tuple, Value};
use crate::table::{Change, Operation, Table};
use crate::{Definition, Worker, sql};

/// The operation of a row from the first copy.
const COPY: &str = "COPY";

/// Returns whether an error is the fault of one row: a bad value, a violated constraint, an exception of a trigger, or a
/// value that is too large for an index. Any other error would reject every row.
pub(crate) fn is_about_row(error: &Error) -> bool {
    let is_too_large = error.code() == "54000" && error.message().starts_with("index row");
    error.is_from_server() && (is_too_large || matches!(error.code().get(..2), Some("22" | "23" | "P0")))
}

/// Tells how to set rows aside.
pub(crate) fn advice(definition: &Definition) -> String {
    let name = quote_identifier(&definition.name);
    format!("To set only the failing rows aside, run ALTER SUBSCRIPTION {name} SET (dead_letter = 'rejected_row').")
}

#[derive(Clone, Copy)]
pub(crate) struct DeadLetters<'a> {
    worker: &'a Worker,
    table: &'a str,
}

impl<'a> DeadLetters<'a> {
    pub(crate) fn of(worker: &'a Worker, options: &'a Options) -> Option<Self> {
        options.dead_letter.as_deref().map(|table| Self { worker, table })
    }

    /// Like [`Self::of`], and creates the table if it is missing.
    pub(crate) fn open(target: &mut Connection, worker: &'a Worker, options: &'a Options) -> Result<Option<Self>> {
        let found = Self::of(worker, options);
        if let Some(Self { table, .. }) = found
            && sql::value(target, "SELECT to_regclass($1)", &[table])?.is_empty()
        {
            target.execute(&format!(
                "CREATE TABLE {table} (rejected_at timestamptz DEFAULT now(), subscription text, relation text,
                    operation text, old_row jsonb, new_row jsonb, sqlstate text, error text);
                ALTER TABLE {table} REPLICA IDENTITY FULL"
            ))?;
        }
        Ok(found)
    }

    pub(crate) fn store_change(
        self,
        target: &mut Connection,
        table: &Table,
        change: &Change,
        why: &Error,
    ) -> Result<()> {
        let object = |tuple: &Tuple| {
            let sent = table.published_columns().zip(tuple).filter(|(_, value)| **value != Value::Unchanged);
            json!(sent.map(|(name, value)| (plain_name(name), json!(value.text()))).collect::<Map<_, _>>()).to_string()
        };
        let new = (change.operation != Operation::Delete).then(|| object(&change.new));
        self.store(target, [&table.name, change.operation.keyword()], [change.old.as_ref().map(object), new], why)
    }

    fn store(self, target: &mut Connection, what: [&str; 2], rows: [Option<String>; 2], why: &Error) -> Result<()> {
        let ([relation, operation], [old, new]) = (what, rows.each_ref().map(Option::as_deref));
        let insert = format!(
            "INSERT INTO {} (subscription, relation, operation, old_row, new_row, sqlstate, error)
            VALUES ($1, $2::text::regclass::text, $3, $4, $5, $6, $7)",
            self.table
        );
        let (subscription, code, error) = (self.worker.definition().name.as_str(), why.code(), why.message());
        let values = [Some(subscription), Some(relation), Some(operation), old, new, Some(code), Some(error)];
        target.query_text(&insert, &values)?;
        if why.is_from_server() {
            tracing::warn!(subscription, relation, operation, code, dead_letter = self.table, "set a row aside");
        }
        Ok(())
    }

    /// Deletes the rows that an earlier copy of a table has set aside.
    pub(crate) fn forget_copy(self, target: &mut Connection, relation: &str) -> Result<()> {
        let delete = format!(
            "DELETE FROM {} WHERE subscription = $1 AND relation = $2::text::regclass::text AND operation = '{COPY}'",
            self.table
        );
        sql::column(target, &delete, &[&self.worker.definition().name, relation]).map(drop)
    }

    /// Copies lines in the open transaction, and halves them until each that fails stands alone. Returns the number of
    /// stored rows.
    pub(crate) fn copy(self, target: &mut Connection, statement: &str, relation: &str, lines: &[u8]) -> Result<u64> {
        target.execute("SAVEPOINT lines")?;
        let error = match target.copy_in(statement, lines) {
            Err(error) if is_about_row(&error) => error,
            copied => return copied.and_then(|rows| target.execute("RELEASE lines").map(|_| rows)),
        };
        target.execute("ROLLBACK TO lines; RELEASE lines")?;
        let lengths: Vec<usize> = lines.split_inclusive(|byte| *byte == b'\n').map(<[u8]>::len).collect();
        if lengths.len() > 1 {
            let (first, second) = lines.split_at(lengths[..lengths.len() / 2].iter().sum());
            return Ok(self.copy(target, statement, relation, first)? + self.copy(target, statement, relation, second)?);
        }
        let line = json!(String::from_utf8_lossy(lines).trim_end_matches('\n')).to_string();
        self.store(target, [relation, COPY], [None, Some(line)], &error)?;
        self.worker.report(|status| status.rejected += 1);
        Ok(0)
    }
}

fn plain_name(quoted: &str) -> String {
    if quoted.starts_with('"') { unquote(quoted, "\"") } else { quoted.to_owned() }
}
