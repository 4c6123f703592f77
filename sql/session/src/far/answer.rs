//! Remote statement execution: sends one statement to replica sets and forwards their results to the client.
//!
//! Parameters and rows travel in PostgreSQL's binary format.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::elsewhere::with_named_types;
use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_types::io::{receive, send};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use super::branch::{Branch, Pace, Portion, RawRow};
use super::gather::too_many;
use super::join::Joined;
use crate::client::{Client, Formats};
use crate::failure::Failure;
use crate::prepared::Prepared;
use crate::rest::Held;
use crate::run::{Completed, Wish};
use crate::session::Session;
use crate::tag::Tag;

/// A parameter in binary format, with its type. `None` is NULL.
pub(super) type Value = (TypeId, Option<Vec<u8>>);

/// The combined result of one statement from one or more replica sets.
pub(super) struct Answer<'a> {
    pub(super) columns: &'a [OutputColumn],
    pub(super) wish: Wish<'a>,
    pub(super) held: Held,
    pub(super) sent: u64,
    pub(super) words: String,
    pub(super) rows: Option<u64>,
}

impl<'a> Answer<'a> {
    pub(super) fn begin(prepared: &'a Prepared, wish: Wish<'a>, client: &mut impl Client) -> Self {
        wish.describe_to(prepared, client);
        let columns = prepared.columns().unwrap_or(&[]);
        Self { columns, wish, held: Held::default(), sent: 0, words: String::new(), rows: None }
    }

    /// Creates a result that is not sent to the client: its rows stay in `held`.
    pub(super) fn kept(columns: &'a [OutputColumn], formats: &'a Formats) -> Self {
        let wish = Wish { formats, rows_max: Some(0), describe: false, alone: false };
        Self { columns, wish, held: Held::default(), sent: 0, words: String::new(), rows: None }
    }

    /// Adds the row count of a command tag to the total.
    pub(super) fn count(&mut self, tag: &str) {
        match tag.rsplit_once(' ').and_then(|(words, rows)| Some((words, rows.parse::<u64>().ok()?))) {
            Some((words, rows)) => {
                words.clone_into(&mut self.words);
                self.rows = Some(self.rows.unwrap_or(0) + rows);
            }
            None => tag.clone_into(&mut self.words),
        }
    }

    pub(super) fn end(self) -> Completed {
        match (self.held.rows.is_empty(), self.rows) {
            (false, _) => Completed::Suspended(self.held),
            (true, Some(rows)) => Completed::Tag(Tag::from(self.words).with_rows(rows)),
            (true, None) => Completed::Tag(Tag::from(self.words)),
        }
    }
}

impl Session {
    /// Queues a statement on a participant, as part of its transaction block.
    pub(super) fn start(&self, joined: &mut Joined, question: (&str, &[Value])) -> Result<(), SqlError> {
        self.start_at(Pace::Asked, &mut joined.branch, question)
    }

    /// Queues a statement and its parameters on a remote session.
    pub(super) fn start_at(
        &self,
        pace: Pace,
        branch: &mut Branch,
        (text, values): (&str, &[Value]),
    ) -> Result<(), SqlError> {
        let mut types: Vec<TypeId> = values.iter().map(|(ty, _)| *ty).collect();
        let text = with_named_types(text, &mut types, &self.catalog())?;
        branch.start(&text, &types, values.iter().map(|(_, value)| value.as_deref()), pace);
        Ok(())
    }

    /// Runs a statement on one replica set and forwards its rows. If `alone` is set, the statement runs there as a
    /// transaction of its own, in that execution mode.
    pub(super) async fn send(
        &mut self,
        set: &Arc<str>,
        alone: Option<Pace>,
        question: (&str, &[Value]),
        answer: &mut Answer<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        self.with_branch(set, alone.is_some(), deadline, async |session, joined| {
            session.start_at(alone.unwrap_or(Pace::Asked), &mut joined.branch, question)?;
            session.pass_on_rows(joined, answer, deadline, client).await?;
            // Commit last, so that an interruption at any earlier point leaves no change behind.
            if alone == Some(Pace::Asked) {
                session.commit_on(joined, deadline).await?;
            }
            Ok(())
        })
        .await
    }

    /// Runs the same query on several replica sets in parallel and forwards their rows.
    pub(super) async fn send_to_all(
        &mut self,
        sets: &[Arc<str>],
        question: (&str, &[Value]),
        answer: &mut Answer<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        self.ask_all(sets, question, deadline, async |session, asked| {
            for joined in asked {
                session.pass_on_rows(joined, answer, deadline, client).await?;
            }
            Ok(())
        })
        .await
    }

    async fn pass_on_rows(
        &mut self,
        joined: &mut Joined,
        answer: &mut Answer<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        loop {
            let Portion { rows, tag } = self.hear(joined, deadline).await?;
            // The remote snapshot has been taken. A slow client must not delay commits on that replica set.
            joined.glance = None;
            let columns = answer.columns;
            answer.held.rows.extend(self.values(&rows, columns.iter().map(|column| column.ty.id))?);
            let most = answer.wish.rows_max.unwrap_or(u64::MAX) - answer.sent;
            if most > 0 {
                let held = &mut answer.held;
                answer.sent += self.send_held(held, columns, answer.wish.formats, most, deadline, client).await?;
            }
            if let Some(tag) = tag {
                answer.count(&tag);
                return Ok(());
            }
        }
    }

