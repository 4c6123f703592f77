//! A notes application with edit history, on an embedded database.
//!
//! ```text
//! notes DIRECTORY write TITLE TEXT     creates a note or adds a version
//! notes DIRECTORY list                 prints the current version of each note
//! notes DIRECTORY history TITLE        prints all versions of one note
//! notes DIRECTORY revert TITLE N       makes version N the current text again
//! notes DIRECTORY bake FILE            writes all notes as one read-only file
//! ```
//!
//! Current notes are in memory and their history is on disk; one transaction changes both. If another process has
//! the directory open, the program attaches to it. `list` and `history` also accept a baked file as DIRECTORY.

use std::path::Path;
use std::process::ExitCode;

use cairn::{Connection, Database, Error, Result};

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS note (title text PRIMARY KEY, version int NOT NULL, body text NOT NULL) USING memtx;
    CREATE TABLE IF NOT EXISTS edit (
        title text REFERENCES note, version int, body text NOT NULL, at timestamptz NOT NULL DEFAULT now(),
        PRIMARY KEY (title, version)
    ) USING vinyl";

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
    let commands = "write TITLE TEXT | list | history TITLE | revert TITLE N | bake FILE";
    let usage = || Error::new("22023", format!("usage: notes DIRECTORY {commands}"));
    let (directory, command) = arguments.split_first().ok_or_else(usage)?;
    let db = Database::open(directory)?;
    if Path::new(directory).is_dir() {
        db.transaction(|tx| tx.execute(SCHEMA))?;
    }
    match *command {
        ["write", title, body] => println!("saved version {}", db.transaction(|tx| write(tx, title, body))?),
        ["revert", title, version] => println!("saved version {}", db.transaction(|tx| revert(tx, title, version))?),
        ["bake", file] => db.bake(file)?,
        ["list"] => {
            for note in db.query("SELECT title, body FROM note ORDER BY title", &[])? {
                println!("{}: {}", note.get::<&str>("title"), note.get::<&str>("body"));
            }
        }
        ["history", title] => {
            let sql = "SELECT version, at::timestamp(0)::text AS at, body FROM edit WHERE title = $1 ORDER BY version";
            for edit in db.query(sql, &[&title])? {
                let (version, at, body): (i32, &str, &str) = (edit.get("version"), edit.get("at"), edit.get("body"));
                println!("{version}  {at}  {body}");
            }
        }
        _ => return Err(usage()),
    }
    db.close()
}

/// Stores a new version of a note and returns its number.
fn write(tx: &mut Connection, title: &str, body: &str) -> Result<i32> {
    let upsert = "INSERT INTO note VALUES ($1, 1, $2)
        ON CONFLICT (title) DO UPDATE SET version = note.version + 1, body = excluded.body RETURNING version";
    let version: i32 = tx.query(upsert, &[&title, &body])?[0].get("version");
    tx.execute_with("INSERT INTO edit (title, version, body) VALUES ($1, $2, $3)", &[&title, &version, &body])?;
    Ok(version)
}

fn revert(tx: &mut Connection, title: &str, version: &str) -> Result<i32> {
    let edits = tx.query("SELECT body FROM edit WHERE title = $1 AND version = $2", &[&title, &version])?;
    let edit = edits.first().ok_or_else(|| Error::new("P0002", format!("\"{title}\" has no version {version}")))?;
    write(tx, title, edit.get("body"))
}
