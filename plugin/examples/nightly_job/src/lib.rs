//! A job that runs once a night in the cluster. A procedure runs the same code on demand.

use cairn_plugin::{Host, Level, Plugin, Result};
use serde::Deserialize;

const ROLL_UP: &str = "
    WITH old AS (DELETE FROM sales WHERE day < current_date - $1::int RETURNING day, amount)
    INSERT INTO daily_sales SELECT day, sum(amount) FROM old GROUP BY day
    ON CONFLICT (day) DO UPDATE SET amount = daily_sales.amount + excluded.amount";

#[derive(Deserialize)]
struct Config {
    keep_days: u32,
}

/// Registers the handlers.
pub fn register(plugin: &mut Plugin) {
    plugin.check("reports", |_: Config| Ok(()));
    plugin.job("roll_up", roll_up);
    plugin.function("roll_up", async |host, _| roll_up(host).await);
}
cairn_plugin::export!(register);

async fn roll_up(host: &mut Host) -> Result<()> {
    let config: Config = host.config("reports").await?;
    let days = host.execute(ROLL_UP, [config.keep_days.into()]).await?;
    host.log(Level::Info, format!("rolled up {days} days of sales")).await
}
