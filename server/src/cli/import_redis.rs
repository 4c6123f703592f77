//! `cairn import-redis`: loads an RDB file through the Redis listener.

use std::fs::File;
use std::io::{Seek, Write};
use std::net::TcpStream;
use std::path::PathBuf;

use cairn_node::BoxError;
use cairn_redis::import::{Sender, Summary, convert};
use clap::Args;
use percent_encoding::percent_decode_str;
use url::Url;

use crate::process;

const DEFAULT_PORT: u16 = 6379;

#[derive(Args)]
pub(super) struct ImportRedis {
    /// The RDB file. It is verified before anything is written.
    file: PathBuf,
    /// The Redis listener, as redis://ROLE:PASSWORD@HOST:PORT, where only HOST is required. REDISCLI_AUTH can hold the
    /// password. With -, the commands are printed for `redis-cli --pipe`, which supports TLS.
    target: String,
}

impl ImportRedis {
    pub(super) fn run(&self) -> Result<(), BoxError> {
        let sender = (self.target != "-").then(|| connect(&self.target)).transpose()?;
        let file = self.open_verified().map_err(|error| format!("cannot import {}: {error}", self.file.display()))?;
        let Some(mut sender) = sender else {
            return convert(file, |batch| Ok(std::io::stdout().write_all(&batch.bytes)?)).map(drop);
        };
        let Summary { keys, expired, libraries } = convert(file, |batch| sender.send(batch))
            .map_err(|error| format!("the import is incomplete, and can be repeated: {error}"))?;
        process::print(&format!(
            "Imported {keys} keys and {libraries} function libraries. Skipped {expired} expired keys."
        ));
        Ok(())
    }

    fn open_verified(&self) -> Result<File, BoxError> {
        let mut file = File::open(&self.file)?;
        convert(&file, |_| Ok(()))?;
        file.rewind()?;
        Ok(file)
    }
}

fn connect(target: &str) -> Result<Sender, BoxError> {
    let is_plain = |url: &Url| url.scheme() == "redis" && url.path().len() <= 1 && url.query().is_none();
    let url = Url::parse(target)
        .ok()
        .filter(is_plain)
        .ok_or("the target must be - or redis://[ROLE[:PASSWORD]@]HOST[:PORT]")?;
    let address = format!("{}:{}", url.host_str().unwrap_or_default(), url.port().unwrap_or(DEFAULT_PORT));
    let stream = TcpStream::connect(&address).map_err(|error| format!("cannot connect to {address}: {error}"))?;
    let decode = |text: &str| percent_decode_str(text).collect::<Vec<u8>>();
    let password = url.password().map(decode).or_else(|| std::env::var("REDISCLI_AUTH").ok().map(String::into_bytes));
    let login = match url.username() {
        "" => password.map(|password| (b"default".to_vec(), password)),
        role => Some((decode(role), password.unwrap_or_default())),
    };
    Sender::new(stream, login)
}
