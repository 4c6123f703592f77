//! `manifest.yaml`: Picodata's fields, and Cairn's for the component, hosts, HTTP and jobs.

use std::collections::BTreeSet;
use std::path::{Component, Path};

use chrono::{DateTime, Utc};
use croner::Cron;
use serde::{Deserialize, Deserializer, Serialize};

use crate::error::{Result, about, invalid};
use crate::version::{LIMITS, MIGRATION_CONTEXT, Section};

pub(crate) const FILE: &str = "manifest.yaml";
const BYTES_MAX: usize = 64 << 10;
/// Leaves room for the prefix of the plugin's role.
const NAME_BYTES_MAX: usize = 48;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Manifest {
    pub(crate) name: String,
    pub(crate) version: String,
    #[serde(default, deserialize_with = "or_default")]
    description: String,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) services: Vec<Service>,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) migration: Vec<String>,
    /// The path of the WebAssembly file.
    pub(crate) component: Option<String>,
    /// The hosts that the administrator may grant.
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) hosts: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Service {
    pub(crate) name: String,
    #[serde(default, deserialize_with = "or_default")]
    description: String,
    /// The defaults also give the types of the settings.
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) default_configuration: Section,
    /// The path prefix of its HTTP requests.
    pub(crate) http: Option<String>,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) jobs: Vec<Job>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Job {
    pub(crate) name: String,
    /// A cron expression in UTC, optionally with seconds.
    pub(crate) schedule: String,
    #[serde(default)]
    pub(crate) scope: Scope,
}

/// Whether a job runs once in the cluster or on each instance of its service.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Scope {
    #[default]
    Cluster,
    Instance,
}

/// Reads a key without a value like a missing one.
fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(input: D) -> Result<T, D::Error> {
    Option::deserialize(input).map(Option::unwrap_or_default)
}

/// Checks the name of a plugin.
pub fn check_name(name: &str) -> Result<()> {
    if name == "cairn" {
        Err(invalid("the plugin name \"cairn\" is reserved"))
    } else {
        check_identifier("plugin", name)
    }
}

pub(crate) fn check_identifier(kind: &str, name: &str) -> Result<()> {
    let is_plain = name.bytes().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'_');
    if is_plain && name.len() <= NAME_BYTES_MAX && name.starts_with(|c: char| c.is_ascii_lowercase()) {
        return Ok(());
    }
    Err(invalid(format!(
        "invalid {kind} name \"{name:.80}\": use up to {NAME_BYTES_MAX} lower-case letters, digits and underscores, \
         starting with a letter"
    )))
}

impl Manifest {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        if text.len() > BYTES_MAX {
            return Err(invalid(format!("{FILE} exceeds {} KiB", BYTES_MAX >> 10)));
        }
        let parsed = crate::yaml_size::check(text, 4 * BYTES_MAX)
            .and_then(|()| serde_norway::from_str::<Self>(text))
            .map_err(|error| invalid(error.to_string()));
        let checked = parsed.and_then(|manifest| manifest.check().map(|()| manifest));
        checked.map_err(|error| about(&subject(text), error))
    }

    fn check(&self) -> Result<()> {
        check_name(&self.name)?;
        semver::Version::parse(&self.version)
            .map_err(|_| invalid("the version must have three numbers, such as 0.1.0"))?;
        let jobs = || self.services.iter().flat_map(|service| &service.jobs);
        check_unique("service", self.services.iter().map(|service| &service.name))?;
        check_unique("HTTP path", self.services.iter().flat_map(|service| &service.http))?;
        check_unique("job", jobs().map(|job| &job.name))?;
        check_unique("file", self.files())?;
        for Service { name, http, .. } in &self.services {
            if ["", LIMITS, MIGRATION_CONTEXT].contains(&name.as_str()) {
                return Err(invalid(format!("a service cannot be named \"{name}\"")));
            } else if http.as_ref().is_some_and(|path| !path.starts_with('/')) {
                return Err(invalid(format!("the http path of service \"{name}\" must start with /")));
            }
        }
        let is_inside = |part: Component<'_>| matches!(part, Component::Normal(_) | Component::CurDir);
        if let Some(path) = self.files().find(|path| !Path::new(path).components().all(is_inside)) {
            return Err(invalid(format!("the path \"{path}\" must be relative and stay inside the package")));
        }
        if let Some(host) = self.hosts.iter().find(|host| host.contains(['/', '*'])) {
            return Err(invalid(format!("the host \"{host}\" must have no scheme, path or wildcard")));
        }
        jobs().try_for_each(|job| job.next_after(Utc::now().timestamp()).map(drop))
    }

    /// Returns the paths of the package's other files.
    pub(crate) fn files(&self) -> impl Iterator<Item = &String> {
        self.migration.iter().chain(&self.component)
    }
}

/// Names an invalid manifest as well as its text allows.
fn subject(text: &str) -> String {
    #[derive(Deserialize)]
    struct Identity {
        name: String,
        version: String,
    }
    serde_norway::from_str(text)
        .map_or(FILE.to_owned(), |Identity { name, version }| format!("{FILE} of plugin \"{name}\" {version}"))
}

fn check_unique<'a>(kind: &str, mut names: impl Iterator<Item = &'a String>) -> Result<()> {
    let mut seen = BTreeSet::new();
    names
        .find(|name| !seen.insert(*name))
        .map_or(Ok(()), |name| Err(invalid(format!("{kind} \"{name}\" is listed twice"))))
}

impl Job {
    /// Returns the first scheduled time after `time`. Both are seconds since 1970.
    pub(crate) fn next_after(&self, time: i64) -> Result<i64> {
        let time = DateTime::from_timestamp(time, 0).unwrap_or_default();
        let next = Cron::new(&self.schedule)
            .with_seconds_optional()
            .parse()
            .and_then(|cron| cron.find_next_occurrence(&time, false));
        next.map(|next| next.timestamp()).map_err(|error| {
            invalid(format!("job \"{}\" needs a cron schedule such as \"0 3 * * *\": {error}", self.name))
        })
    }
}
