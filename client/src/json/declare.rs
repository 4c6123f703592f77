//! The choice of the types that a Parse message declares for JSON parameters.
//!
//! A value has its own type, so `? < ?` compares 9 and 10 as numbers. If the statement does not accept that type, as in
//! `text_column = ?`, the server infers one. The client finds out by parsing the statement, without running it, and
//! under a savepoint if a transaction is open.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use postgres_types::Kind;

use super::UserTypes;
use super::comparisons::{add_casts, exact_type};
use super::parameter::{Parameter, Shape};
use crate::statement::Encoded;
use crate::{Connection, Error, Response, Result, Statement, TransactionStatus, Type, split_statements};

/// The OID with which the server infers a type.
const INFERRED: u32 = 0;
/// If a statement refuses a larger group of like parameters, they are not tried one by one.
const GROUP_MAX: usize = 32;
/// How long another session's schema change can go unnoticed.
pub(crate) const CACHE_TIME: Duration = Duration::from_secs(1);
const CACHE_BYTES: usize = 1 << 20;

/// The declared OIDs of a statement's parameters, and the types that result.
#[derive(Clone, Default)]
struct Declaration {
    oids: Vec<u32>,
    types: Vec<Type>,
    /// The types that the server would infer, if any differs.
    inferred: Vec<Type>,
}

/// A connection's recent declarations.
#[derive(Default)]
pub(crate) struct Declarations {
    known: HashMap<(String, Vec<Shape>), (Arc<Declaration>, Instant)>,
    bytes: usize,
    /// Identifies this cache, so that what derives from it can tell that it has been discarded.
    pub(crate) identity: Arc<()>,
}

/// Parameters that are ready to be sent.
pub struct Bound {
    declaration: Arc<Declaration>,
    texts: Vec<Option<String>>,
}

impl Bound {
    /// Chooses the types and texts of the parameters of a statement with `$n` placeholders.
    pub fn new(connection: &mut Connection, types: &mut UserTypes, sql: &str, all: &[Parameter<'_>]) -> Result<Self> {
        connection.check(sql)?;
        let is_plain = |shape: &Shape| shape.own.is_none() && !shape.is_list && shape.local_for.is_empty();
        let declaration = match all.iter().all(|parameter| is_plain(&parameter.shape)) {
            true => Arc::default(),
            false => cached(connection, sql, all.iter().map(|parameter| parameter.shape.clone()).collect())?,
        };
        types.load(connection, declaration.types.iter())?;
        let texts = all.iter().enumerate().map(|(at, parameter)| match declaration.types.get(at) {
            // A date that is declared as a timestamp still takes the local time.
            Some(&Type::TIMESTAMP) if declaration.inferred.get(at) == Some(&Type::DATE) => {
                parameter.text(&Type::DATE, false)
            }
            Some(target) => parameter.text(element(target), types.encoding(target).is_array()),
            None => parameter.text(&Type::UNKNOWN, false),
        });
        let texts = texts.collect::<Result<_>>()?;
        Ok(Self { declaration, texts })
    }

    /// Returns the values.
    pub fn texts(&self) -> Vec<Option<&str>> {
        self.texts.iter().map(Option::as_deref).collect()
    }

    /// Prepares the statement, for [`Connection::run_text`].
    pub fn prepare(&self, connection: &mut Connection, sql: &str) -> Result<Statement> {
        let sql = self.with_casts(connection, sql);
        let statement = connection.prepare_declared(&sql, &self.declaration.oids)?;
        check_count(statement.parameters(), self.texts.len()).map(|()| statement)
    }

    /// Runs the statement in one round trip. The rows are text.
    pub fn run<'a>(&self, connection: &'a mut Connection, sql: &str) -> Result<Response<'a>> {
        let sql = self.with_casts(connection, sql);
        connection.send_portal(Some(&*sql), "", &Encoded::text(&self.texts()).declaring(&self.declaration.oids), true)
    }

    /// Returns the Parse message of the unnamed statement.
    pub(crate) fn parse_message(&self, connection: &Connection, sql: &str) -> Result<Arc<[u8]>> {
        let (sql, mut message) = (self.with_casts(connection, sql), bytes::BytesMut::new());
        Encoded::default().declaring(&self.declaration.oids).write_parse(&sql, &mut message)?;
        Ok(Arc::from(&message[..]))
    }

    fn with_casts<'a>(&self, connection: &Connection, sql: &'a str) -> Cow<'a, str> {
        let types = self.declaration.types.iter().zip(&self.declaration.inferred).zip(&self.texts);
        let casts: Vec<_> = types.map(|((own, inferred), text)| exact_type(text.as_deref()?, own, inferred)).collect();
        add_casts(sql, &casts, connection.parameter("standard_conforming_strings") == Some("off"))
    }
}

