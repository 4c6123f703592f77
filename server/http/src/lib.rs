//! # cairn-http: the HTTP listener
//!
//! A [`Listener`] serves HTTP/1.1 on its own thread and passes each request to a [`Router`]. Features add their routes
//! to the router before the listener starts: [`add_query_routes`] adds SQL with JSON, [`add_health_routes`] the
//! health checks, and [`add_console_routes`] the web console. The crate reaches the database only through
//! [`cairn_client`], so the server decides about logins and privileges, and a follower forwards the session to its
//! leader.
//!
//! ```text
//!   socket --> TLS --> Host and Origin check --> body limit --> router --> handler
//!                                                                             |  blocking thread
//!                                                  database <-- pooled session
//! ```
//!
//! ## Invariants
//!
//! - No handler sees a request from a foreign web page or for an unknown host name. With trust authentication, any page
//!   in a local browser could otherwise run SQL as the superuser.
//! - Connections, request bodies, running statements and results are bounded.
//! - A request never sees the transaction or the session state of another one.
//! - A disconnect cancels the request's statement.
//! - Every error response is JSON with a message and a SQLSTATE.
//!
//! ## Reading order
//!
//! `router`, `listener`, `origin`, `health`, `metrics`, `console`, then `query` with `query_body` and `sessions`,
//! and `csv`.

mod bodies;
mod console;
mod csv;
mod health;
mod listener;
mod metrics;
mod origin;
mod query;
mod query_body;
mod router;
mod sessions;

pub use console::add_console_routes;
#[doc(hidden)]
pub use csv::{CsvFile, CsvRows, add_csv_route};
pub use health::{Health, add_health_routes};
pub use hyper::{Method, StatusCode, header};
pub use listener::{Listener, Settings};
pub use metrics::add_metrics_route;
pub use query::add_query_routes;
pub use router::{BoxFuture, Request, Response, Router, error_response, json_response};
