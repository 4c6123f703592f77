//! Health checks for orchestrators and load balancers. They need no login and use no session.

use std::sync::Arc;
use std::time::Duration;

use hyper::{Method, StatusCode};

use crate::{BoxFuture, Response, Router, json_response};

/// A server that takes longer to answer is not ready.
const READY_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of the server.
pub trait Health: Send + Sync {
    /// Returns whether recovery has completed.
    fn has_started(&self) -> bool;
    /// Returns whether the server can serve a client, itself or through its leader.
    fn is_ready(&self) -> BoxFuture<bool>;
}

/// Adds `/health/live`, `/health/startup` and `/health/ready`, also under Picodata's `/api/v1`, and `/v1/health`.
pub fn add_health_routes(router: &mut Router, health: &Arc<dyn Health>) {
    for prefix in ["", "/api/v1"] {
        router.add(Method::GET, &format!("{prefix}/health/live"), |_| std::future::ready(answer(None)));
        let health = health.clone();
        let startup = move |_| std::future::ready(answer((!health.has_started()).then_some("starting")));
        router.add(Method::GET, &format!("{prefix}/health/startup"), startup);
    }
    for path in ["/health/ready", "/api/v1/health/ready", "/v1/health"] {
        let health = health.clone();
        router.add(Method::GET, path, move |_| ready(health.clone()));
    }
}

async fn ready(health: Arc<dyn Health>) -> Response {
    if !health.has_started() {
        return answer(Some("starting"));
    }
    let is_ready = tokio::time::timeout(READY_TIMEOUT, health.is_ready()).await.unwrap_or(false);
    answer((!is_ready).then_some("unavailable"))
}

fn answer(problem: Option<&str>) -> Response {
    let status = if problem.is_some() { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK };
    json_response(status, format!("{{\"status\":\"{}\"}}", problem.unwrap_or("ok")))
}
