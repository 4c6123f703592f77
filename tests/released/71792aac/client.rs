//! A client of the server in this folder.

use cairn_client::{Config, Connection, Error};

pub(crate) fn run(url: &str) -> Result<(), Error> {
    let mut connection = Connection::connect(&Config::from_url(url)?)?;
    connection.execute(
        "CREATE PLUGIN visits 1.0.0; ALTER PLUGIN visits MIGRATE TO 1.0.0; ALTER PLUGIN visits 1.0.0 ENABLE",
    )?;
    for (place, visits) in [("Oslo", 1), ("Porto", 1), ("Oslo", 2)] {
        assert_eq!(connection.query("SELECT count_visit($1) AS n", &[&place])?[0].get::<i64>("n"), visits);
    }
    assert_eq!(connection.execute_with("DELETE FROM visit WHERE visits < ?", &[&2])?, 1);
    assert_eq!(connection.execute("INSERT INTO visit VALUES ('Oslo', 0)").expect_err("a duplicate").code(), "23505");
    Ok(())
}
