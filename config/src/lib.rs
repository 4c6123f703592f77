//! # cairn-config: server configuration
//!
//! One table of keys is filled from four sources, each overriding the one before:
//!
//! ```text
//!   built-in default  <  YAML or TOML file  <  environment  <  command line
//! ```
//!
//! Each source yields [`Assignment`]s of text to a key's path, and the key's own function parses the text into the
//! [`Config`]. The keys follow Picodata's, so its configuration files work. An unknown key is refused, with the closest
//! known one as a hint. A key for an unsupported feature is refused unless its value leaves the feature off.
//!
//! ## Invariants
//!
//! - Any input yields a [`Config`] or a [`ConfigError`] that names the key, the value and the source. It never panics.
//! - The file that [`default_yaml`] prints is the default configuration.
//! - Released keys and environment variables keep working. `compat` maps them to their current names.
//!
//! The caller validates SQL settings ([`SettingCheck`]), because this crate depends on no SQL layer. A running server
//! does not reload its configuration.
//!
//! Reading order: `config`, `keys`, `tier`, `yaml` with `spelling`, `toml_file` with `users`,
//! `size`, `failure_domain`, `compat`.

mod compat;
mod concurrency_control;
mod config;
mod cql;
mod engine_options;
mod environment;
mod failure_domain;
mod keys;
mod ldap;
mod memtx;
mod size;
mod spelling;
mod tier;
mod toml_file;
mod users;
mod yaml;

pub use compat::*;
pub use config::{
    Assignment, AuthMethod, Config, ConfigError, Durability, LogDevice, PeerTls, Priority, SettingCheck, TlsFiles,
    TraceFormat, Validation, default_yaml,
};
#[doc(hidden)]
pub use engine_options::EngineOption;
#[doc(hidden)]
pub use environment::is_unknown_variable;
pub use keys::{REPLICATION_FACTOR_MAX, WEIGHT_MAX, name as checked_name, with_default_host};
pub use ldap::{Ldap, LdapServer};
#[doc(hidden)]
pub use tier::DEFAULT_SHARDS;
pub use tier::Tier;
pub use users::User;
pub use yaml::parse as parse_yaml;
