//! A program that embeds a database, bakes it and opens both again.

use std::path::Path;

use cairn::{Database, Durability, Options, Result};

pub(crate) fn run(directory: &Path) -> Result<()> {
    let (data, baked) = (directory.join("data"), directory.join("shop.cairn"));
    let db = Options::new().durability(Durability::Os).set("instance.memtx.memory", "512M").open(&data)?;
    db.execute("CREATE TABLE item (id int PRIMARY KEY, name text, added date) USING vinyl")?;
    db.transaction(|tx| tx.execute_with("INSERT INTO item VALUES ($1, $2, $3)", &[&1, &"tea", &"2026-01-31"]))?;
    db.bake(&baked)?;
    db.close()?;
    for path in [data, baked] {
        let rows = Database::open(path)?.query("SELECT name, added::text FROM item WHERE id = ?", &[&1])?;
        assert_eq!((rows[0].get::<&str>("name"), rows[0].get::<&str>("added")), ("tea", "2026-01-31"));
    }
    Ok(())
}
