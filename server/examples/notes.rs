//! A notes application with edit history, on an embedded database.
//!
//! ```text
//! notes DIRECTORY write TITLE TEXT     creates a note or adds a version
//! notes DIRECTORY list [TIME]          prints each note as it is, or as it was at a time such as '-10 min'
//! notes DIRECTORY history TITLE        prints the versions of one note from the last 30 days, newest first
//! notes DIRECTORY revert TITLE N       makes version N the current text again
//! notes DIRECTORY bake FILE            writes the current notes as one read-only file
//! ```
//!
//! The table holds only the current notes; time travel supplies the rest. Each note records `cairn_tx()` when it is
//! written, so reading it `BEFORE` that id gives its previous version. If another process has the directory open, the
//! program attaches to it. `list` also accepts a baked file as DIRECTORY.

use std::path::Path;
use std::process::ExitCode;

use cairn::{Database, Error, Options, Result, Row};

const SCHEMA: &str = "CREATE TABLE IF NOT EXISTS note (
    title text PRIMARY KEY, version int NOT NULL, body text NOT NULL, at timestamptz NOT NULL, tx bigint NOT NULL)";
const VERSION: &str = "SELECT version, at::timestamp(0)::text AS at, body, tx FROM note WHERE title = $1";
const USAGE: &str =
    "usage: notes DIRECTORY write TITLE TEXT | list [TIME] | history TITLE | revert TITLE N | bake FILE";
const HISTORY_SECONDS: u32 = 30 * 86_400;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments.iter().map(String::as_str).collect::<Vec<_>>()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("notes: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &[&str]) -> Result<()> {
    let (directory, command) = arguments.split_first().ok_or_else(|| Error::new("22023", USAGE))?;
    let db = Options::new().set("instance.history.seconds", HISTORY_SECONDS.to_string()).open(directory)?;
    if Path::new(directory).is_dir() {
        db.transaction(|tx| tx.execute(SCHEMA))?;
    }
    match *command {
        ["write", title, body] => write(&db, title, body)?,
        ["revert", title, number] => {
            let versions = history(&db, title)?;
            let wanted = versions.iter().find(|note| note.get::<i32>("version").to_string() == number);
            let wanted = wanted.ok_or_else(|| Error::new("P0002", format!("\"{title}\" has no version {number}")))?;
            write(&db, title, wanted.get("body"))?;
        }
        ["bake", file] => db.bake(file)?,
        ["list"] => list(&db.query("SELECT title, body FROM note ORDER BY title", &[])?),
        ["list", time] => {
            list(&db.query("SELECT title, body FROM note AS OF SYSTEM TIME $1 ORDER BY title", &[&time])?)
        }
        ["history", title] => {
            for note in history(&db, title)? {
                let (version, at, body): (i32, &str, &str) = (note.get("version"), note.get("at"), note.get("body"));
                println!("{version}  {at}  {body}");
            }
        }
        _ => return Err(Error::new("22023", USAGE)),
    }
    db.close()
}

fn list(notes: &[Row]) {
    for note in notes {
        println!("{}: {}", note.get::<&str>("title"), note.get::<&str>("body"));
    }
}

/// Stores a new version of a note.
fn write(db: &Database, title: &str, body: &str) -> Result<()> {
    let upsert = "INSERT INTO note VALUES ($1, 1, $2, now(), cairn_tx()) ON CONFLICT (title)
        DO UPDATE SET version = note.version + 1, body = $2, at = now(), tx = cairn_tx() RETURNING version";
    let version: i32 = db.transaction(|tx| tx.query(upsert, &[&title, &body]))?[0].get("version");
    println!("saved version {version}");
    Ok(())
}

/// Returns the retained versions of a note, newest first.
fn history(db: &Database, title: &str) -> Result<Vec<Row>> {
    let mut versions = db.query(VERSION, &[&title])?;
    while let Some(tx) = versions.last().map(|note| note.get::<i64>("tx")) {
        match db.query(&format!("{VERSION} BEFORE $2"), &[&title, &tx]) {
            Ok(previous) if previous.is_empty() => break,
            Ok(previous) => versions.extend(previous),
            // The previous version has left the history.
            Err(error) if error.code() == "72000" => break,
            Err(error) => return Err(error),
        }
    }
    Ok(versions)
}
