//! Schema scripts: splitting them, and loading them with a list of all failures.

use std::io::Cursor;

use cairn_client::Result;
use cairn_dump::{Item, Script, TextLines};

use crate::database::Database;

const SHOWN_BYTES: usize = 100;

/// Returns the statements of a dump without rows. Its only backslash commands are `\restrict` and `\unrestrict`.
pub(crate) fn statements(dump: Vec<u8>) -> Result<Vec<String>> {
    let mut script = Script::new(TextLines::new("the schema", Cursor::new(dump)).keep_line_endings());
    let mut statements = Vec::new();
    while let Some(item) = script.next_item()? {
        if let Item::Statement(statement) = item {
            statements.push(statement);
        }
    }
    Ok(statements)
}

/// Runs statements in the open transaction, and describes those that fail.
pub(crate) fn load(target: &mut Database, statements: &[String], progress: &dyn Fn(u64, u64)) -> Result<Vec<String>> {
    let mut failures = Vec::new();
    target.execute("SAVEPOINT s")?;
    for (done, statement) in statements.iter().enumerate() {
        progress(done as u64, statements.len() as u64);
        match target.execute(statement) {
            Ok(()) => target.execute("RELEASE s; SAVEPOINT s")?,
            Err(error) if target.connection.is_closed() => return Err(error),
            Err(error) => {
                let line =
                    statement.lines().next().and_then(|line| line.split(" PASSWORD ").next()).unwrap_or_default();
                failures.push(format!("{}: {error}", &line[..line.floor_char_boundary(SHOWN_BYTES)]));
                target.execute("ROLLBACK TO s")?;
            }
        }
    }
    target.execute("RELEASE s")?;
    Ok(failures)
}
