//! One version of a plugin, with the settings that the administrator has given it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_sql_types::Datum;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::{Result, error, invalid};
use crate::manifest::{Manifest, Service};
use crate::migration::check_context_value;
use crate::store::to_json;

/// The settings of a service, or of one of the two sections below.
pub(crate) type Section = BTreeMap<String, Value>;

pub(crate) const MIGRATION_CONTEXT: &str = "migration_context";
pub(crate) const LIMITS: &str = "limits";

pub(crate) const DEFAULT_MEMORY_MB: usize = 64;
const DEFAULT_TIMEOUT_MS: u64 = 30_000;
const VALUE_BYTES_MAX: usize = 64 << 10;

/// Identifies a version in the cluster.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct VersionId {
    pub(crate) database: u32,
    pub(crate) name: String,
    pub(crate) version: String,
    /// The hash of the package, because a dropped version can be installed again with other code.
    pub(crate) digest: String,
}

impl VersionId {
    pub(crate) fn role_name(&self) -> String {
        format!("plugin_{}", self.name)
    }

    /// Returns the primary key in `cairn_plugin.versions`.
    pub(crate) fn key(&self) -> [Datum; 2] {
        [Datum::text(self.name.as_str()), Datum::text(self.version.as_str())]
    }
}

impl std::fmt::Display for VersionId {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "plugin \"{}\" {}", self.name, self.version)
    }
}

/// A row of `cairn_plugin.versions`.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) id: VersionId,
    pub(crate) is_enabled: bool,
    pub(crate) is_linked: bool,
    pub(crate) manifest: Manifest,
    /// The tiers of each service.
    pub(crate) tiers: BTreeMap<String, BTreeSet<String>>,
    /// The settings, by section.
    pub(crate) config: BTreeMap<String, Section>,
}

/// What an instance needs to run a version.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Deployment {
    pub(crate) id: VersionId,
    pub(crate) is_linked: bool,
    pub(crate) component: Option<String>,
    /// The configuration of each service, as JSON. The key [`LIMITS`] has `limits.origins`, because a new field would
    /// change the messages between instances.
    pub(crate) config: BTreeMap<String, String>,
    /// The service for each path prefix.
    pub(crate) routes: BTreeMap<String, String>,
    pub(crate) memory_max: usize,
    pub(crate) timeout: Duration,
    /// Each granted `host` or `host:port`.
    pub(crate) hosts: Vec<String>,
}

impl Deployment {
    /// Returns `limits.origins`.
    pub(crate) fn origins(&self) -> &str {
        self.config.get(LIMITS).map_or("", String::as_str)
    }

    /// Returns the service with the longest prefix of the path's segments.
    pub(crate) fn route(&self, path: &str) -> Option<&str> {
        let matches = |prefix: &str| {
            path.strip_prefix(prefix.trim_end_matches('/')).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        self.routes.iter().rfind(|(prefix, _)| matches(prefix)).map(|(_, service)| service.as_str())
    }
}

impl Version {
    /// Creates a disabled version with the manifest's defaults.
    pub(crate) fn new(id: VersionId, manifest: Manifest, is_linked: bool) -> Self {
        let config =
            manifest.services.iter().map(|own| (own.name.clone(), own.default_configuration.clone())).collect();
        Self { id, is_enabled: false, is_linked, manifest, tiers: BTreeMap::new(), config }
    }

    /// Takes the tiers and the changed settings of another version. Returns the settings that do not fit this one.
    pub(crate) fn inherit(&mut self, other: &Self) -> Vec<String> {
        self.tiers = other.tiers.clone().into_iter().filter(|(service, _)| self.service(service).is_ok()).collect();
        let mut skipped = Vec::new();
        for (section, settings) in &other.config {
            let defaults = other.service(section).map(|service| &service.default_configuration).ok();
            for (key, value) in settings {
                let is_changed = defaults.and_then(|defaults| defaults.get(key)) != Some(value);
                if is_changed && self.set(section, key, &value.to_string()).is_err() {
                    skipped.push(format!("{section}.{key}"));
                }
            }
        }
        skipped
    }

    /// Returns whether any service has a tier.
    pub(crate) fn is_placed(&self) -> bool {
        self.tiers.values().any(|tiers| !tiers.is_empty())
    }

    pub(crate) fn service(&self, name: &str) -> Result<&Service> {
        let services = &self.manifest.services;
        services.iter().find(|service| service.name == name).ok_or_else(|| {
            let names: Vec<&String> = services.iter().map(|service| &service.name).collect();
            error(b"42704", format!("service \"{name}\" does not exist")).hint(format!("The manifest lists {names:?}."))
        })
    }

