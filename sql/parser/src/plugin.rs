//! CREATE, ALTER and DROP PLUGIN. They need no binding.

use std::time::Duration;

/// A statement on one version of a plugin.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PluginCommand {
    /// The name of the plugin.
    pub name: String,
    /// The version, as it was written.
    pub version: String,
    /// What to do.
    pub action: PluginAction,
    /// `OPTION (TIMEOUT = seconds)`
    pub timeout: Option<Duration>,
}

/// The action of a [`PluginCommand`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PluginAction {
    /// CREATE PLUGIN
    Create {
        /// IF NOT EXISTS
        if_not_exists: bool,
    },
    /// DROP PLUGIN
    Drop {
        /// IF EXISTS
        if_exists: bool,
        /// WITH DATA, which reverts the migrations.
        with_data: bool,
    },
    /// MIGRATE TO
    Migrate,
    /// ENABLE
    Enable,
    /// DISABLE
    Disable,
    /// ADD SERVICE ... TO TIER, or REMOVE SERVICE ... FROM TIER
    Place {
        /// The name of the service.
        service: String,
        /// The name of the tier.
        tier: String,
        /// Whether the service is added.
        is_added: bool,
    },
    /// SET
    Set(Vec<PluginSetting>),
}

/// `section.key = 'value'`
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PluginSetting {
    /// A service, `migration_context` or `limits`.
    pub section: String,
    /// The key.
    pub key: String,
    /// The value.
    pub value: String,
}

impl PluginCommand {
    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self.action {
            PluginAction::Create { .. } => "CREATE PLUGIN",
            PluginAction::Drop { .. } => "DROP PLUGIN",
            _ => "ALTER PLUGIN",
        }
    }
}
