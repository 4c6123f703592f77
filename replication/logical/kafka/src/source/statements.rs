//! The statements that store rows. Values are always data or parameters, never SQL.

use bytes::BytesMut;
use cairn_client::types::{Format, IsNull, to_sql_checked};
use cairn_client::{Connection, Error, Result, ToSql, Type, quote_identifier};

use super::row::{Action, Row};
use super::table::{Column, Table};

/// Writes rows in order. Neighbours with the same columns share a statement.
pub(super) fn write_rows(connection: &mut Connection, table: &Table, rows: &[&Row]) -> Result<()> {
    for run in rows.chunk_by(|a, b| a.shares_statement(b)) {
        let columns = run[0].columns(&table.columns);
        match run[0].action {
            Action::Insert => {
                let mut data = Vec::with_capacity(run.iter().map(|row| row.line.len()).sum());
                run.iter().for_each(|row| data.extend_from_slice(&row.line));
                connection.copy_in(&format!("COPY {} ({}) FROM STDIN", table.name, names(&columns)), &data[..])?
            }
            Action::Upsert => execute_for_each(connection, &upsert_sql(table, &columns), run)?,
            Action::Update => update(connection, table, &columns, run)?,
            Action::Delete if columns.is_empty() => connection.execute(&format!("DELETE FROM {}", table.name))?,
            Action::Delete => execute_for_each(connection, &delete_sql(table, &columns), run)?,
        };
    }
    Ok(())
}

fn execute_for_each(connection: &mut Connection, sql: &str, rows: &[&Row]) -> Result<u64> {
    let values: Vec<Text<'_>> = rows.iter().flat_map(|row| &row.parameters).map(|text| Text(text.as_deref())).collect();
    let params: Vec<&(dyn ToSql + Sync)> = values.iter().map(|value| value as &(dyn ToSql + Sync)).collect();
    connection.execute_many(sql, params.chunks(rows[0].parameters.len()))
}

fn list(columns: &[&Column], separator: &str, item: impl Fn(String, usize) -> String) -> String {
    let items = columns.iter().zip(1..).map(|(column, number)| item(quote_identifier(&column.name), number));
    items.collect::<Vec<_>>().join(separator)
}

fn names(columns: &[&Column]) -> String {
    list(columns, ", ", |name, _| name)
}

fn delete_sql(table: &Table, key: &[&Column]) -> String {
    format!("DELETE FROM {} WHERE {}", table.name, list(key, " AND ", |name, number| format!("{name} = ${number}")))
}

fn update(connection: &mut Connection, table: &Table, columns: &[&Column], rows: &[&Row]) -> Result<u64> {
    let pairs = |is_key: bool, separator: &str| {
        let chosen = columns.iter().zip(1..).filter(|(column, _)| column.is_key == is_key);
        let pairs = chosen.map(|(column, number)| format!("{} = ${number}", quote_identifier(&column.name)));
        pairs.collect::<Vec<_>>().join(separator)
    };
    let (name, key) = (&table.name, pairs(true, " AND "));
    let sql = match pairs(false, ", ") {
        values if values.is_empty() => format!("SELECT FROM {name} WHERE {key}"),
        values => format!("UPDATE {name} SET {values} WHERE {key}"),
    };
    let count = execute_for_each(connection, &sql, rows)?;
    if count < rows.len() as u64 {
        return Err(Error::new(
            "P0002",
            "the change lacks an unchanged value, and the table lacks the row that has it",
        ));
    }
    Ok(count)
}

fn upsert_sql(table: &Table, columns: &[&Column]) -> String {
    let (key, others): (Vec<&Column>, Vec<&Column>) = columns.iter().copied().partition(|column| column.is_key);
    let action = match others.is_empty() {
        true => "NOTHING".to_owned(),
        false => format!("UPDATE SET {}", list(&others, ", ", |name, _| format!("{name} = excluded.{name}"))),
    };
    let (all, values, key) = (names(columns), list(columns, ", ", |_, number| format!("${number}")), names(&key));
    format!(
        "INSERT INTO {} ({all}) OVERRIDING SYSTEM VALUE VALUES ({values}) ON CONFLICT ({key}) DO {action}",
        table.name
    )
}

/// A parameter of any type, as input text.
#[derive(Debug)]
struct Text<'a>(Option<&'a str>);

impl ToSql for Text<'_> {
    fn to_sql(&self, _: &Type, output: &mut BytesMut) -> Result<IsNull, Box<dyn std::error::Error + Sync + Send>> {
        self.0.to_sql(&Type::TEXT, output)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        Format::Text
    }

    to_sql_checked!();
}
