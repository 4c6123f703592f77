//! Parsing, binding and planning on the worker pool, for long statements and parameters.
//!
//! Long statements are also dropped on the pool and bypass the plan cache, so a short statement pays for only one
//! length comparison. Statements that read files or must wait for a schema change are bound on the pool too.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::files::Files;
use cairn_sql_binder::{BindSettings, Binder, Parameter, ParsedStatement, parse};
use cairn_sql_files::{NoFiles, ServerFiles};
use cairn_sql_short::PlanOptions;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::large::is_elsewhere;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use crate::client::{Client, Format, Formats};
use crate::failure::Failure;
use crate::portal::{Statement, read_params};
use crate::prepared::Prepared;
use crate::session::Session;

/// The size in bytes above which a text or message is processed on the worker pool.
pub const LONG_BYTES: usize = 16 << 10;

impl Session {
    /// Handles a Query message with a long text.
    pub(crate) async fn long_query(&mut self, text: &str, client: &mut impl Client) -> Result<(), Failure> {
        let statements = self.parse_away(text).await?;
        if statements.is_empty() {
            client.empty_query();
            return Ok(());
        }
        let alone = statements.len() == 1;
        let mut done = Ok(());
        for statement in &statements {
            let long = statement.range.len() > LONG_BYTES;
            let prepared = match long {
                true => self.bind_away(statement, Vec::new(), true).await,
                false => self.bind_simple_wherever(statement).await,
            };
            done = match prepared {
                Ok(prepared) => {
                    let done = self.run_simple(statement.text(), prepared.clone(), &[], alone, client).await;
                    if long {
                        self.throw_away(prepared);
                    }
                    done
                }
                Err(error) => Err(error.into()),
            };
            if done.is_err() {
                break;
            }
        }
        self.core.analytics.discard(statements);
        done?;
        Ok(self.end_message(client).await?)
    }

    /// Handles a Parse message that is long or must wait.
    pub async fn parse_long(&mut self, name: &str, text: &str, types: &[TypeId]) -> Result<(), SqlError> {
        self.cancel.lower();
        self.check_new_statement(name)?;
        self.note_time();
        let text = &*self.meant(text)?;
        let mut statements = self.parse_away(text).await?;
        let prepared = match statements.pop() {
            None => Rc::new(Prepared::new(text.into(), None, self.version_of(&self.catalog()))),
            Some(_) if !statements.is_empty() => {
                let message = "cannot insert multiple commands into a prepared statement";
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
            Some(statement) => self.bind_away(&statement, crate::prepare::parameters(types), false).await?,
        };
        let prepared = if self.would_wait(&prepared) { self.after_waiting(prepared, types).await? } else { prepared };
        self.name_statement(name, prepared)
    }

    /// Handles a long Bind message. `values` holds the byte range of each parameter in `message`.
    pub async fn bind_long(
        &mut self,
        portal: &str,
        statement: &str,
        message: Arc<Vec<u8>>,
        values: Vec<Option<Range<usize>>>,
        formats: &Formats,
        result_formats: Formats,
    ) -> Result<(), SqlError> {
        self.cancel.lower();
        self.note_time();
        let statement: Rc<Statement> = self.check_bind(portal, statement, values.len(), &result_formats)?;
        let types: Arc<[Type]> = statement.params.clone();
        let formats: Vec<Format> = (0..values.len()).map(|index| formats.of(index)).collect();
        let read = move |context: &EvalContext<'_>| {
            let values = values.iter().map(|value| value.clone().map(|range| &message[range]));
            read_params(context, &types, values, |index| formats[index])
        };
        let params = self.elsewhere(self.deadline(), read).await??;
        self.keep_portal(portal, statement, params, result_formats);
        Ok(())
    }

    /// Binds a statement of a simple query, on the worker pool if it reads files.
    pub(crate) async fn bind_simple_wherever(&mut self, statement: &ParsedStatement) -> Result<Rc<Prepared>, SqlError> {
        match self.bind_simple(statement) {
            Err(error) if is_elsewhere(&error) => self.bind_away(statement, Vec::new(), true).await,
            bound => bound,
        }
    }

    /// Prepares a single statement, on the worker pool if it reads files.
    pub(crate) async fn prepare_wherever(&mut self, text: &str, types: &[TypeId]) -> Result<Rc<Prepared>, SqlError> {
        match self.prepare_one(text, types) {
            Err(error) if is_elsewhere(&error) => self.prepare_away(text, types).await,
            prepared => prepared,
        }
    }

    /// Parses and binds a single statement on the worker pool.
    pub(crate) async fn prepare_away(&self, text: &str, types: &[TypeId]) -> Result<Rc<Prepared>, SqlError> {
        let statements = self.parse_away(text).await?;
        let statement = statements.first().ok_or_else(|| SqlError::internal("text contains no statement"))?;
        self.bind_away(statement, crate::prepare::parameters(types), false).await
    }

    async fn parse_away(&self, text: &str) -> Result<Vec<ParsedStatement>, SqlError> {
        // Yield first, because reading the message and copying a very long text each take time.
        tokio::task::yield_now().await;
        let text: Arc<str> = text.into();
        self.elsewhere(self.deadline(), move |_| parse(&text)).await?
    }

    /// Binds and plans on the worker pool. `closed` means that the statement has no parameters.
    async fn bind_away(
        &self,
        statement: &ParsedStatement,
        params: Vec<Parameter>,
        closed: bool,
    ) -> Result<Rc<Prepared>, SqlError> {
        self.until_shaped(self.deadline()).await?;
        let catalog = self.catalog();
        let files: Arc<dyn Files> = match self.check_files() {
            Ok(()) => Arc::new(ServerFiles),
            Err(error) => Arc::new(NoFiles(error)),
        };
        let settings = BindSettings { files: Some(files), ..self.bind_settings() };
        let version = self.version_of(&catalog);
        let parsed = statement.clone();
        let work = move |context: &EvalContext<'_>| {
            let binder = Binder::new(&catalog, &settings, context, params);
            let mut binder = if closed { binder.closed() } else { binder };
            let bound = binder.bind(&parsed)?;
            let plan = cairn_sql_short::plan(&bound.statement, &catalog, PlanOptions::default());
            Ok::<_, SqlError>((bound, plan))
        };
        let deadline: Option<Instant> = self.deadline();
        let (bound, plan) = self.elsewhere(deadline, work).await??;
        Ok(Rc::new(Prepared::planned(statement.text().into(), bound, plan, version).bound_under(&self.settings)))
    }

    /// Drops a long statement on the worker pool if this is the last reference, because that is slow too.
    fn throw_away(&self, prepared: Rc<Prepared>) {
        if let Ok(prepared) = Rc::try_unwrap(prepared) {
            self.core.analytics.discard(prepared.into_remains());
        }
    }
}
