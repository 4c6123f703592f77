//! The server log, on standard error.

use std::io::{self, Write};

use cairn_config::{Config, TraceFormat};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::history::EventLayer;

/// Installs the global tracing subscriber.
pub(crate) fn start(config: &Config, events: EventLayer) -> Result<(), String> {
    let filter = EnvFilter::try_new(&config.trace_level)
        .map_err(|error| format!("bad value \"{}\" for instance.log.level: {error}", config.trace_level))?;
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| LogWriter).with_target(false);
    // A line that cannot be written is dropped. Reporting that failure on standard error would panic.
    let builder = builder.log_internal_errors(false);
    let started = match config.trace_format {
        TraceFormat::Plain => builder.with_ansi(false).finish().with(events).try_init(),
        TraceFormat::Json => builder.json().finish().with(events).try_init(),
    };
    started.map_err(|error| error.to_string())
}

/// Writes whole lines to standard error, with the real paths of the data directory's files.
struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        io::stderr().write_all(cairn_node::with_real_paths(&String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}
