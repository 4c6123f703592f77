//! The network of distributed queries, which consists of the cluster's peer connections.

use std::sync::Arc;
use std::{fmt, io};

use cairn_cluster::{Credentials, dial_query_worker};
use cairn_config::Config;
use cairn_sql_analytics::Analytics;
use cairn_sql_analytics::distributed::{Connecting, Connection, Network};

use crate::Error;

struct PeerNetwork {
    address: String,
    credentials: Credentials,
}

/// Lets a cluster member take part in distributed queries.
pub(crate) fn enable(analytics: &Analytics, config: &Config) -> Result<(), Error> {
    let network = PeerNetwork { address: config.peer_address().to_owned(), credentials: Credentials::read(config)? };
    analytics.set_network(Arc::new(network));
    Ok(())
}

impl Network for PeerNetwork {
    fn address(&self) -> &str {
        &self.address
    }

    fn connect(&self, address: String, worker: u64) -> Connecting {
        let credentials = self.credentials.clone();
        Box::pin(async move {
            match dial_query_worker(&address, credentials, worker).await {
                Ok(stream) => Ok(Box::new(stream) as Box<dyn Connection>),
                Err(error) => {
                    tracing::warn!(%address, %error, "cannot connect to a worker of a distributed query");
                    Err(io::Error::other(error.to_string()))
                }
            }
        })
    }
}

impl fmt::Debug for PeerNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerNetwork").field("address", &self.address).finish_non_exhaustive()
    }
}
