//! A client of the Confluent schema registry, which maps the ID in a message to its Avro schema.
//!
//! An unknown ID is a data error, which rejects the message. Any other failure of the registry stops the worker, as
//! does a schema that cannot be parsed.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cairn_client::{Error, Result};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;
use ureq::Agent;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use super::avro_schema::{SchemaParser, Schemas, unusable};
use super::malformed;

const TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: u64 = 1 << 20;
const REFERENCES_MAX: usize = 64;
const CACHED_SCHEMAS: usize = 256;
/// The registry's error code. Status 404 alone can also mean that the URL is wrong.
const SCHEMA_NOT_FOUND: u32 = 40403;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    schema: Option<String>,
    references: Option<Vec<Reference>>,
    error_code: u32,
}

#[derive(Clone, PartialEq, Eq, Hash, Deserialize)]
struct Reference {
    subject: String,
    version: i32,
}

pub(super) struct Registry {
    agent: Agent,
    /// The URL without the user and password.
    base: String,
    authorization: Option<String>,
    cache: HashMap<u32, Schemas>,
}

impl Registry {
    pub(super) fn new(url: &str, root_cert: Option<&Path>) -> Self {
        let (scheme, rest) = url.split_once("://").unwrap_or(("https", url));
        let (login, rest) = rest.rsplit_once('@').map_or((None, rest), |(login, rest)| (Some(login), rest));
        let basic = |login: &str| format!("Basic {}", STANDARD.encode(percent_decode_str(login).collect::<Vec<u8>>()));
        let roots = match root_cert {
            Some(file) => rustls_native_certs::load_certs_from_paths(Some(file), None).certs,
            None => rustls_native_certs::load_native_certs().certs,
        };
        let roots = RootCerts::from(roots.iter().map(|root| Certificate::from_der(root).to_owned()));
        let settings = Agent::config_builder().tls_config(TlsConfig::builder().root_certs(roots).build());
        let settings = settings.max_redirects(0).proxy(None).http_status_as_error(false).timeout_global(Some(TIMEOUT));
        Self {
            agent: settings.build().into(),
            base: format!("{scheme}://{}", rest.trim_end_matches('/')),
            authorization: login.map(basic),
            cache: HashMap::new(),
        }
    }

    pub(super) fn schemas(&mut self, id: u32, parser: SchemaParser) -> Result<&Schemas> {
        if !self.cache.contains_key(&id) {
            let mut referenced = Vec::new();
            let text = self.load(&format!("schemas/ids/{id}"), &mut HashSet::new(), &mut referenced)?;
            let parsed = parser.parse(&format!("Avro schema {id}"), &text, &referenced)?;
            if self.cache.len() >= CACHED_SCHEMAS {
                self.cache.clear();
            }
            return Ok(self.cache.entry(id).or_insert(parsed));
        }
        Ok(&self.cache[&id])
    }

    /// Returns the text of a schema, and appends those that it refers to.
    fn load(&self, path: &str, seen: &mut HashSet<Reference>, referenced: &mut Vec<String>) -> Result<String> {
        let failed = |cause: String| Error::new("08006", format!("could not read {}/{path}: {cause}", self.base));
        let (status, answer) = self.get(path).map_err(|cause| failed(cause.to_string()))?;
        if answer.error_code == SCHEMA_NOT_FOUND {
            return Err(malformed(format_args!("the schema registry has no {path}")));
        }
        let text = answer.schema.ok_or_else(|| failed(format!("the answer has HTTP status {status} and no schema")))?;
        for reference in answer.references.unwrap_or_default() {
            if !seen.insert(reference.clone()) {
                continue;
            } else if seen.len() > REFERENCES_MAX {
                return Err(unusable("an Avro schema", format_args!("it refers to more than {REFERENCES_MAX} others")));
            }
            let subject = utf8_percent_encode(&reference.subject, NON_ALPHANUMERIC);
            let text = self.load(&format!("subjects/{subject}/versions/{}", reference.version), seen, referenced)?;
            referenced.push(text);
        }
        Ok(text)
    }

    fn get(&self, path: &str) -> Result<(u16, Answer), ureq::Error> {
        let mut request = self.agent.get(format!("{}/{path}", self.base));
        if let Some(authorization) = &self.authorization {
            request = request.header("Authorization", authorization.as_str());
        }
        let mut response = request.call()?;
        let body = response.body_mut().with_config().limit(RESPONSE_BYTES_MAX).read_to_vec()?;
        Ok((response.status().as_u16(), serde_json::from_slice(&body).unwrap_or_default()))
    }
}
