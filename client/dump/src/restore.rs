//! Runs a script in one transaction per database.

use std::path::Path;

use cairn_client::scanner::tokens;
use cairn_client::{Config, Connection, Error, Event, Result};

use crate::{
    INCLUDE_DEPTH_MAX, Item, Progress, Script, TextLines, connect_arguments, format_diagnostic, send_lines,
    split_arguments,
};

/// Runs a dump or another SQL script in one transaction, and discards the results of its queries.
///
/// The script's own BEGIN and COMMIT are skipped. `CREATE DATABASE`, `ALTER SYSTEM` and `\connect` commit the work
/// before them. `progress` receives the bytes read, and `warn` the server's warnings.
pub fn restore(config: &Config, lines: TextLines, progress: Progress<'_>, warn: &dyn Fn(&str)) -> Result<()> {
    let mut restore = Restore { connection: begin(config)?, progress, warn, has_committed: false };
    let done = restore.run(Script::new(lines), 0).and_then(|()| restore.connection.execute("COMMIT"));
    done.map(drop).map_err(|error| {
        restore.connection.rollback();
        let outcome = match restore.has_committed {
            _ if restore.connection.is_closed() => "The connection was lost; check what the database contains.",
            true => {
                "The work before the last CREATE DATABASE, ALTER SYSTEM or \\connect is committed; the rest is \
                 rolled back."
            }
            false => "Nothing was restored.",
        };
        Error::new(error.code(), format!("{error}\n{outcome}"))
    })
}

/// Undoes `SET client_encoding`, because scripts are decoded to UTF-8 before they are sent. Updates how `script` reads
/// strings. Call it after each statement.
pub fn keep_utf8<L>(connection: &mut Connection, script: &mut Script<L>) -> Result<()> {
    script.backslash_escapes = connection.parameter("standard_conforming_strings") == Some("off");
    match connection.parameter("client_encoding") {
        Some("UTF8") | None => Ok(()),
        Some(_) => connection.execute("SET client_encoding = 'UTF8'").map(drop),
    }
}

/// The transaction of a restore. Its reads need no validation.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE";

fn begin(config: &Config) -> Result<Connection> {
    let mut connection = Connection::connect(config)?;
    crate::lift_quotas(&mut connection)?;
    connection.execute(&crate::run_as_owner(true))?;
    connection.execute(BEGIN)?;
    Ok(connection)
}

struct Restore<'a> {
    connection: Connection,
    progress: Progress<'a>,
    warn: &'a dyn Fn(&str),
    has_committed: bool,
}

impl Restore<'_> {
    fn run(&mut self, mut script: Script<TextLines>, depth: usize) -> Result<()> {
        let (mut is_empty, mut restriction) = (true, None::<String>);
        while let Some(item) = script.next_item()? {
            is_empty = false;
            let (done, sql) = match &item {
                Item::Statement(sql) => (self.statement(sql, &mut script), sql.as_str()),
                Item::Command { name, arguments } if restriction.is_some() => {
                    let lifted = restriction.take_if(|key| name == "unrestrict" && *key == *arguments);
                    let message = "backslash commands are restricted; only \\unrestrict with its key is allowed";
                    (lifted.map(drop).ok_or_else(|| Error::new("42501", message)), "")
                }
                Item::Command { name, arguments } if name == "restrict" => {
                    restriction = Some(arguments.clone());
                    continue;
                }
                Item::Command { name, arguments } if matches!(name.as_str(), "i" | "ir" | "include_relative") => {
                    if depth == INCLUDE_DEPTH_MAX {
                        return Err(Error::new("54001", format!("\"{arguments}\" is included recursively")));
                    }
                    let base = Path::new(script.lines.name()).parent().filter(|_| name != "i");
                    let path = base.unwrap_or(Path::new("")).join(split_arguments(arguments, false)?.join(" "));
                    self.run(Script::new(TextLines::open(&path)?), depth + 1)?;
                    continue;
                }
                Item::Command { name, arguments } => (self.command(name, arguments), ""),
            };
            done.map_err(|error| {
                let origin = (script.lines.name(), script.item_line());
                Error::new(error.code(), format_diagnostic(error.diagnostic(), sql, Some(origin)))
            })?;
        }
        // A failed export leaves an empty file or pipe.
        if is_empty && depth == 0 {
            return Err(Error::new("22000", format!("\"{}\" contains no statements", script.lines.name())));
        }
        Ok(())
    }

    fn statement(&mut self, sql: &str, script: &mut Script<TextLines>) -> Result<()> {
        let words: Vec<String> = tokens(sql).take(3).map(|(_, _, word)| word.to_ascii_lowercase()).collect();
        let has_savepoint = words.iter().any(|word| word == "to");
        match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["begin" | "start" | "commit" | "end", ..] if !words.iter().any(|word| word == "prepared") => return Ok(()),
            ["rollback" | "abort", ..] | ["prepare", "transaction", ..] if !has_savepoint => {
                return Err(Error::new(
                    "2D000",
                    "a restore is one transaction; run this script with `cairn sql --file`",
                ));
            }
            ["create", "database", ..] | ["alter", "system", ..] => {
                self.commit()?;
                self.connection.execute(sql)?;
                return self.connection.execute(BEGIN).map(drop);
            }
            _ => {}
        }
        let (progress, mut response) = (self.progress, self.connection.simple_query(sql)?);
        let report = |lines: &TextLines| progress(lines.position().0, lines.position().1);
        while let Some(event) = response.next_event()? {
            match event {
                Event::Notice(notice) if notice.severity == "WARNING" => {
                    (self.warn)(&format_diagnostic(&notice, sql, Some((script.lines.name(), script.item_line()))));
                }
                Event::CopyIn => {
                    let mut rows = 0_u64;
                    send_lines(&mut response, || {
                        rows += 1;
                        if rows.is_multiple_of(1024) {
                            report(&script.lines)?;
                        }
                        script.next_copy_line()
                    })?;
                }
                _ => {}
            }
        }
        drop(response);
        report(&script.lines)?;
        keep_utf8(&mut self.connection, script)
    }

    fn command(&mut self, name: &str, arguments: &str) -> Result<()> {
        match name {
            "c" | "connect" => {
                let config = connect_arguments(self.connection.config(), arguments)?;
                self.commit()?;
                self.connection = begin(&config)?;
                Ok(())
            }
            // A script that was cut out of a dump may have only this half of the pair.
            "unrestrict" => Ok(()),
            _ => Err(Error::new("0A000", format!("a restore cannot run \\{name}; use `cairn sql --file`"))),
        }
    }

    fn commit(&mut self) -> Result<()> {
        self.connection.execute("COMMIT")?;
        self.has_committed = true;
        Ok(())
    }
}
