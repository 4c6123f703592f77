//! The way to other clusters, for sessions that work there: to whoever leads, also while an instance says nothing.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use cairn_config::Config;
use cairn_sql_wire::Line;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::Credentials;
use super::asking::{ask, ask_leader};
use super::greeting::{Answer, Wish, dial};
use super::watched::Watched;

/// An instance that has not answered within this time is not waited for alone: the next one is asked, too.
const HEAD_START: Duration = Duration::from_millis(200);
/// When a leader has said nothing for so long, it is asked whether it still is one.
const SILENCE: Duration = Duration::from_secs(2);

/// A cluster that a session needs.
#[derive(Clone)]
pub(crate) struct Sought {
    pub(crate) cluster: String,
    /// Where it has instances.
    pub(crate) addresses: Vec<String>,
    /// The database has tables there. Whoever has none is another cluster, and must not answer in its name.
    pub(crate) has_tables: bool,
}

/// The way to other clusters. They have the same secret, or certificates by the same authority.
pub(crate) struct Branches {
    credentials: Credentials,
    /// By cluster: who has led it when it was last reached, and is asked first.
    leaders: RefCell<HashMap<String, String>>,
}

impl Branches {
    pub(crate) fn new(config: &Config) -> Result<Self, String> {
        Ok(Self { credentials: Credentials::read(config)?, leaders: RefCell::default() })
    }

    pub(super) fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Asks whoever leads the cluster at this address.
    pub(super) async fn ask(&self, address: &str, wish: impl Fn() -> Wish) -> Result<(Line, Answer), String> {
        ask(address, &self.credentials, wish).await
    }

    /// Like [`Self::ask`], and also returns the leader's address.
    pub(super) async fn ask_leader(
        &self,
        address: &str,
        wish: impl Fn() -> Wish,
    ) -> Result<(String, Line, Answer), String> {
        ask_leader(address, &self.credentials, wish).await
    }

    /// Does the instance at this address answer a request? The caller sets the time limit.
    pub(super) async fn responds(&self, address: &str) -> bool {
        // Any instance answers this at once, and the session that a leader opens ends with the connection.
        dial(address, &self.credentials, (None, 0), Wish::Branch).await.is_ok()
    }

    /// A connection to whoever leads a cluster. PostgreSQL's protocol follows. It breaks when the other side says nothing and somebody
    /// else leads.
    pub(crate) async fn reach(self: Rc<Self>, sought: Sought) -> Result<Watched, String> {
        let (leader, line) = self.find(&sought).await?;
        // Its tables may be dropped while the connection lasts.
        let found = Rc::new((Sought { has_tables: false, ..sought }, leader));
        Ok(Watched::new(line, move || {
            let (way, found) = (self.clone(), found.clone());
            Box::pin(async move { way.until_replaced(&found.0, &found.1).await })
        }))
    }

    /// The address of a cluster's leader, and a connection to it.
    async fn find(self: &Rc<Self>, sought: &Sought) -> Result<(String, Line), String> {
        let &Sought { ref cluster, ref addresses, has_tables } = sought;
        let mut untried: Vec<&String> = addresses.iter().collect();
        untried.sort_by_key(|address| self.leaders.borrow().get(cluster) != Some(address));
        let mut untried = untried.into_iter();
        let (mut tries, mut refused) = (JoinSet::new(), "nobody knows it".to_owned());
        loop {
            if let Some(address) = untried.next() {
                let (way, address) = (self.clone(), address.clone());
                tries.spawn_local(async move { way.find_by(&address, has_tables).await });
            }
            let Ok(ended) = timeout(HEAD_START, tries.join_next()).await else { continue };
            match ended.ok_or(refused)?.map_err(|panic| panic.to_string())? {
                Ok((leader, line)) => {
                    self.leaders.borrow_mut().insert(cluster.to_owned(), leader.clone());
                    return Ok((leader, line));
                }
                Err(reason) => refused = reason,
            }
        }
    }

    /// The same by way of one instance.
    async fn find_by(&self, address: &str, has_tables: bool) -> Result<(String, Line), String> {
        match ask_leader(address, &self.credentials, || Wish::branch(has_tables)).await? {
            (leader, line, Answer::Welcome) => Ok((leader, line)),
            _ => Err(format!("{address} takes no sessions of other clusters")),
        }
    }

    /// Ends when somebody else leads a cluster. While nobody does, the old one may come back.
    async fn until_replaced(self: &Rc<Self>, sought: &Sought, old: &str) {
        loop {
            sleep(SILENCE).await;
            let is_elsewhere = self.find(sought).await.is_ok_and(|(leader, _)| leader != old);
            // One instance may have two addresses.
            if is_elsewhere && !self.leads(old).await {
                return;
            }
        }
    }

    async fn leads(&self, address: &str) -> bool {
        let answer = timeout(SILENCE, dial(address, &self.credentials, (None, 0), Wish::Branch)).await;
        matches!(answer, Ok(Ok((_, Answer::Welcome))))
    }
}