    /// Sends the same statement to several replica sets. They execute it in parallel while `listen` reads their
    /// results.
    async fn ask_all<T>(
        &mut self,
        sets: &[Arc<str>],
        (text, values): (&str, &[Value]),
        deadline: Option<Instant>,
        listen: impl AsyncFnOnce(&mut Self, &mut [Joined]) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut asked = Vec::with_capacity(sets.len());
        let mut done = Ok(());
        for set in sets {
            done = self.ask(set, (text, values), &mut asked, deadline).await;
            if done.is_err() {
                break;
            }
        }
        let heard = match done {
            Ok(()) => listen(self, &mut asked).await,
            Err(error) => Err(error.into()),
        };
        let is_canceled =
            matches!(&heard, Err(Failure::Sql(error)) if error.fields().state == SqlState::QUERY_CANCELED);
        for mut joined in asked {
            if joined.branch.at_work && !is_canceled {
                // Drain the pending response, so that the participant remains usable after a ROLLBACK TO.
                let _ = self.hear(&mut joined, deadline).await;
            }
            self.leave(joined);
        }
        heard
    }

    async fn ask(
        &mut self,
        set: &Arc<str>,
        (text, values): (&str, &[Value]),
        asked: &mut Vec<Joined>,
        deadline: Option<Instant>,
    ) -> Result<(), SqlError> {
        let mut joined = self.join_in(set, false, deadline).await?;
        let sent = match self.start(&mut joined, (text, values)) {
            Ok(()) => self.interruptible(deadline, joined.branch.go_on()).await,
            Err(error) => Err(error),
        };
        asked.push(joined);
        sent?
    }

    /// Collects the rows that several replica sets return for the same query. Fails if there are more than `most`.
    pub(super) async fn answers_of_all(
        &mut self,
        sets: &[Arc<str>],
        question: (&str, &[Value]),
        types: &[TypeId],
        most: usize,
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let mut answers: Vec<Vec<Vec<Datum>>> = vec![Vec::new(); sets.len()];
        let mut count = 0;
        let keep = async |_: &mut Self, at: usize, rows: Vec<Vec<Datum>>| {
            count += rows.len();
            answers[at].extend(rows);
            if count > most { Err(too_many()) } else { Ok(()) }
        };
        self.each_answer(sets, question, types, deadline, keep).await?;
        Ok(answers.into_iter().flatten().collect())
    }

    /// Runs the same query on several replica sets. Calls `take` with each batch of rows as it arrives, and with the
    /// position of its sender in `sets`.
    pub(super) async fn each_answer(
        &mut self,
        sets: &[Arc<str>],
        question: (&str, &[Value]),
        types: &[TypeId],
        deadline: Option<Instant>,
        mut take: impl AsyncFnMut(&mut Self, usize, Vec<Vec<Datum>>) -> Result<(), SqlError>,
    ) -> Result<(), Failure> {
        self.ask_all(sets, question, deadline, async |session, asked| {
            let mut at_work = vec![true; asked.len()];
            while at_work.contains(&true) {
                for at in 0..asked.len() {
                    if !at_work[at] {
                        continue;
                    }
                    let portion = session.hear(&mut asked[at], deadline).await?;
                    at_work[at] = portion.tag.is_none();
                    if at_work[at] {
                        session.interruptible(deadline, asked[at].branch.go_on()).await??;
                    }
                    let rows = session.values(&portion.rows, types.iter().copied())?;
                    take(session, at, rows).await?;
                }
            }
            Ok(())
        })
        .await
    }

    /// Encodes a statement's parameters in binary format.
    pub(super) fn params_of(&self, prepared: &Prepared, params: &[Datum]) -> Result<Vec<Value>, SqlError> {
        self.binary(prepared.params().iter().map(|ty| ty.id).zip(params))
    }

    /// Encodes values in binary format.
    pub(super) fn binary<'a>(&self, values: impl Iterator<Item = (TypeId, &'a Datum)>) -> Result<Vec<Value>, SqlError> {
        self.with_eval(|context| {
            let value = |(ty, datum): (TypeId, &Datum)| {
                let mut bytes = Vec::new();
                send(context, ty, datum, &mut bytes);
                (ty, (!matches!(datum, Datum::Null)).then_some(bytes))
            };
            Ok(values.map(value).collect())
        })
    }

    /// Decodes rows from binary format.
    pub(super) fn values(
        &self,
        rows: &[RawRow],
        types: impl Iterator<Item = TypeId> + Clone,
    ) -> Result<Vec<Vec<Datum>>, SqlError> {
        self.with_eval(|context| {
            let value = |(value, ty): (&Option<Vec<u8>>, _)| match value {
                Some(bytes) => receive(context, ty, bytes),
                None => Ok(Datum::Null),
            };
            let width = types.clone().count();
            let row = |row: &RawRow| match row.len() == width {
                true => row.iter().zip(types.clone()).map(value).collect(),
                false => Err(SqlError::internal("a table has different columns on the replica set that stores it")),
            };
            rows.iter().map(row).collect()
        })
    }
}
