//! A shop with two writers and a reader on deadpool: `shop OPTIONS [SECONDS]`. After that time it gives up a statement
//! with its connection.

use std::env::{args, var};
use std::time::Duration;

use deadpool_postgres::tokio_postgres::NoTls;
use deadpool_postgres::{Manager, Object, Pool};
use tokio::time::{sleep, timeout};

const INSERT: &str = "INSERT INTO orders VALUES ($1) ON CONFLICT DO NOTHING";

fn pool(url: &str) -> Pool {
    Pool::builder(Manager::new(url.parse().unwrap(), NoTls)).max_size(2).build().unwrap()
}

async fn work(pool: &Pool, name: &str, sql: &str) {
    let limit = args().nth(2).map_or(Duration::MAX, |seconds| Duration::from_secs(seconds.parse().unwrap()));
    let mut order = 0;
    loop {
        sleep(Duration::from_millis(200)).await;
        let Ok(Ok(connection)) = timeout(limit, pool.get()).await else { continue };
        let answer = timeout(limit, connection.execute(sql, &[&format!("{name}{order}")])).await;
        match answer {
            Ok(Ok(_)) => order += 1,
            Ok(Err(error)) => println!("{error}"),
            Err(_) => drop(Object::take(connection)),
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let [url, primary, standby] = ["DATABASE_URL", "REPLAB_PRIMARY", "REPLAB_STANDBY"].map(|name| var(name).unwrap());
    let writes = pool(&format!("{url}?{}", args().nth(1).unwrap()));
    let reads = pool(&url.replace(&primary, &standby));
    tokio::join!(work(&writes, "a", INSERT), work(&writes, "b", INSERT), work(&reads, "a", "SELECT id FROM orders WHERE id = $1"));
}
