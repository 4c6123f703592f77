//! `cairn run`: runs a node on the main thread until a signal arrives or the node stops by itself.

use std::net::TcpListener;

use cairn_config::Config;
use cairn_node::{BoxError, Clients, Handle, MemberName, Options, Registration, Stop};
use cairn_sql_session::settings::Settings;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::listener::{self, Listeners};
use crate::{engines, http, process, signals, trace};

/// Returns the options of a node in this process. `more` are the engines that the caller of `main` has added.
pub(crate) fn options(config: Config, more: &[Registration]) -> Options {
    let mut options = Options::new(config);
    options.engines = [engines::OPTIONAL, more].concat();
    options.progress = progress_bar;
    options.leak_on_stop = true;
    options
}

/// Checks that `name` is a SQL setting and that `value` is a valid default for it.
pub(crate) fn check_setting(name: &str, value: &str) -> Result<(), String> {
    let setting = (name.to_owned(), value.to_owned());
    Settings::new(&[setting]).map(drop).map_err(|error| error.fields().message.clone())
}

/// Runs the server. The caller must exit the process afterwards.
pub(crate) fn run(mut options: Options) -> Result<(), BoxError> {
    let config = options.config.clone();
    trace::start(&config)?;
    listener::warn_if_open(&config);
    process::ignore_file_size_signal();
    process::raise_file_limit();
    process::check_limits(config.vinyl_cache.saturating_add(config.vinyl_write_buffer))?;
    let tcp = listener::bind_tcp(config.pg_listen)?;
    options.client_address = Some(tcp.local_addr()?);
    let (node, inbox) = Handle::channel();
    let _http = http::start(&config, node)?;
    let frontend = move |clients: Clients| inbox.serve_until(clients.clone(), serve(config, tcp, clients));
    match cairn_node::run(options, frontend)? {
        Stop::Restart => Err(format!("cannot restart to install a snapshot: {}", process::restart()).into()),
        _ => Ok(()),
    }
}

/// Accepts clients until a signal requests the shutdown.
async fn serve(config: Config, tcp: TcpListener, clients: Clients) -> Result<(), BoxError> {
    let address = tcp.local_addr()?;
    let _listeners = Listeners::start(&config, tcp, &clients)?;
    let member = match clients.member() {
        Some(MemberName { instance, cluster }) => format!(", instance {instance} of cluster {cluster},"),
        None => String::new(),
    };
    let version = env!("CARGO_PKG_VERSION");
    process::print(&format!("cairn {version}{member} is ready: psql -h {} -p {}", address.ip(), address.port()));
    let signal = signals::shutdown_requested().await.map_err(|error| format!("cannot wait for signals: {error}"))?;
    tracing::info!(signal, "shutting down");
    Ok(())
}

/// Draws a progress bar on standard error if that is a terminal. Dropping the result clears the bar.
fn progress_bar(what: &'static str) -> Box<dyn Fn(u64, u64) + Send + Sync> {
    let style = ProgressStyle::with_template("{msg} [{bar:40}] {percent}% {elapsed}/{duration}")
        .unwrap_or_else(|_| ProgressStyle::default_bar());
    let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr()).with_style(style).with_message(what);
    Box::new(move |done, total| {
        bar.set_length(total);
        bar.set_position(done);
    })
}
