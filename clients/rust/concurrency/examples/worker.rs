//! A service that uses each recipe, and keeps running through faults. Try it with
//! `coracle test --faults --strict --copies=3 -- target/debug/examples/worker`.

use std::time::Duration;

use coracle_concurrency::{Election, Error, Isolation, Mutex, Result, Session, Stm, transact};
use etcd_client::{Client, Compare, ConnectOptions, Txn, TxnOp};
use tokio::time::sleep;

const TTL: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let endpoints = std::env::var("ETCD_ENDPOINTS").unwrap_or_else(|_| "127.0.0.1:2379".into());
    let options = ConnectOptions::new().with_timeout(Duration::from_secs(3));
    let client = Client::connect(Vec::from_iter(endpoints.split(',')), Some(options)).await?;
    tokio::join!(
        retry(async || run_locked(&client).await),
        retry(async || lead(&client).await),
        retry(async || observe(&client).await),
        retry(async || increment_counter(&client).await),
    );
    Ok(())
}

async fn retry(work: impl AsyncFn() -> Result<()>) {
    loop {
        if let Err(error) = work().await {
            eprintln!("retrying: {error}");
        }
        sleep(PAUSE).await;
    }
}

/// Acquires and releases the lock in a loop, with one session.
async fn run_locked(client: &Client) -> Result<()> {
    let session = Session::new(client, TTL).await?;
    let mut mutex = Mutex::new(&session, "locks/report");
    loop {
        mutex.lock().await?;
        let written = write(client, mutex.is_owner()?, "report").await;
        mutex.unlock().await?;
        println!("{}", if written.is_ok() { "locked" } else { "the write has failed" });
    }
}

/// Campaigns, makes one write as the leader, and closes the session.
async fn lead(client: &Client) -> Result<()> {
    let session = Session::new(client, TTL).await?;
    let mut election = Election::new(&session, "scheduler");
    election.campaign("starting").await?;
    election.proclaim("working").await?;
    let written = write(client, election.is_leader()?, "schedule").await;
    session.close().await?;
    written.inspect(|()| println!("led"))
}

/// Does some work, and stores the result unless the lock was lost meanwhile.
async fn write(client: &Client, guard: Compare, key: &str) -> Result<()> {
    sleep(PAUSE).await;
    let txn = Txn::new().when([guard]).and_then([TxnOp::put(key, "done", None)]);
    if client.clone().txn(txn).await?.succeeded() { Ok(()) } else { Err(Error::NotLocked) }
}

async fn observe(client: &Client) -> Result<()> {
    let session = Session::new(client, TTL).await?;
    let mut observer = Election::new(&session, "scheduler").observe();
    loop {
        println!("observed {}", observer.next().await?.mod_revision);
    }
}

/// Increments a counter. After an error, the write may or may not have been applied.
async fn increment_counter(client: &Client) -> Result<()> {
    transact(client, Isolation::Serializable, async |stm: &mut Stm| {
        let value = stm.get("count").await?.unwrap_or_default();
        let count = String::from_utf8_lossy(&value).parse().unwrap_or(0_u64);
        stm.put("count", (count + 1).to_string());
        Ok(())
    })
    .await
}
