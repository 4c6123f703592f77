//! The JSON body of `POST /v1/query`.

use cairn_client::json::{Parameter, Raw};
use cairn_client::{Error, Result, begin_as_of, split_statements};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

/// A parsed value takes about 100 bytes however short its text is, so their number has a limit of its own.
const VALUES_MAX: usize = 1_000_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with \"sql\" or \"statements\"")]
struct Body {
    sql: Option<String>,
    params: Option<Vec<IgnoredAny>>,
    types: Option<Vec<IgnoredAny>>,
    statements: Option<Vec<BatchItem>>,
    database: Option<String>,
    isolation: Option<String>,
    as_of: Option<Value>,
    max_rows: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with \"sql\"")]
struct BatchItem {
    sql: String,
    #[serde(default, rename = "params")]
    _params: Vec<IgnoredAny>,
    #[serde(default, rename = "types")]
    _types: Vec<IgnoredAny>,
}

pub(crate) struct Statement<'a> {
    pub(crate) sql: String,
    pub(crate) params: Vec<Parameter<'a>>,
}

impl<'a> Statement<'a> {
    /// Takes the parameters from the text of an object whose form serde has checked.
    fn new(sql: String, object: Raw<'a>) -> Result<Self> {
        // serde also reads a structure from an array of its fields.
        let values = object.member("params").or_else(|| object.elements().nth(1));
        let params = values.map(|values| Parameter::list(values, object.member("types"))).transpose()?;
        Ok(Self { sql, params: params.unwrap_or_default() })
    }
}

/// A checked request.
pub(crate) struct Query<'a> {
    pub(crate) statements: Vec<Statement<'a>>,
    /// Whether the request has `statements` instead of `sql`.
    pub(crate) is_batch: bool,
    pub(crate) database: Option<String>,
    /// The statement that starts the request's transaction block, if it needs one.
    pub(crate) begin: Option<String>,
    /// If set, each result is truncated to this many rows, or to fewer if they are large.
    pub(crate) max_rows: Option<u64>,
}

impl<'a> Query<'a> {
    pub(crate) fn parse(json: &'a [u8]) -> Result<Self> {
        if count_values(json) > VALUES_MAX {
            return Err(Error::new("54000", format!("the request has more than {VALUES_MAX} JSON values")));
        }
        let body: Body = serde_json::from_slice(json).map_err(|error| invalid(&error.to_string()))?;
        let text = str::from_utf8(json).map_err(|error| invalid(&error.to_string()))?;
        let (object, _) = Raw::split(text).map_err(|error| invalid(&error.to_string()))?;
        let (statements, is_batch) =
            match (body.sql, body.params.or(body.types), body.statements.zip(object.member("statements"))) {
                (Some(sql), _, None) => (vec![Statement::new(sql, object)?], false),
                (None, None, Some((items, list))) => {
                    let statements =
                        items.into_iter().zip(list.elements()).map(|(item, raw)| Statement::new(item.sql, raw));
                    (statements.collect::<Result<Vec<_>>>()?, true)
                }
                _ => return Err(invalid("it needs either \"sql\" with optional \"params\", or \"statements\"")),
            };
        let mut needs_block = is_batch;
        for statement in &statements {
            needs_block |= check(&statement.sql)?;
        }
        let begin = match body.isolation.map(|level| level.to_ascii_lowercase().replace('_', " ")).as_deref() {
            None => needs_block.then_some("BEGIN"),
            Some("read committed") => Some("BEGIN ISOLATION LEVEL READ COMMITTED"),
            Some("repeatable read") => Some("BEGIN ISOLATION LEVEL REPEATABLE READ"),
            Some("serializable") => Some("BEGIN ISOLATION LEVEL SERIALIZABLE"),
            Some(_) => return Err(invalid("\"isolation\" must be read committed, repeatable read or serializable")),
        };
        let begin = match &body.as_of {
            Some(as_of) => Some(begin_in_past(as_of)?),
            None => begin.map(str::to_owned),
        };
        Ok(Self { statements, is_batch, database: body.database, begin, max_rows: body.max_rows })
    }
}

/// Returns the statement that begins a transaction at `as_of`: a transaction id, a timestamp or an interval.
fn begin_in_past(as_of: &Value) -> Result<String> {
    match as_of {
        Value::Number(id) if id.is_u64() => Ok(begin_as_of(&id.to_string())),
        Value::String(time) if !time.contains('\0') => Ok(begin_as_of(time)),
        _ => Err(invalid("\"as_of\" must be a transaction id, a timestamp or an interval")),
    }
}

fn invalid(problem: &str) -> Error {
    Error::new("22023", format!("invalid request body: {problem}"))
}

/// Refuses transaction control. Returns whether the statement may both write and return rows: it then runs in a
/// transaction block, so that a result beyond the limit rolls it back.
fn check(sql: &str) -> Result<bool> {
    let text = split_statements(sql).next().unwrap_or_default();
    let keyword = text.split(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default();
    match keyword.to_ascii_lowercase().as_str() {
        "begin" | "start" | "commit" | "end" | "rollback" | "abort" | "prepare" => {
            let remedy = "a request is one transaction; send its statements in \"statements\"";
            Err(Error::new("25000", format!("{} is not allowed: {remedy}", keyword.to_ascii_uppercase())))
        }
        "insert" | "update" | "delete" | "merge" | "with" => {
            Ok(text.as_bytes().windows(9).any(|word| word.eq_ignore_ascii_case(b"returning")))
        }
        _ => Ok(false),
    }
}

/// Counts the separators and brackets outside strings, which bounds the number of values.
fn count_values(json: &[u8]) -> usize {
    let (mut count, mut in_string, mut bytes) = (0, false, json.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => in_string = !in_string,
            b'\\' => _ = bytes.next(),
            b',' | b'[' | b'{' if !in_string => count += 1,
            _ => {}
        }
    }
    count
}
