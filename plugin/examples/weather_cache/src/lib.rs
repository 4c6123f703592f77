//! An HTTP endpoint that caches another service's answers in a table with expiring rows.

use cairn_plugin::{Error, Host, HttpRequest, HttpResponse, Plugin, Result};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;
use serde_json::{Value, json};

const SERVICE: &str = "weather_service";

#[derive(Deserialize)]
struct Config {
    upstream: String,
    ttl_seconds: i64,
}

/// Registers the handlers.
pub fn register(plugin: &mut Plugin) {
    plugin.check(SERVICE, |config: Config| match config.ttl_seconds {
        1.. => Ok(()),
        _ => Err(Error::new("22023", "ttl_seconds must be positive")),
    });
    plugin.http(SERVICE, forecast);
}
cairn_plugin::export!(register);

async fn forecast(host: &mut Host, request: HttpRequest) -> Result<HttpResponse> {
    let city = &*percent_decode_str(&request.path()[1..]).decode_utf8_lossy();
    if let Some(row) = host.get("weather", [city.into()]).await? {
        host.count("hits", 1).await?;
        return answer(&row.get::<String>(1)?, true);
    }
    host.count("misses", 1).await?;
    let config: Config = host.config(SERVICE).await?;
    let url = format!("{}/{}", config.upstream, utf8_percent_encode(city, NON_ALPHANUMERIC));
    let response = host.http(HttpRequest::get(url)).await?;
    let forecast = match response.status {
        200 => String::from_utf8(response.body)?,
        404 => return HttpResponse::json(404, &json!({ "error": "unknown city" })),
        status => {
            return HttpResponse::json(502, &json!({ "error": format!("the weather service answered {status}") }));
        }
    };
    let sql = "INSERT INTO weather VALUES ($1, $2, now() + make_interval(secs => $3)) ON CONFLICT DO NOTHING";
    host.execute(sql, [city.into(), forecast.as_str().into(), config.ttl_seconds.into()]).await?;
    answer(&forecast, false)
}

fn answer(forecast: &str, cached: bool) -> Result<HttpResponse> {
    HttpResponse::json(200, &json!({ "cached": cached, "forecast": serde_json::from_str::<Value>(forecast)? }))
}
