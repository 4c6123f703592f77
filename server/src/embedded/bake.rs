//! Baking: loads a dump of the source into a scratch in-memory database, and writes out that database's spaces.
//!
//! The dump gives one snapshot across all tiers. It also keeps passwords, other databases, addresses, dropped columns
//! and old row versions out of the file.

use std::io::{BufWriter, Write};
use std::os::unix::net::UnixStream;

use cairn_client::{Config, Connection, Error, Result, quote_identifier};
use cairn_dump::{BAKE_APPLICATION, Contents, Dump, Scope, TextLines};
use cairn_node::{Progress, Registration};

use super::{Database, Options, node_error};
use crate::engines::OPTIONAL;

/// The default settings of the current database, such as its search path.
const SETTINGS_QUERY: &str = "SELECT split_part(setting, '=', 1), substr(setting, strpos(setting, '=') + 1)
    FROM pg_catalog.pg_db_role_setting s JOIN pg_catalog.pg_database d ON d.oid = s.setdatabase,
        unnest(s.setconfig) AS setting
    WHERE s.setrole = 0 AND d.datname = current_database()";

/// Writes the database that `source` connects to as a baked file. `engines` are those that its tables may use in
/// addition to the built-in ones.
pub(crate) fn bake(source: &Config, engines: &[Registration], output: &mut dyn Write, bar: Progress) -> Result<()> {
    let mut source = source.clone();
    // A policy restricts the application's statements, not those of the dump.
    source.policy = None;
    source.set("application_name", BAKE_APPLICATION)?;
    let is_added = |engine: &&Registration| OPTIONAL.iter().all(|optional| optional.code != engine.code);
    let engines: Vec<Registration> = engines.iter().filter(is_added).copied().collect();
    // The dump may come from a baked file of a stranger, and loading it runs that file's functions.
    let scratch = Options::new().engines(&engines).set("instance.pg.files", "off").open_memory()?;

    let mut properties = Connection::connect(&source)?;
    let query = "SELECT FROM pg_catalog.pg_database WHERE datname = current_database() AND datctype = 'C'";
    if properties.execute(query)? > 0 {
        return Err(Error::new("0A000", "baking a database whose LC_CTYPE is \"C\" is not supported"));
    }
    let settings = properties.query(SETTINGS_QUERY, &[])?;
    drop(properties);
    copy(&source, &scratch.client_config(), &bar("reading"))?;
    for setting in settings {
        set_default(&scratch, setting.try_get(0)?, setting.try_get(1)?)?;
    }

    let node = scratch.0.source.handle().ok_or(cairn_node::Error::Stopped).map_err(node_error)?;
    node.write_baked(output, &bar("baking")).map_err(node_error)?;
    scratch.close()
}

/// Streams a dump of `source` into `target`.
fn copy(source: &Config, target: &Config, bar: &dyn Fn(u64, u64)) -> Result<()> {
    let failed = |cause: std::io::Error| Error::new("58000", format!("cannot start baking: {cause}")).with_cause(cause);
    let (sender, receiver) = UnixStream::pair().map_err(failed)?;
    std::thread::scope(|scope| {
        // The source has already shown its users the warnings that its definitions cause.
        let load = move || cairn_dump::restore(target, TextLines::new("dump", receiver), &|_, _| Ok(()), &|_| {});
        let loader = std::thread::Builder::new().name("bake".to_owned()).spawn_scoped(scope, load).map_err(failed)?;
        let progress = |done: u64, total: u64| -> Result<()> {
            bar(done, total);
            Ok(())
        };
        let dump = Dump { config: source, contents: Contents::Everything, scope: Scope::Database, progress: &progress };
        let dumped = dump.to_writer(&mut BufWriter::with_capacity(256 << 10, sender));
        let loaded = loader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        // A failure of either side closes the stream, which makes the other side fail too.
        match (dumped, loaded) {
            (Err(error), _) if error.is_from_server() || error.code() != "58030" => Err(error),
            (_, Err(error)) => Err(Error::new(error.code(), format!("cannot copy the database for baking: {error}"))),
            (dumped, Ok(())) => dumped,
        }
    })
}

/// Makes a setting a default of the scratch database. `FROM CURRENT` keeps a list from becoming one quoted name.
fn set_default(scratch: &Database, name: &str, value: &str) -> Result<()> {
    scratch.transaction(|transaction| {
        transaction.query("SELECT pg_catalog.set_config($1, $2, true)", &[&name, &value])?;
        transaction.execute(&format!("ALTER DATABASE cairn SET {} FROM CURRENT", quote_identifier(name))).map(drop)
    })
}
