//! `POST /console/csv`: splits a CSV file into rows, which the console then inserts. It changes no data.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cairn_client::{Config, Error, Result};
use hyper::{Method, StatusCode};
use serde::{Deserialize, Deserializer, Serialize};
use tokio::sync::Semaphore;

use crate::query::failure;
use crate::sessions::{Credentials, Sessions};
use crate::{Request, Router, json_response};

/// Further requests wait.
const RUNNING_MAX: usize = 2;
/// As for a table.
const COLUMNS_MAX: usize = 1600;

/// The body of a request.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[doc(hidden)]
pub struct CsvFile {
    /// The name for messages.
    pub name: String,
    /// The bytes, which the request has in Base64.
    #[serde(deserialize_with = "base64")]
    pub content: Vec<u8>,
    /// The name and the `typcategory` of each column of the target table.
    pub columns: Vec<(String, char)>,
    database: Option<String>,
}

/// The body of a response.
#[derive(Debug, Serialize)]
#[doc(hidden)]
pub struct CsvRows {
    /// The table's column for each field.
    pub columns: Vec<String>,
    /// The values, in PostgreSQL's text format.
    pub rows: Vec<Vec<Option<String>>>,
    /// The assumptions that the reader has made.
    pub notices: Vec<String>,
}

fn base64<'de, D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Vec<u8>, D::Error> {
    STANDARD.decode(String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}

/// Adds the route. A request must log in as for `POST /v1/query`.
#[doc(hidden)]
pub fn add_csv_route(router: &mut Router, anonymous: Config, read: fn(&CsvFile) -> Result<CsvRows>) {
    let (sessions, slots) = (Arc::new(Sessions::new(anonymous)), Arc::new(Semaphore::new(RUNNING_MAX)));
    router.add(Method::POST, "/console/csv", move |request| {
        let (sessions, slots) = (sessions.clone(), slots.clone());
        async move {
            let slot = slots.acquire_owned().await;
            let work = tokio::task::spawn_blocking(move || {
                let _slot = slot;
                let rows = read(&authorized_file(&sessions, &request)?)?;
                serde_json::to_vec(&rows).map_err(|error| Error::new("XX000", error.to_string()))
            });
            match work.await.unwrap_or_else(|error| Err(Error::new("XX000", error.to_string()))) {
                Ok(json) => json_response(StatusCode::OK, json),
                Err(error) => failure(&error, None),
            }
        }
    });
}

fn authorized_file(sessions: &Sessions, request: &Request) -> Result<CsvFile> {
    let credentials = Credentials::of(request.headers())?;
    let file: CsvFile = serde_json::from_slice(request.body())
        .map_err(|error| Error::new("22023", format!("invalid request body: {error}")))?;
    if file.columns.len() > COLUMNS_MAX {
        return Err(Error::new("54011", format!("a table can have at most {COLUMNS_MAX} columns")));
    }
    sessions.take(request, credentials, file.database.clone())?;
    Ok(file)
}
