//! `POST /v1/query`: runs one statement, or several as one transaction, on a blocking thread.

use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};
use std::time::Duration;

use cairn_client::json::{Bound, Encoding, UserTypes, error_fields, write_string};
use cairn_client::{
    CancelHandle, Column, CommandTag, Config, Connection, Error, Event, Result, Row, number_placeholders,
};
use hyper::header::{HeaderValue, WWW_AUTHENTICATE};
use hyper::{Method, StatusCode};
use tokio::sync::Semaphore;

use crate::query_body::{Query, Statement};
use crate::sessions::{Credentials, Sessions};
use crate::{Request, Response, Router, json_response};

/// Further requests wait.
const RUNNING_MAX: usize = 32;
const RESULT_BYTES_MAX: usize = 64 << 20;
/// A request with `max_rows` gets no rows beyond this size. The margin is for the rest of the response.
const TRUNCATED_BYTES_MAX: usize = RESULT_BYTES_MAX - (4 << 20);
/// The longest JSON escape of one byte.
const ESCAPE_BYTES_MAX: usize = 6;
const CLEANUP_INTERVAL: Duration = Duration::from_secs(1);
/// A cancel request has no effect between two statements, so it is repeated at this interval.
const CANCEL_INTERVAL: Duration = Duration::from_millis(50);

struct Api {
    sessions: Sessions,
    slots: Arc<Semaphore>,
    cleanup: Once,
}

/// Adds `POST /v1/query` and `GET /v1/tx`. `anonymous` says how to reach the database, and as whom if a request has no
/// credentials.
pub fn add_query_routes(router: &mut Router, anonymous: Config) {
    let slots = Arc::new(Semaphore::new(RUNNING_MAX));
    let api = Arc::new(Api { sessions: Sessions::new(anonymous), slots, cleanup: Once::new() });
    let for_tx = api.clone();
    router.add(Method::POST, "/v1/query", move |request| handle(api.clone(), request, run_body));
    router.add(Method::GET, "/v1/tx", move |request| handle(for_tx.clone(), request, run_tx));
}

/// Produces the JSON of a response, or the error and the position of the failed statement.
type Route = fn(&Sessions, &Request, &Running, &mut Option<usize>) -> Result<Vec<u8>>;

async fn handle(api: Arc<Api>, request: Request, route: Route) -> Response {
    api.cleanup.call_once(|| drop(tokio::spawn(close_unused_sessions(api.clone()))));
    let slot = api.slots.clone().acquire_owned().await;
    let running = Arc::new(Running::default());
    let _guard = CancelOnDrop(running.clone());
    let work = tokio::task::spawn_blocking(move || {
        let (_slot, mut failed_at) = (slot, None);
        match route(&api.sessions, &request, &running, &mut failed_at) {
            Ok(json) => json_response(StatusCode::OK, json),
            Err(error) => failure(&error, failed_at),
        }
    });
    work.await.unwrap_or_else(|error| failure(&Error::new("XX000", error.to_string()), None))
}

async fn close_unused_sessions(api: Arc<Api>) {
    loop {
        tokio::time::sleep(CLEANUP_INTERVAL).await;
        api.sessions.close_unused();
    }
}

/// `statement` is the position of the failed statement in a batch.
pub(crate) fn failure(error: &Error, statement: Option<usize>) -> Response {
    let status = match (error.code().get(..2).unwrap_or_default(), error.code()) {
        ("28", _) => StatusCode::UNAUTHORIZED,
        (_, "42501") => StatusCode::FORBIDDEN,
        (_, "40001" | "40P01") => StatusCode::CONFLICT,
        (_, "08P01" | "57014") => StatusCode::BAD_REQUEST,
        ("08" | "53" | "57", _) => StatusCode::SERVICE_UNAVAILABLE,
        ("58" | "XX", _) | (_, "40003") => StatusCode::INTERNAL_SERVER_ERROR,
        _ => StatusCode::BAD_REQUEST,
    };
    let mut fields = error_fields(error);
    fields.extend(statement.map(|position| ("statement".to_owned(), position.into())));
    let mut response = json_response(status, serde_json::Value::Object(fields).to_string());
    if status == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static("Basic realm=\"cairn\", charset=\"UTF-8\"");
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    }
    response
}

/// What the handler and its blocking thread share.
#[derive(Default)]
struct Running(Mutex<RunningState>);

#[derive(Default)]
struct RunningState {
    /// Set while the request uses a session.
    cancel: Option<CancelHandle>,
    is_abandoned: bool,
}

impl Running {
    fn state(&self) -> MutexGuard<'_, RunningState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn check(&self) -> Result<()> {
        if self.state().is_abandoned { Err(Error::new("57014", "the client has disconnected")) } else { Ok(()) }
    }

    fn cancel_handle(&self) -> Option<CancelHandle> {
        self.state().cancel.clone()
    }
}

/// Cancels the request if its handler is dropped early, which happens when the client disconnects.
struct CancelOnDrop(Arc<Running>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        let (running, mut state) = (self.0.clone(), self.0.state());
        state.is_abandoned = true;
        if state.cancel.is_some()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn_blocking(move || {
                while running.cancel_handle().is_some_and(|handle| handle.cancel().is_ok()) {
                    std::thread::sleep(CANCEL_INTERVAL);
                }
            });
        }
    }
}

fn run_tx(sessions: &Sessions, request: &Request, _: &Running, _: &mut Option<usize>) -> Result<Vec<u8>> {
    let mut session = sessions.take(request, Credentials::of(request.headers())?, None)?;
    let rows = session.connection.query("SELECT pg_catalog.cairn_tx() AS tx", &[]);
    sessions.put_back(session);
    let id: i64 = rows?.first().ok_or_else(|| Error::new("XX000", "cairn_tx() returned no row"))?.get("tx");
    Ok(format!("{{\"tx\":\"{id}\"}}").into_bytes())
}