fn check_count(types: &[Type], given: usize) -> Result<()> {
    match types.len() {
        count if count == given => Ok(()),
        count => Err(Error::new("08P01", format!("the statement has {count} parameters, but {given} were given"))),
    }
}

fn cached(connection: &mut Connection, sql: &str, shapes: Vec<Shape>) -> Result<Arc<Declaration>> {
    let key = (sql.to_owned(), shapes);
    if let Some((known, _)) = connection.declarations.known.get(&key).filter(|(_, time)| time.elapsed() < CACHE_TIME) {
        return Ok(known.clone());
    }
    // The errors of the trials would empty the cache.
    let mut cache =
        Some(std::mem::take(&mut connection.declarations)).filter(|it| it.bytes < CACHE_BYTES).unwrap_or_default();
    in_block(connection, "SAVEPOINT cairn_parameters")?;
    let declaration = declare(connection, sql, &key.1);
    if connection.transaction_status() == TransactionStatus::InTransaction && !connection.is_closed() {
        connection.execute("RELEASE cairn_parameters")?;
    }
    let declaration = Arc::new(declaration?);
    cache.bytes += sql.len() + size_of_val(&key.1[..]);
    cache.known.insert(key, (declaration.clone(), Instant::now()));
    connection.declarations = cache;
    Ok(declaration)
}

fn in_block(connection: &mut Connection, sql: &str) -> Result<()> {
    if connection.transaction_status() == TransactionStatus::Idle { Ok(()) } else { connection.execute(sql).map(drop) }
}

fn describe(connection: &mut Connection, sql: &str, oids: Vec<u32>) -> Result<Declaration> {
    let types = connection.describe(String::new(), sql, &oids)?.parameters.clone();
    Ok(Declaration { oids, types, inferred: Vec::new() })
}

/// Parses the statement. Returns `None` after an error that other types may avoid.
fn attempt(connection: &mut Connection, sql: &str, oids: Vec<u32>) -> Result<Option<Declaration>> {
    match describe(connection, sql, oids) {
        Err(error) if matches!(error.code(), "42501" | "42601" | "42P01" | "42703") => Err(error),
        Err(error) if matches!(error.code().get(..2), Some("42" | "22" | "0A")) => {
            in_block(connection, "ROLLBACK TO cairn_parameters").map(|()| None)
        }
        described => described.map(Some),
    }
}

fn declare(connection: &mut Connection, sql: &str, shapes: &[Shape]) -> Result<Declaration> {
    let own = |shape: &Shape| shape.own.as_ref().map_or(INFERRED, Type::oid);
    let mut accepted = attempt(connection, sql, Vec::new())?;
    if accepted.is_none() {
        let is_flexible = |shape: &Shape| {
            shape.is_list || !shape.local_for.is_empty() || matches!(shape.own, Some(Type::FLOAT8 | Type::JSONB))
        };
        let fixed = shapes.iter().map(|shape| if is_flexible(shape) { INFERRED } else { own(shape) });
        accepted = attempt(connection, sql, fixed.collect())?;
    }
    let Some(mut accepted) = accepted else { return describe(connection, sql, shapes.iter().map(own).collect()) };
    check_count(&accepted.types, shapes.len())?;
    accepted.oids.resize(shapes.len(), INFERRED);

    // The positions of the parameters, by the wanted and the inferred type.
    let mut groups = BTreeMap::<(u32, u32), Vec<usize>>::new();
    let stored_as_text = stored_as_text(connection, sql, shapes, &accepted)?;
    let mut all = accepted.oids.clone();
    for (at, (shape, inferred)) in shapes.iter().zip(&accepted.types).enumerate() {
        let Some(wanted) = wanted_type(shape, inferred).filter(|_| stored_as_text.binary_search(&at).is_err()) else {
            continue;
        };
        all[at] = wanted.oid();
        if wanted != *inferred {
            groups.entry((wanted.oid(), inferred.oid())).or_default().push(at);
        }
    }
    if groups.is_empty() {
        return Ok(accepted);
    } else if let Some(declaration) = attempt(connection, sql, all)? {
        return Ok(Declaration { inferred: accepted.types, ..declaration });
    }
    let inferred = accepted.types.clone();
    let mut pending: Vec<(u32, &[usize])> = groups.iter().map(|((oid, _), group)| (*oid, &group[..])).collect();
    while let Some((oid, group)) = pending.pop() {
        match attempt(connection, sql, replaced(&accepted.oids, group, oid))? {
            Some(declaration) => accepted = declaration,
            None if (2..=GROUP_MAX).contains(&group.len()) => pending.extend(group.chunks(1).map(|one| (oid, one))),
            None => {}
        }
    }
    Ok(Declaration { inferred, ..accepted })
}

