//! EXPLAIN for statements on remote tables.

use std::time::Instant;

use cairn_sql_binder::tree::Statement;
use cairn_sql_catalog::spread::BUCKETS;
use cairn_sql_types::{Datum, SqlError};

use super::join::Joined;
use super::route::Route;
use super::seat::{Place, Seat};
use crate::failure::Failure;
use crate::prepared::Prepared;
use crate::session::Session;

/// Describes how many replica sets and buckets a route accesses.
fn asked(route: &Route, seat: &Seat) -> String {
    format!("replica sets: {} of {}, buckets: {} of {BUCKETS}", route.sets.len(), seat.sets.len(), route.buckets)
}

impl Session {
    /// Returns the EXPLAIN lines that show where a statement runs. If it is pushed down, they include the plan of the
    /// first replica set.
    pub(crate) async fn explain_far(
        &mut self,
        inner: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Vec<String>, Failure> {
        let mut statement = inner.statement().cloned().ok_or_else(|| SqlError::internal("EXPLAIN has no statement"))?;
        let mut lines = Vec::new();
        if let (Place::Far(seat), true) = (self.place(inner), self.is_whole(inner, &mut statement)) {
            let (route, _) = self.route_within(&seat, &mut statement, params)?;
            let is_alone = self.sets_for(&seat, inner, &mut statement, params)?.is_some();
            if is_alone || self.merge_of(&mut statement, inner, params)?.is_some() {
                let how = if route.sets.len() > 1 { ": partial results merged on the coordinator" } else { "" };
                lines.push(format!("On {}{how} ({})", route.sets.join(", "), asked(&route, &seat)));
                let (text, values) =
                    (format!("EXPLAIN (COSTS OFF) {}", inner.text_as_bound()), self.params_of(inner, params)?);
                let explain = async |session: &mut Self, joined: &mut Joined| {
                    session.start(joined, (&text, &values))?;
                    Ok(session.hear(joined, deadline).await?.rows)
                };
                let told = self.with_branch(&route.sets[0], false, deadline, explain).await?;
                lines
                    .extend(told.iter().flatten().flatten().map(|line| format!("  {}", String::from_utf8_lossy(line))));
                return Ok(lines);
            }
        }
        if let Some((table, seat)) = statement.target().and_then(|table| Some((table, Seat::of_table(table)?))) {
            let what = if matches!(statement, Statement::Insert(_)) {
                "computed on the coordinator and sent to"
            } else {
                "selected on the coordinator and changed on"
            };
            lines.push(format!("Rows of {} are {what} {}", table.name, seat.sets.join(", ")));
        }
        for mention in statement.mentions() {
            let Some(seat) = Seat::of_table(&mention.table) else { continue };
            let route = self.route_of(&mention, params)?;
            lines.push(format!(
                "Rows of {} are fetched from {} ({})",
                mention.table.name,
                route.sets.join(", "),
                asked(&route, &seat)
            ));
        }
        Ok(lines)
    }
}
