//! The table that receives the messages that a source cannot store, or that a sink cannot send.

use cairn_client::{Connection, Error, Result};

use super::bytea_text;
use super::row::append_copy_line;
use super::table::Table;

/// An error can quote a whole value, which the dead-letter table has anyway.
const ERROR_CHARACTERS_MAX: usize = 2000;
const COLUMNS: &str = "subscription, topic, kafka_partition, kafka_offset, key, value, headers, sqlstate, error";

pub(crate) struct DeadLetter<'a> {
    pub(crate) partition: i32,
    /// A message that was not sent has none.
    pub(crate) offset: Option<i64>,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    /// A JSON object.
    pub(crate) headers: String,
    pub(crate) error: &'a Error,
}

pub(crate) struct DeadLetters<'a> {
    table: &'a str,
    subscription: &'a str,
}

impl<'a> DeadLetters<'a> {
    /// Returns whether the table exists. Fails if it cannot take messages.
    pub(crate) fn check(connection: &mut Connection, table: &str) -> Result<bool> {
        let columns = match Table::describe(connection, table) {
            Err(error) if error.code() == "42P01" => return Ok(false),
            described => described?.columns,
        };
        match COLUMNS.split(", ").find(|name| columns.iter().all(|column| column.name != *name)) {
            Some(name) => Err(Error::new("42703", format!("dead-letter table {table} has no column \"{name}\""))
                .with_hint("Name a table that does not exist, so that the subscription creates it.")),
            None => Ok(true),
        }
    }

    /// Creates the table if it is missing.
    pub(crate) fn open(connection: &mut Connection, table: &'a str, subscription: &'a str) -> Result<Self> {
        if Self::check(connection, table)? {
            return Ok(Self { table, subscription });
        }
        connection.execute(&format!(
            "CREATE TABLE IF NOT EXISTS {table} (rejected_at timestamptz DEFAULT now(), subscription text, topic text, \
             kafka_partition int, kafka_offset bigint, key bytea, value bytea, headers jsonb, sqlstate text, \
             error text)"
        ))?;
        Ok(Self { table, subscription })
    }

    pub(crate) fn write<'m>(
        &self,
        connection: &mut Connection,
        topic: &str,
        letters: impl IntoIterator<Item = DeadLetter<'m>>,
    ) -> Result<()> {
        let mut data = Vec::new();
        for DeadLetter { partition, offset, key, value, headers, error } in letters {
            let reason = error.message().chars().filter(|character| *character != '\0').take(ERROR_CHARACTERS_MAX);
            let values: [Option<String>; 9] = [
                Some(self.subscription.to_owned()),
                Some(topic.to_owned()),
                Some(partition.to_string()),
                offset.map(|offset| offset.to_string()),
                key.map(bytea_text),
                value.map(bytea_text),
                Some(headers),
                Some(error.code().to_owned()),
                Some(reason.collect()),
            ];
            append_copy_line(&mut data, values.iter().map(Option::as_deref));
        }
        connection.copy_in(&format!("COPY {} ({COLUMNS}) FROM STDIN", self.table), &data[..]).map(drop)
    }
}
