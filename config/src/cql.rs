//! The keys of the CQL listener. The fields of [`Config`] are released, so these are stored among its settings.

use std::net::SocketAddr;

use crate::Config;

pub(crate) const LISTEN: &str = "cql.listen";
pub(crate) const ADVERTISE: &str = "cql.advertise";
pub(crate) const DATABASE: &str = "cql.database";
pub(crate) const DEFAULT_DATABASE: &str = "postgres";

impl Config {
    /// Returns the address for CQL clients. `None` disables the protocol.
    pub fn cql_listen(&self) -> Option<SocketAddr> {
        self.cql_setting(LISTEN)?.parse().ok()
    }

    /// Returns the address that CQL drivers are given for this instance, if it is configured.
    pub fn cql_advertise(&self) -> Option<SocketAddr> {
        self.cql_setting(ADVERTISE)?.parse().ok()
    }

    /// Returns the database whose schemas are the keyspaces.
    pub fn cql_database(&self) -> &str {
        self.cql_setting(DATABASE).unwrap_or(DEFAULT_DATABASE)
    }

    fn cql_setting(&self, name: &str) -> Option<&str> {
        self.settings.iter().find(|setting| setting.0 == name).map(|setting| setting.1.as_str())
    }

    pub(crate) fn set_cql_setting(&mut self, name: &str, value: Option<impl ToString>) {
        self.settings.retain(|setting| setting.0 != name);
        self.settings.extend(value.map(|value| (name.to_owned(), value.to_string())));
    }
}
