//! A plugin that counts visits.

use cairn_plugin::{Host, Plugin, Result, Row};

const MANIFEST: &str = "name: visits\nversion: 1.0.0\ncomponent: plugin.wasm\nmigration: [init.sql]\n";
const MIGRATION: &str = "-- pico.UP
CREATE TABLE visit (place text PRIMARY KEY, visits bigint NOT NULL) USING maps;
CREATE FUNCTION count_visit(place text) RETURNS bigint LANGUAGE plugin AS 'visits.count';
-- pico.DOWN
DROP FUNCTION count_visit;
DROP TABLE visit;
";
pub(crate) const FILES: &[(&str, &str)] = &[("manifest.yaml", MANIFEST), ("init.sql", MIGRATION)];

pub(crate) fn register(plugin: &mut Plugin) {
    plugin.function("count", count);
}

async fn count(host: &mut Host, args: Row) -> Result<i64> {
    let place = args.get::<String>(0)?;
    let row = host.get("visit", [place.as_str().into()]).await?;
    let visits: i64 = row.map_or(Ok(0), |row| row.get::<i64>(1))? + 1;
    host.put("visit", [place.as_str().into(), visits.into()]).await?;
    Ok(visits)
}
