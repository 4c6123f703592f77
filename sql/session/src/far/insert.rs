//! INSERT into remote tables. The coordinator computes the rows and sends each to the replica set that owns its key.
//!
//! The text of ON CONFLICT and RETURNING is forwarded unchanged if it has the same meaning on the replica sets.
//! Otherwise the coordinator deparses ON CONFLICT and evaluates RETURNING itself.

use std::collections::BTreeMap;
use std::time::Instant;

use cairn_sql_binder::elsewhere::{InsertFrame, Writer, insert_frame};
use cairn_sql_binder::tree::{Insert, InsertSource, OutputColumn, Statement};
use cairn_sql_catalog::schema::{ForeignKey, Table};
use cairn_sql_short::eval_constant;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, Type, TypeId};

use super::answer::{Answer, Value};
use super::found_here::{Returning, Written};
use super::row_by_row::coordinator_upsert;
use super::seat::Seat;
use super::spread::{Placed, names, new_rows, rows_at_once, whole_row, with_places};
use crate::client::{Client, Formats};
use crate::failure::Failure;
use crate::own_statement::Nobody;
use crate::prepared::Prepared;
use crate::run::{Completed, Wish};
use crate::session::Session;

/// Number of row-change reports that a COPY accumulates before they are processed.
const MESSAGES_MAX: usize = 200;

impl Session {
    /// Returns whether the text of ON CONFLICT and RETURNING can be forwarded unchanged.
    pub(super) fn has_plain_frame(&self, insert: &Insert, prepared: &Prepared) -> bool {
        *prepared.has_plain_frame.get_or_init(|| {
            let is_renamed =
                prepared.bound.as_ref().is_some_and(|bound| bound.flags.through_view || bound.flags.numbers_tables);
            let mut statement = Statement::Insert(Box::new(insert.clone()));
            !(prepared.is_part || is_renamed)
                && statement.frame_stands_alone(&prepared.text, &self.catalog(), &insert.table)
        })
    }

    /// Runs an INSERT for which [`Self::has_plain_frame`] holds.
    pub(super) async fn insert_far(
        &mut self,
        insert: &Insert,
        prepared: &Prepared,
        params: &[Datum],
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let frame = insert_frame(prepared.text_as_bound())?;
        let (into, rows) = self.new_rows(insert, prepared, params, deadline).await?;
        let rows = self.claim_rows(insert, &into, with_places(&insert.table, &into, rows)?, deadline).await?;
        let mut answer = Answer::begin(prepared, wish, client);
        answer.count("INSERT 0 0");
        let own = self.params_of(prepared, params)?;
        self.send_rows(&insert.table, &into, rows, (frame, own), &mut answer, deadline, client).await?;
        Ok(answer.end())
    }

