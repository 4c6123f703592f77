//! The statements other than queries and writes. Those that change something become SQL scripts of the client's session.

pub(crate) mod ddl;
pub(crate) mod describe;
pub(crate) mod roles;
mod tables;

use cairn_sql_access::{Mode, Session};

use crate::Result;
use crate::sql::transact;

/// Runs SQL statements in one transaction.
async fn run_script(session: &mut Session, statements: &[String]) -> Result<()> {
    let script = statements.join(";\n");
    transact(session, Mode::ReadWrite, async |session: &mut Session| Ok(session.script(&script).await?)).await
}
