//! The syntax tree of CREATE, ALTER and DROP SUBSCRIPTION.

/// The contents of a WITH clause. An option without a value is `true`.
pub type Options = Vec<(String, String)>;

/// A statement about one subscription.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SubscriptionCommand {
    /// The subscription's name.
    pub name: String,
    /// What to do.
    pub action: SubscriptionAction,
    /// The options in parentheses.
    pub options: Options,
}

/// The forms of the statements.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SubscriptionAction {
    /// CREATE SUBSCRIPTION
    Create {
        /// CONNECTION
        connection: String,
        /// PUBLICATION, which a Kafka subscription can omit.
        publications: Vec<String>,
    },
    /// DROP SUBSCRIPTION
    Drop {
        /// IF EXISTS
        if_exists: bool,
    },
    /// CONNECTION
    Connection(String),
    /// SET PUBLICATION
    SetPublications(Vec<String>),
    /// ADD PUBLICATION
    AddPublications(Vec<String>),
    /// DROP PUBLICATION
    DropPublications(Vec<String>),
    /// REFRESH PUBLICATION
    Refresh,
    /// ENABLE or DISABLE
    Enable(bool),
    /// SET ( ... )
    Set,
    /// SKIP ( ... )
    Skip,
    /// OWNER TO
    Owner(String),
    /// RENAME TO
    Rename(String),
    /// `REPLAY 'sql' AS role WITH (settings)`, with which a worker runs the source's DDL. Unlike after SET ROLE, code
    /// that the statement calls cannot regain the worker's privileges.
    Replay {
        /// The statements.
        sql: String,
        /// The role that ran them on the source.
        role: String,
    },
}

impl SubscriptionCommand {
    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self.action {
            SubscriptionAction::Create { .. } => "CREATE SUBSCRIPTION",
            SubscriptionAction::Drop { .. } => "DROP SUBSCRIPTION",
            _ => "ALTER SUBSCRIPTION",
        }
    }
}