    /// Changes a setting. `text` is JSON, but a string needs no quotation marks.
    pub(crate) fn set(&mut self, section: &str, key: &str, text: &str) -> Result<()> {
        if text.len() > VALUE_BYTES_MAX {
            return Err(error(b"54000", format!("{section}.{key} exceeds {} KiB", VALUE_BYTES_MAX >> 10)));
        }
        let defaults = match section {
            MIGRATION_CONTEXT => Section::from([(key.to_owned(), "".into())]),
            LIMITS => Section::from([
                ("memory_mb".to_owned(), DEFAULT_MEMORY_MB.into()),
                ("timeout_ms".to_owned(), DEFAULT_TIMEOUT_MS.into()),
                ("hosts".to_owned(), "".into()),
                ("origins".to_owned(), "".into()),
            ]),
            service => self.service(service)?.default_configuration.clone(),
        };
        let Some(default) = defaults.get(key) else {
            let hint = format!("The settings of {section} are {:?}.", defaults.keys());
            return Err(error(b"42704", format!("setting {section}.{key} does not exist")).hint(hint));
        };
        let value = parse_like(default, text).map_err(|kind| {
            invalid(format!("{section}.{key} must be {kind}"))
                .hint(format!("Use a value such as its default, '{default}'."))
        })?;
        match section {
            MIGRATION_CONTEXT => check_context_value(key, value.as_str().unwrap_or_default())?,
            LIMITS => self.check_limit(key, &value)?,
            _ => {}
        }
        self.config.entry(section.to_owned()).or_default().insert(key.to_owned(), value);
        Ok(())
    }

    fn check_limit(&self, key: &str, value: &Value) -> Result<()> {
        let max = match key {
            "memory_mb" if self.is_linked => {
                return Err(error(b"0A000", "a memory limit for a linked plugin is not supported"));
            }
            "memory_mb" => 4096,
            "timeout_ms" => 86_400_000,
            "origins" => return crate::cors::check_origins(value.as_str().unwrap_or_default()),
            _ => return hosts(value).iter().try_for_each(|host| self.check_host(host)),
        };
        match value.as_u64().is_some_and(|number| (1..=max).contains(&number)) {
            true => Ok(()),
            false => Err(invalid(format!("limits.{key} must be between 1 and {max}"))),
        }
    }

    fn check_host(&self, host: &str) -> Result<()> {
        let name = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |(name, _)| name);
        if self
            .manifest
            .hosts
            .iter()
            .any(|listed| listed.eq_ignore_ascii_case(name) || listed.eq_ignore_ascii_case(host))
        {
            return Ok(());
        }
        let hint = format!("Grant only hosts that the manifest lists: {:?}.", self.manifest.hosts);
        Err(invalid(format!("the manifest does not ask for host \"{host}\"")).hint(hint))
    }

    pub(crate) fn deployment(&self) -> Deployment {
        let (services, limit) = (&self.manifest.services, |key| self.config.get(LIMITS)?.get(key));
        let config = services.iter().map(|own| (own.name.clone(), to_json(&self.config.get(&own.name))));
        let origins = limit("origins").and_then(Value::as_str).map(|list| (LIMITS.to_owned(), list.to_owned()));
        Deployment {
            id: self.id.clone(),
            is_linked: self.is_linked,
            component: self.manifest.component.clone(),
            config: config.chain(origins).collect(),
            routes: services.iter().filter_map(|own| Some((own.http.clone()?, own.name.clone()))).collect(),
            memory_max: limit("memory_mb").and_then(Value::as_u64).map_or(DEFAULT_MEMORY_MB, |size| size as usize)
                << 20,
            timeout: Duration::from_millis(limit("timeout_ms").and_then(Value::as_u64).unwrap_or(DEFAULT_TIMEOUT_MS)),
            hosts: limit("hosts").map(hosts).unwrap_or_default(),
        }
    }
}

fn hosts(list: &Value) -> Vec<String> {
    let hosts = list.as_str().unwrap_or_default().split(',').map(|host| host.trim().to_ascii_lowercase());
    hosts.filter(|host| !host.is_empty()).collect()
}

/// Parses a value of the default's type, or returns the name of that type. A null default allows any.
fn parse_like(default: &Value, text: &str) -> Result<Value, &'static str> {
    let value: Value = serde_json::from_str(text).unwrap_or_else(|_| text.into());
    let (is_valid, kind) = match default {
        Value::String(_) if !value.is_string() => return Ok(text.into()),
        Value::Null | Value::String(_) => return Ok(value),
        Value::Bool(_) => (value.is_boolean(), "true or false"),
        Value::Number(_) if default.is_i64() => (value.is_i64(), "an integer"),
        Value::Number(_) => (value.is_number(), "a number"),
        Value::Array(_) => (value.is_array(), "a JSON array"),
        Value::Object(_) => (value.is_object(), "a JSON object"),
    };
    if is_valid { Ok(value) } else { Err(kind) }
}
