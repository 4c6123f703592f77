//! The DDL and sequence reservations that a publication with `ddl = true` sends as logical messages.

use std::collections::BTreeMap;

use cairn_client::{Connection, Result, quote_identifier, quote_literal};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::pgoutput::malformed;
use crate::sql;

pub(crate) const DDL: &str = "cairn.ddl";
pub(crate) const SEQUENCE: &str = "cairn.sequence";

#[derive(Deserialize)]
pub(crate) struct Ddl {
    sql: String,
    /// `None` stands for the subscription's owner.
    role: Option<String>,
    #[serde(default)]
    settings: BTreeMap<String, String>,
}

#[derive(Deserialize)]
pub(crate) struct Reservation {
    name: String,
    last: i64,
    called: bool,
    /// The range from `last` to the sequence's bound. A local position in it or beyond it may be a newer reservation.
    keep: Option<[i64; 2]>,
}

pub(crate) fn parse<T: DeserializeOwned>(content: &[u8]) -> Result<T> {
    serde_json::from_slice(content).map_err(|error| malformed(&error.to_string()))
}

impl Ddl {
    /// Runs the statement in the open transaction. The source has validated its constraints, and tables that wait for
    /// their copy would fail them.
    pub(crate) fn run(&self, connection: &mut Connection, subscription: &str) -> Result<()> {
        let assignment =
            |(name, value): (&String, &String)| format!(", {} = {}", quote_identifier(name), quote_literal(value));
        let statement = format!(
            "ALTER SUBSCRIPTION {} REPLAY {} AS {} WITH (cairn.restoring = on{})",
            quote_identifier(subscription),
            quote_literal(&self.sql),
            self.role.as_deref().map_or("current_user".to_owned(), quote_identifier),
            self.settings.iter().map(assignment).collect::<String>()
        );
        connection.execute(&statement).map(drop)
    }
}

pub(crate) fn set_sequence(connection: &mut Connection, reservation: &Reservation) -> Result<()> {
    let Reservation { name, last, called, keep } = reservation;
    let (mut last, mut called) = (*last, *called);
    if let Some([low, high]) = *keep
        && let Ok(local) = sql::value(connection, "SELECT pg_sequence_last_value(to_regclass($1))", &[name])?.parse()
    {
        if (low..=high).contains(&local) {
            return Ok(());
        } else if local > high && high > last {
            (last, called) = (high, true);
        } else if local < low && low < last {
            (last, called) = (low, true);
        }
    }
    connection.execute_with("SELECT setval(to_regclass($1), $2, $3)", &[name, &last, &called]).map(drop)
}