fn replaced(oids: &[u32], positions: &[usize], oid: u32) -> Vec<u32> {
    let mut oids = oids.to_vec();
    positions.iter().for_each(|at| oids[*at] = oid);
    oids
}

/// Returns the type to declare, or `None` if the inferred one represents the value at least as well.
fn wanted_type(shape: &Shape, inferred: &Type) -> Option<Type> {
    let target = element(inferred);
    if *target == Type::TIMESTAMP && shape.own.is_none() && !shape.local_for.is_empty() && !shape.is_local_for(target) {
        // The value is an instant. The server converts it with the session's time zone, as it does `now()`.
        return Some(if shape.is_list { Type::TIMESTAMPTZ_ARRAY } else { Type::TIMESTAMPTZ });
    }
    let own = shape.own.as_ref()?;
    if shape.is_local_for(target) {
        // A comparison with a date needs the time of day.
        return (*inferred == Type::DATE).then_some(Type::TIMESTAMP);
    }
    let suits = match *element(own) {
        // The server also infers text where the statement gives no type.
        _ if is_string(inferred) => false,
        _ if shape.is_list && target == inferred || matches!(*target, Type::JSON | Type::JSONB) => true,
        Type::INT4 => *target == Type::INT8,
        Type::FLOAT8 => matches!(*target, Type::NUMERIC | Type::FLOAT4) || Type::from_oid(target.oid()).is_none(),
        Type::TEXT | Type::JSONB => true,
        _ => false,
    };
    (!suits).then(|| own.clone())
}

/// Returns the positions of the values that a write only converts to text. They keep the client's spelling, because
/// that is what a later `text_column = ?` compares.
fn stored_as_text(connection: &mut Connection, sql: &str, shapes: &[Shape], base: &Declaration) -> Result<Vec<usize>> {
    let has_spellings = |own: &Type| !matches!(*own, Type::INT4 | Type::INT8 | Type::BOOL | Type::BYTEA | Type::UUID);
    let is_candidate = |at: &usize| is_string(&base.types[*at]) && shapes[*at].own.as_ref().is_some_and(has_spellings);
    let positions: Vec<usize> = (0..shapes.len()).filter(is_candidate).collect();
    let text = split_statements(sql).next().unwrap_or_default().to_ascii_lowercase();
    let writes = ["insert", "update", "merge"].iter().any(|keyword| text.starts_with(keyword));
    // `xml` has no operators, so only a conversion to text accepts it, and the functions that build JSON of any type.
    let builds_json = ["_build_", "to_json", "_agg"].iter().any(|name| text.contains(name));
    let mut probe = replaced(&base.oids, &positions, Type::XML.oid());
    // These two need their operator only when they run, but they refuse arguments without a common type.
    if text.contains("greatest") || text.contains("least") {
        positions.iter().step_by(2).for_each(|at| probe[*at] = Type::JSON.oid());
    }
    let is_stored = writes && !builds_json && !positions.is_empty() && attempt(connection, sql, probe)?.is_some();
    Ok(if is_stored { positions } else { Vec::new() })
}

fn is_string(data_type: &Type) -> bool {
    matches!(*data_type, Type::TEXT | Type::VARCHAR | Type::BPCHAR)
}

/// Returns the element type of a built-in array, and any other type itself.
fn element(data_type: &Type) -> &Type {
    match data_type.kind() {
        Kind::Array(element) => element,
        _ => data_type,
    }
}