    /// Runs an INSERT whose ON CONFLICT or RETURNING text cannot be forwarded.
    pub(super) async fn insert_computed(
        &mut self,
        insert: &Insert,
        write: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Written, Failure> {
        let settled = self.conflict_settled(write, params, deadline).await?;
        let write = settled.as_ref().unwrap_or(write);
        let insert = if let Some(Statement::Insert(settled)) = write.statement() { settled } else { insert };
        let (into, rows) = self.new_rows(insert, write, params, deadline).await?;
        self.insert_found(&Insert { columns: into, ..insert.clone() }, write, rows, params, deadline).await
    }

    /// Inserts computed rows, which have values for all of `insert.columns`.
    pub(super) async fn insert_found(
        &mut self,
        insert: &Insert,
        write: &Prepared,
        rows: Vec<Vec<Datum>>,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Written, Failure> {
        if let Some(upsert) = coordinator_upsert(insert) {
            return Box::pin(self.upsert_rows((insert, upsert), write, rows, params, deadline)).await;
        }
        let (table, into) = (&insert.table, &insert.columns);
        self.expect_moves(write.statement())?;
        let (catalog, settings) = (self.catalog(), self.bind_settings());
        let mut tail =
            self.with_eval(|eval| Writer { catalog: &catalog, settings: &settings, eval, params }.conflict(insert))?;
        let returning = Returning { table, rel: insert.rel, targets: &insert.returning, checks: &insert.checks };
        let live: Vec<usize> = table.live_columns().map(|(at, _)| at).collect();
        let mut columns = Vec::new();
        if returning.is_wanted() {
            let returned = |ty: Type| OutputColumn { name: "".into(), ty, source: None };
            columns.push(returned(Type::plain(TypeId::XID)));
            columns.extend(live.iter().map(|column| returned(table.columns[*column].ty)));
            tail += " RETURNING own.xmax";
            tail.extend(live.iter().map(|column| format!(", own.{}", quote_ident(&table.columns[*column].name))));
        }
        let rows = self.claim_rows(insert, into, with_places(table, into, rows)?, deadline).await?;
        let formats = Formats::default();
        let (mut answer, frame) = (Answer::kept(&columns, &formats), InsertFrame { alias: "own", tail: &tail });
        self.send_rows(table, into, rows, (frame, Vec::new()), &mut answer, deadline, &mut Nobody).await?;
        // In RETURNING, the relation of the proposed row has a single column: `xmax`.
        let proposed = insert.on_conflict.as_ref().and_then(|conflict| conflict.proposed());
        let rows: Vec<_> =
            answer.held.rows.iter().map(|row| whole_row(table, &live, row[1..].iter().cloned())).collect();
        let xmax = answer.held.rows.iter().map(|row| proposed.map(|rel| ((rel, 0), &row[0])).into_iter().collect());
        let changed: Vec<_> = rows.iter().map(Vec::as_slice).zip(xmax).collect();
        let written = self.written(&returning, &changed, params, deadline).await?;
        Ok(Written { count: answer.rows.unwrap_or(0), ..written })
    }

    /// Computes the rows of an INSERT, including defaults. Also returns the columns that they have values for.
    async fn new_rows(
        &mut self,
        insert: &Insert,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<(Vec<usize>, Vec<Vec<Datum>>), Failure> {
        let rows = match (insert.source.to_query(), &insert.source) {
            (None, InsertSource::Values(rows)) => {
                let types = || insert.columns.iter().map(|column| insert.table.columns[*column].ty);
                let mut computed = Vec::with_capacity(rows.len());
                for row in rows {
                    let values = |context: &EvalContext<'_>| {
                        let values = row.iter().zip(types());
                        values.map(|(value, ty)| eval_constant(value, ty, params, context)).collect()
                    };
                    computed.push(self.evaluate_row::<Vec<Datum>>(params, deadline, values).await?);
                }
                computed
            }
            (query, _) => {
                let query = query.ok_or_else(|| SqlError::internal("INSERT has no row source"))?;
                self.rows_wherever(query, prepared, params, deadline).await?
            }
        };
        self.with_defaults(insert, rows, params, deadline).await
    }

    /// Appends the defaults of omitted columns, evaluated once per row.
    async fn with_defaults(
        &mut self,
        insert: &Insert,
        mut rows: Vec<Vec<Datum>>,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<(Vec<usize>, Vec<Vec<Datum>>), Failure> {
        let mut into = insert.columns.clone();
        into.extend(insert.defaults.iter().map(|(column, _)| *column));
        let ty = |column: &usize| insert.table.columns[*column].ty;
        let defaults = |context: &EvalContext<'_>| {
            insert.defaults.iter().map(|(column, value)| eval_constant(value, ty(column), params, context)).collect()
        };
        if !insert.defaults.is_empty() {
            for row in &mut rows {
                row.extend(self.evaluate_row::<Vec<Datum>>(params, deadline, defaults).await?);
            }
        }
        Ok((into, rows))
    }

    /// Inserts rows of COPY FROM if their table is remote. Returns whether it is.
    pub(crate) async fn copied_far(
        &mut self,
        table: &Table,
        into: &[usize],
        rows: &[Vec<Datum>],
        deadline: Option<Instant>,
    ) -> Result<bool, Failure> {
        if Seat::of_table(table).is_none() {
            return Ok(false);
        }
        // Bind an INSERT of these columns to obtain the defaults of the others.
        let nulls = vec!["NULL"; into.len()].join(", ");
        let text = format!("INSERT INTO {} ({}) VALUES ({nulls})", self.full_name(table), names(table, into));
        let prepared = self.prepare_one(&text, &[])?;
        let Some(Statement::Insert(insert)) = prepared.statement() else {
            return Err(SqlError::internal("internal INSERT was bound as another kind of statement").into());
        };
        let (into, rows) = self.with_defaults(insert, rows.to_vec(), &[], deadline).await?;
        self.send_silently(table, &into, rows, deadline).await?;
        let is_own = |key: &ForeignKey| key.target == table.oid;
        if self.far.heard.len() >= MESSAGES_MAX && !table.foreign_keys.iter().any(is_own) {
            // Without a self-referencing foreign key, later rows cannot affect the checks of these.
            self.settle_heard(deadline).await?;
        }
        Ok(true)
    }

    /// Inserts rows on their replica sets without sending a result to the client.
    pub(super) async fn send_silently(
        &mut self,
        table: &Table,
        into: &[usize],
        rows: Vec<Vec<Datum>>,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let formats = Formats::default();
        let mut answer = Answer::kept(&[], &formats);
        let nothing = (InsertFrame::default(), Vec::new());
        let rows = with_places(table, into, rows)?;
        self.send_rows(table, into, rows, nothing, &mut answer, deadline, &mut Nobody).await
    }

    /// Inserts rows on their replica sets. Each INSERT gets the alias and trailing clauses of the original statement,
    /// and the parameters `own` that they use.
    #[expect(clippy::too_many_arguments, reason = "two call sites")]
    pub(super) async fn send_rows(
        &mut self,
        table: &Table,
        into: &[usize],
        rows: Vec<Placed>,
        (InsertFrame { alias, tail }, own): (InsertFrame<'_>, Vec<Value>),
        answer: &mut Answer<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        let Some(seat) = Seat::of_table(table) else {
            return Err(SqlError::internal("target table is not remote").into());
        };
        let mut by_set: BTreeMap<usize, Vec<(usize, Vec<Datum>)>> = BTreeMap::new();
        let count = rows.len();
        for (at, (set, row)) in rows.into_iter().enumerate() {
            by_set.entry(set).or_default().push((at, row));
        }
        // RETURNING rows from several replica sets are put back into input order.
        let types: Vec<TypeId> = answer.columns.iter().map(|column| column.ty.id).collect();
        let mut returned = (by_set.len() > 1 && !types.is_empty()).then(BTreeMap::<usize, Vec<Datum>>::new);
        let alias = if alias.is_empty() { String::new() } else { format!(" AS {alias}") };
        let head = format!("INSERT INTO {}{alias}", self.full_name(table));
        for (set, rows) in by_set {
            for rows in rows.chunks(rows_at_once(into.len())) {
                let text = format!("{head} {} {tail}", new_rows(table, into, rows.len(), own.len()));
                let into_types = into.iter().map(|column| table.columns[*column].ty.id);
                let mut values = own.clone();
                for (_, row) in rows {
                    values.extend(self.binary(into_types.clone().zip(row))?);
                }
                let set = &seat.sets[set];
                let Some(returned) = &mut returned else {
                    self.send(set, None, (&text, &values), answer, deadline, client).await?;
                    continue;
                };
                let found = self.answers_of(set, (&text, &values), &types, rows.len(), deadline).await?;
                answer.count(&format!("INSERT 0 {}", found.len()));
                // If some input rows returned nothing, the results cannot be matched to them and go last.
                let is_whole = found.len() == rows.len();
                let places = rows.iter().map(|(at, _)| if is_whole { *at } else { count + at });
                returned.extend(places.zip(found));
            }
        }
        if let Some(returned) = returned {
            answer.held.rows = returned.into_values().collect::<Vec<_>>().into();
            let most = answer.wish.rows_max.unwrap_or(u64::MAX);
            let (columns, formats) = (answer.columns, answer.wish.formats);
            answer.sent += self.send_held(&mut answer.held, columns, formats, most, deadline, client).await?;
        }
        Ok(())
    }
}
