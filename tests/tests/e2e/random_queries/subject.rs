//! A configuration under test, and its answers in a form that can be compared.

use std::fmt;

use cairn_tests::{Answer, Client, Failure, Server};

/// A table access method and an executor.
pub(super) type Way = (&'static str, &'static str);

/// A connection with its own tables.
pub(super) struct Subject {
    pub(super) name: String,
    pub(super) client: Client,
    /// SQL that precedes each query, to plant a fault.
    pub(super) prefix: &'static str,
    schema: String,
}

/// Runs `statements` in each configuration. PostgreSQL comes first, if it takes part.
pub(super) fn subjects(server: &Server, ways: &[Way], statements: &[String]) -> Vec<Subject> {
    let mut subjects = Vec::new();
    if let Ok(port) = std::env::var("CAIRN_COMPARE_PORT") {
        let mut client = Client::connect(port.parse().expect("CAIRN_COMPARE_PORT is a port")).expect("PostgreSQL");
        client.ok("set jit = off; set synchronous_commit = off");
        subjects.push(Subject::new(format!("PostgreSQL {}", server.port()), client, statements));
    }
    for &(storage, executor) in ways {
        let mut client = server.connect();
        client.ok(&format!("set default_table_access_method = '{storage}'"));
        let mut subject = Subject::new(format!("{storage} {executor}"), client, statements);
        subject.client.ok(&format!("set cairn.executor = {executor}"));
        if executor == "analytics" {
            subject.client.ok("set force_parallel_mode = on");
        }
        subjects.push(subject);
    }
    subjects
}

impl Subject {
    fn new(name: String, mut client: Client, statements: &[String]) -> Self {
        let schema = name.replace(' ', "_").to_lowercase();
        client.ok("set client_min_messages = warning");
        client.ok(&format!("drop schema if exists {schema} cascade"));
        client.ok(&format!("create schema {schema}"));
        client.ok(&format!("set search_path = {schema}"));
        for statement in statements {
            client.ok(statement);
        }
        // Plans depend on row counts, which lag a large commit.
        client.ok("analyze");
        Self { name, client, prefix: "", schema }
    }

    /// Returns whether the subject forces an executor, which may refuse a query.
    pub(super) fn is_forced(&self) -> bool {
        !self.name.ends_with("auto")
    }

    /// Runs a query. The order of its rows is kept only if `is_ordered`.
    pub(super) fn answer(&mut self, text: &str, is_ordered: bool) -> Outcome {
        match self.client.query(&format!("{}{text}", self.prefix)) {
            Ok(answer) => {
                let mut rows = normalized(&answer);
                if !is_ordered {
                    rows.sort_unstable();
                }
                Outcome::Rows(rows)
            }
            Err(failure) => Outcome::Error(failure),
        }
    }
}

impl Drop for Subject {
    fn drop(&mut self) {
        // A broken connection has already been reported.
        let _ = self.client.query("reset statement_timeout");
        let _ = self.client.query(&format!("drop schema {} cascade", self.schema));
    }
}

pub(super) enum Outcome {
    Rows(Vec<String>),
    Error(Failure),
}

impl Outcome {
    /// Returns the SQLSTATE, which is empty for rows.
    pub(super) fn code(&self) -> &str {
        match self {
            Self::Rows(_) => "",
            Self::Error(failure) => &failure.code,
        }
    }

    /// Returns whether both have the same rows or the same SQLSTATE.
    pub(super) fn equals(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Rows(these), Self::Rows(those)) => these == those,
            _ => self.code() == other.code(),
        }
    }

    pub(super) fn is_data_exception(&self) -> bool {
        self.code().starts_with("22")
    }

    pub(super) fn is_timeout(&self) -> bool {
        self.code() == "57014"
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rows(rows) => {
                let shown: Vec<_> = rows.iter().take(12).map(String::as_str).collect();
                write!(f, "{} rows: {}", rows.len(), shown.join("; "))
            }
            Self::Error(failure) => failure.fmt(f),
        }
    }
}

/// Formats the rows and normalizes numbers, because a group may show either 1.0 or 1.00.
fn normalized(answer: &Answer) -> Vec<String> {
    const FLOAT8: u32 = 701;
    const NUMERIC: u32 = 1700;
    let is_number: Vec<_> = answer.columns.iter().map(|(_, ty)| [FLOAT8, NUMERIC].contains(ty)).collect();
    let value = |(value, is_number): (&Option<String>, &bool)| match value {
        Some(text) if *is_number => {
            let text = if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text };
            if text == "-0" { "0".to_owned() } else { text.to_owned() }
        }
        Some(text) => format!("'{text}'"),
        None => "null".to_owned(),
    };
    let row = |row: &Vec<Option<String>>| row.iter().zip(&is_number).map(value).collect::<Vec<_>>().join(",");
    answer.rows.iter().map(row).collect()
}
