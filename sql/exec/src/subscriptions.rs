//! The interface through which sessions reach subscriptions. `cairn-launcher` implements it.

use std::rc::Rc;

use cairn_sql_binder::tree::Utility;
use cairn_sql_parser::subscription::SubscriptionCommand;
use cairn_sql_types::SqlError;

use crate::backend::Backend;
use crate::client::Severity;
use crate::core::Core;
use crate::layers::BoxFuture;

/// Messages for the client.
pub type Notices = Vec<(Severity, SqlError)>;

/// The subscriptions of one core.
pub trait SubscriptionHost {
    /// Executes a command in the backend's transaction. `is_alone` says that nothing else belongs to that transaction.
    fn execute<'a>(
        self: Rc<Self>,
        backend: &'a mut Backend,
        command: &'a SubscriptionCommand,
        is_alone: bool,
    ) -> BoxFuture<'a, Result<Notices, SqlError>>;

    /// Fails if `utility` drops the database or the owner of a subscription.
    fn check_dependents<'a>(&self, backend: &'a Backend, utility: &'a Utility) -> BoxFuture<'a, Result<(), SqlError>>;

    /// Starts and stops workers according to the stored subscriptions. Does not wait for that.
    fn maintain(self: Rc<Self>, core: &Rc<Core>);
}