fn run_body(
    sessions: &Sessions,
    request: &Request,
    running: &Running,
    failed_at: &mut Option<usize>,
) -> Result<Vec<u8>> {
    let credentials = Credentials::of(request.headers())?;
    let query = Query::parse(request.body())?;
    let mut session = sessions.take(request, credentials, query.database.clone())?;
    running.state().cancel = Some(session.connection.cancel_handle());
    let mut attempt = |connection: &mut Connection| -> Result<Vec<u8>> {
        let mut writer = ResultWriter { max_rows: query.max_rows, ..ResultWriter::default() };
        writer.push(if query.is_batch { "{\"results\":[" } else { "" });
        for (position, statement) in query.statements.iter().enumerate() {
            *failed_at = query.is_batch.then_some(position);
            running.check()?;
            writer.push(if position > 0 { "," } else { "" });
            writer.run(connection, statement)?;
        }
        *failed_at = None;
        writer.push(if query.is_batch { "]}" } else { "" });
        Ok(writer.json)
    };
    let result = match &query.begin {
        Some(begin) => session.connection.transaction_with(begin, attempt),
        None => attempt(&mut session.connection),
    };
    running.state().cancel = None;
    // A cancel request for an abandoned session may still be on its way, and must not hit another request.
    if running.check().is_ok() {
        sessions.put_back(session);
    }
    result
}

fn text_bytes(row: &Row) -> usize {
    (0..row.columns().len()).filter_map(|position| row.raw(position)).map(<[u8]>::len).sum()
}

/// Builds the JSON of a response.
#[derive(Default)]
struct ResultWriter {
    json: Vec<u8>,
    types: UserTypes,
    max_rows: Option<u64>,
}

impl ResultWriter {
    fn push(&mut self, json: &str) {
        self.json.extend_from_slice(json.as_bytes());
    }

    /// Returns whether a result that has `rows` rows is truncated before `next`.
    fn omits(&self, rows: u64, next: &Row) -> bool {
        self.max_rows.is_some_and(|max| {
            rows >= max || self.json.len() + ESCAPE_BYTES_MAX * text_bytes(next) > TRUNCATED_BYTES_MAX
        })
    }

    /// Runs a statement and appends its result.
    fn run(&mut self, connection: &mut Connection, Statement { sql, params }: &Statement<'_>) -> Result<()> {
        let sql = if params.is_empty() { sql.as_str().into() } else { number_placeholders(sql) };
        let bound = Bound::new(connection, &mut self.types, &sql, params)?;
        let prepared = bound.prepare(connection, &sql)?;
        self.types.load(connection, prepared.columns().iter().map(Column::data_type))?;

        let cancel = connection.cancel_handle();
        let mut response = connection.run_text(&prepared, &bound.texts())?;
        let (mut encodings, mut tag, mut rows) = (None::<Vec<Encoding>>, CommandTag::default(), 0_u64);
        let (mut notices, mut omitted) = (Vec::new(), 0_u64);
        while let Some(event) = response.next_event()? {
            let mut unwritten = 0;
            match event {
                Event::Row(row) if omitted > 0 || self.omits(rows, &row) => omitted += 1,
                // Escaping could multiply the size of a row that is already too large.
                Event::Row(row) if text_bytes(&row) > RESULT_BYTES_MAX => unwritten = text_bytes(&row),
                Event::Columns(columns) => encodings = Some(self.start(&columns)),
                Event::Row(row) => {
                    self.push(if rows > 0 { ",[" } else { "[" });
                    for (position, encoding) in encodings.iter().flatten().enumerate() {
                        self.push(if position > 0 { "," } else { "" });
                        encoding.write(row.text(position), &mut self.json);
                    }
                    self.push("]");
                    rows += 1;
                }
                Event::Complete(completed) => tag = completed,
                Event::Notice(notice) => {
                    notices.extend_from_slice(if notices.is_empty() { &b",\"notices\":["[..] } else { &b","[..] });
                    write_string(&notice.message, &mut notices);
                }
                Event::CopyIn | Event::CopyOut | Event::CopyData(_) => {
                    let _ = cancel.cancel();
                    return Err(Error::new("0A000", "COPY with STDIN or STDOUT is not supported over HTTP"));
                }
            }
            if self.json.len() + notices.len() + unwritten > RESULT_BYTES_MAX {
                // If the cancel request fails, dropping the response reads the remaining rows.
                let _ = cancel.cancel();
                return Err(Error::new("54000", format!("the result exceeds {} MiB", RESULT_BYTES_MAX >> 20)));
            }
        }
        if encodings.is_none() {
            self.start(&[]);
        }
        self.push("],\"command\":");
        write_string(tag.command(), &mut self.json);
        self.push(&format!(",\"row_count\":{}", tag.rows().unwrap_or(rows + omitted)));
        self.json.extend_from_slice(&notices);
        self.push(if notices.is_empty() { "}" } else { "]}" });
        Ok(())
    }

    /// Appends a result up to its first row, and returns the encodings of its columns.
    fn start(&mut self, columns: &[Column]) -> Vec<Encoding> {
        let names: serde_json::Value = columns.iter().map(Column::name).collect();
        let types: serde_json::Value = columns.iter().map(|column| self.types.name(column.data_type())).collect();
        self.push(&format!("{{\"columns\":{names},\"types\":{types},\"rows\":["));
        columns.iter().map(|column| self.types.encoding(column.data_type())).collect()
    }
}
