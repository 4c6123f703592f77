//! Adds 1 to each account whose ID is on a line of standard input. Usage: deposit HOST:PORT 'user=... dbname=...'

use std::sync::Arc;

use cairn_driver::{Cluster, Error};
use tokio_postgres::NoTls;

async fn deposit(cluster: Arc<Cluster<NoTls>>, account: i64) -> Result<u64, Error> {
    let connection = cluster.connection("account", &[&account]).await?;
    Ok(connection.execute("UPDATE account SET balance = balance + 1 WHERE id = $1::bigint", &[&account]).await?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let cluster = Arc::new(Cluster::new(&[&arguments[1]], arguments[2].parse()?, NoTls, 10)?);
    for line in std::io::stdin().lines() {
        match tokio::spawn(deposit(cluster.clone(), line?.parse()?)).await? {
            Ok(_) => println!("ok"),
            Err(error) => println!("failed: {error}"),
        }
    }
    Ok(())
}
