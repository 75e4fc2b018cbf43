//! Tests the recipes against a server, including interoperability with Go's recipes: `etcdctl lock`
//! and `etcdctl elect` wait in the same queues.
//!
//! `ENDPOINT` is the address of a server that only this test uses, `GO_ETCDCTL` the path of etcd's
//! own etcdctl, and `CORACLE_BIN` that of `coracle`.

use std::env;
use std::process::Stdio;
use std::time::Duration;

use coracle_concurrency::{Election, Error, Isolation, Mutex, Result, Session, Stm, transact};
use etcd_client::{Client, PutOptions, Txn, TxnOp};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{sleep, timeout};

/// A timeout longer than any step takes on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
const TTL: Duration = Duration::from_secs(30);

fn endpoint() -> String {
    env::var("ENDPOINT").expect("ENDPOINT says where a server is")
}

async fn client() -> Client {
    Client::connect([endpoint()], None).await.expect("the server is there")
}

async fn session(client: &Client) -> Session {
    Session::new(client, TTL).await.expect("a lease")
}

async fn with_timeout<T>(work: impl Future<Output = T>) -> T {
    timeout(TIMEOUT, work).await.expect("it happens soon")
}

async fn value(client: &Client, key: &str) -> Option<String> {
    let response = client.clone().get(key, None).await.expect("a get");
    response.kvs().first().map(|found| found.value_str().expect("text").to_owned())
}

/// Counts the keys that begin with `prefix`.
async fn count(client: &Client, prefix: &str) -> i64 {
    let options = etcd_client::GetOptions::new().with_prefix().with_count_only();
    client.clone().get(prefix, Some(options)).await.expect("a count").count()
}

/// Waits until the queue has this many keys.
async fn wait_for_queue_length(client: &Client, name: &str, contenders: i64) {
    with_timeout(async {
        while count(client, &format!("{name}/")).await != contenders {
            sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

/// Starts etcd's own etcdctl, which runs until it is dropped. Returns the process and its output
/// lines.
fn etcdctl(args: &[&str]) -> (Child, Lines<BufReader<ChildStdout>>) {
    let program = env::var("GO_ETCDCTL").expect("GO_ETCDCTL is a real etcdctl");
    let mut child = Command::new(program)
        .env("ETCDCTL_API", "3")
        .arg(format!("--endpoints={}", endpoint()))
        .args(args)
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("etcdctl starts");
    let lines = BufReader::new(child.stdout.take().expect("its output")).lines();
    (child, lines)
}

async fn read_line(lines: &mut Lines<BufReader<ChildStdout>>) -> String {
    with_timeout(lines.next_line()).await.expect("readable").expect("a line")
}

/// Stops etcdctl with SIGINT, as Ctrl-C does.
async fn interrupt(mut child: Child) {
    let number = child.id().expect("it runs").to_string();
    let killed = Command::new("kill").args(["-INT", &number]).status().await;
    assert!(killed.expect("kill runs").success());
    with_timeout(child.wait()).await.expect("it ends");
}

#[tokio::test]
async fn cc_01_a_session_renews_its_lease_and_expires_with_it() -> Result<()> {
    let mut client = client().await;
    let short = Session::new(&client, Duration::from_secs(2)).await?;
    let attached = PutOptions::new().with_lease(short.lease());
    client.put("cc01/key", "held", Some(attached)).await?;
    sleep(Duration::from_secs(7)).await;
    assert!(!short.is_over());
    assert_eq!(value(&client, "cc01/key").await.as_deref(), Some("held"));
    short.close().await?;
    assert_eq!(value(&client, "cc01/key").await, None);

    let revoked = Session::new(&client, Duration::from_secs(3)).await?;
    client.lease_revoke(revoked.lease()).await?;
    with_timeout(revoked.ended()).await;
    assert!(revoked.is_over());

    let orphan = session(&client).await;
    let lease = orphan.orphan();
    assert!(client.lease_time_to_live(lease, None).await?.ttl() > 0);
    let adopted = Session::of_lease(&client, lease).await?;
    adopted.close().await?;
    assert!(Session::of_lease(&client, lease).await.is_err());
    Ok(())
}

#[tokio::test]
async fn cc_02_sessions_get_a_mutex_in_order() -> Result<()> {
    let client = client().await;
    let (one, two, three) =
        (session(&client).await, session(&client).await, session(&client).await);
    let mut first = Mutex::new(&one, "cc02/lock");
    let mut second = Mutex::new(&two, "cc02/lock");
    assert!(matches!(first.unlock().await, Err(Error::NotLocked)));
    first.lock().await?;
    let key = format!("cc02/lock/{:x}", one.lease());
    assert_eq!(first.key(), Some(key.as_bytes()));
    assert!(matches!(second.try_lock().await, Err(Error::Locked)));
    assert_eq!(count(&client, "cc02/lock/").await, 1, "who does not get it does not stay");

    // A cancelled `lock` leaves the queue.
    let mut third = Mutex::new(&three, "cc02/lock");
    let waiting = async {
        tokio::select! {
            locked = third.lock() => panic!("it is not free: {locked:?}"),
            () = wait_for_queue_length(&client, "cc02/lock", 2) => {}
        }
    };
    waiting.await;
    wait_for_queue_length(&client, "cc02/lock", 1).await;

    let (unlocked, locked) = tokio::join!(
        async {
            wait_for_queue_length(&client, "cc02/lock", 2).await;
            first.unlock().await
        },
        with_timeout(second.lock())
    );
    unlocked?;
    locked?;

    // A transaction guarded by `is_owner` succeeds only while the session holds the lock.
    let write = |owner: etcd_client::Compare| {
        Txn::new().when([owner]).and_then([TxnOp::put("cc02/guarded", "x", None)])
    };
    let owner = second.is_owner()?;
    assert!(client.clone().txn(write(owner.clone())).await?.succeeded());
    client.clone().lease_revoke(two.lease()).await?;
    assert!(!client.clone().txn(write(owner)).await?.succeeded());
    assert!(matches!(second.unlock().await, Err(Error::NotLocked)));
    Ok(())
}

#[tokio::test]
async fn cc_02_a_session_that_expires_while_waiting_does_not_get_the_lock() -> Result<()> {
    let client = client().await;
    let (one, two) = (session(&client).await, Session::new(&client, Duration::from_secs(3)).await?);
    let mut first = Mutex::new(&one, "cc02/expired");
    let mut second = Mutex::new(&two, "cc02/expired");
    first.lock().await?;
    let (revoked, locked) = tokio::join!(
        async {
            wait_for_queue_length(&client, "cc02/expired", 2).await;
            client.clone().lease_revoke(two.lease()).await
        },
        with_timeout(second.lock())
    );
    revoked?;
    assert!(matches!(locked, Err(Error::SessionExpired)), "{locked:?}");
    first.unlock().await
}

#[tokio::test]
async fn cc_02_a_lock_after_a_cancelled_unlock_does_not_adopt_the_old_key() -> Result<()> {
    let session = session(&client().await).await;
    let mut mutex = Mutex::new(&session, "cc02-doomed");
    mutex.lock().await?;
    let first = mutex.revision();
    tokio::select! {
        biased;
        _ = mutex.unlock() => panic!("a request takes longer than one poll"),
        () = std::future::ready(()) => {}
    }
    mutex.lock().await?;
    assert!(mutex.revision() > first);
    mutex.unlock().await
}

#[tokio::test]
async fn cc_02_etcdctl_lock_waits_in_the_same_queue() -> Result<()> {
    let client = client().await;
    let session = session(&client).await;
    let mut mutex = Mutex::new(&session, "cc02/go");

    // etcdctl holds the lock, and this crate waits.
    let (holder, mut lines) = etcdctl(&["lock", "cc02/go"]);
    assert!(read_line(&mut lines).await.starts_with("cc02/go/"));
    assert!(matches!(mutex.try_lock().await, Err(Error::Locked)));
    let ((), locked) = tokio::join!(
        async {
            wait_for_queue_length(&client, "cc02/go", 2).await;
            interrupt(holder).await;
        },
        with_timeout(mutex.lock())
    );
    locked?;

    // This crate holds the lock, and etcdctl waits.
    let (mut follower, mut lines) = etcdctl(&["lock", "cc02/go", "echo", "mine"]);
    wait_for_queue_length(&client, "cc02/go", 2).await;
    mutex.unlock().await?;
    assert_eq!(read_line(&mut lines).await, "mine");
    assert!(with_timeout(follower.wait()).await.expect("it ends").success());
    Ok(())
}

#[tokio::test]
async fn cc_02_coracle_ctl_gives_the_same_fencing_token() -> Result<()> {
    let client = client().await;
    let (one, three) = (session(&client).await, session(&client).await);
    let (mut first, mut third) = (Mutex::new(&one, "cc02/token"), Mutex::new(&three, "cc02/token"));
    first.lock().await?;
    let first_token = first.revision();
    let mut ctl =
        Command::new(env::var("CORACLE_BIN").expect("CORACLE_BIN is the path of coracle"))
            .args(["ctl", "--endpoints", &endpoint(), "lock", "cc02/token", "--", "sh", "-c"])
            .arg("echo ${ETCD_LOCK_KEY##*/}; echo $ETCD_LOCK_TOKEN; exec cat")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("coracle starts");
    let mut lines = BufReader::new(ctl.stdout.take().expect("its output")).lines();
    wait_for_queue_length(&client, "cc02/token", 2).await;

    // The third holder is queued before `ctl` gets the lock, so the current revision is no token.
    let second = async {
        wait_for_queue_length(&client, "cc02/token", 3).await;
        first.unlock().await?;
        let lease = i64::from_str_radix(&read_line(&mut lines).await, 16).expect("a lease ID");
        let token = Some(read_line(&mut lines).await.parse().expect("a number"));
        // A session with the lease of `ctl` holds the same lock.
        let shared = Session::of_lease(&client, lease).await?;
        let mut same = Mutex::new(&shared, "cc02/token");
        same.try_lock().await?;
        assert_eq!(same.revision(), token);
        // `wait` closes the command's input.
        assert!(with_timeout(ctl.wait()).await.expect("it exits").success());
        Ok(token)
    };
    let (second_token, ()) = tokio::try_join!(second, with_timeout(third.lock()))?;
    assert!(first_token < second_token && second_token < third.revision());
    third.unlock().await
}

#[tokio::test]
async fn cc_03_an_election_has_one_leader_at_a_time() -> Result<()> {
    let client = client().await;
    let (one, two) = (session(&client).await, session(&client).await);
    let mut first = Election::new(&one, "cc03/election");
    let mut second = Election::new(&two, "cc03/election");
    assert!(matches!(first.leader().await, Err(Error::NoLeader)));
    assert!(matches!(first.proclaim("x").await, Err(Error::NotLeader)));
    let mut observer = first.observe();
    let (observed, campaigned) = tokio::join!(with_timeout(observer.next()), first.campaign("a"));
    campaigned?;
    assert_eq!(observed?.value, b"a");
    first.proclaim("b").await?;
    assert_eq!(with_timeout(observer.next()).await?.value, b"b");
    let leader = second.leader().await?;
    assert_eq!((leader.value.as_slice(), Some(leader.key.as_slice())), (&b"b"[..], first.key()));
    assert_eq!(Some(leader.create_revision), first.revision());

    let (resigned, campaigned) = tokio::join!(
        async {
            wait_for_queue_length(&client, "cc03/election", 2).await;
            first.resign().await
        },
        with_timeout(second.campaign("c"))
    );
    resigned?;
    campaigned?;
    assert_eq!(with_timeout(observer.next()).await?.value, b"c");
    assert!(matches!(first.proclaim("late").await, Err(Error::NotLeader)));
    // A leader that campaigns again replaces its value.
    second.campaign("d").await?;
    assert_eq!(with_timeout(observer.next()).await?.value, b"d");
    second.resign().await?;
    assert!(matches!(second.leader().await, Err(Error::NoLeader)));
    Ok(())
}

#[tokio::test]
async fn cc_03_etcdctl_elect_waits_in_the_same_queue() -> Result<()> {
    let client = client().await;
    let session = session(&client).await;
    let mut election = Election::new(&session, "cc03/go");
    let (holder, mut lines) = etcdctl(&["elect", "cc03/go", "gopher"]);
    assert!(read_line(&mut lines).await.starts_with("cc03/go/"));
    assert_eq!(read_line(&mut lines).await, "gopher");
    assert_eq!(election.leader().await?.value, b"gopher");
    let (_listener, mut heard) = etcdctl(&["elect", "--listen", "cc03/go"]);
    assert!(read_line(&mut heard).await.starts_with("cc03/go/"));
    assert_eq!(read_line(&mut heard).await, "gopher");
    let ((), campaigned) = tokio::join!(
        async {
            wait_for_queue_length(&client, "cc03/go", 2).await;
            interrupt(holder).await;
        },
        with_timeout(election.campaign("crab"))
    );
    campaigned?;
    assert_eq!(
        read_line(&mut heard).await,
        String::from_utf8_lossy(election.key().expect("a key"))
    );
    assert_eq!(read_line(&mut heard).await, "crab");
    election.resign().await
}

const ISOLATION_LEVELS: [Isolation; 4] = [
    Isolation::SerializableSnapshot,
    Isolation::Serializable,
    Isolation::RepeatableReads,
    Isolation::ReadCommitted,
];

#[tokio::test]
async fn cc_04_a_transaction_sees_its_writes_and_writes_nothing_if_it_fails() -> Result<()> {
    let client = client().await;
    for isolation in ISOLATION_LEVELS {
        let name = |key: &str| format!("cc04/{isolation:?}/{key}");
        let (a, b) = (name("a"), name("b"));
        let seen = transact(&client, isolation, async |stm: &mut Stm| {
            assert_eq!(stm.get(&a).await?, None);
            assert_eq!(stm.mod_revision(&a).await?, 0);
            stm.put(a.clone(), "1");
            stm.put(b.clone(), "2");
            stm.delete(b.clone());
            assert_eq!(stm.get(&b).await?, None);
            assert_eq!(stm.get_any(&[b.as_bytes(), a.as_bytes()]).await?, Some(b"1".to_vec()));
            stm.get(&a).await
        });
        assert_eq!(seen.await?, Some(b"1".to_vec()));
        assert_eq!(value(&client, &a).await.as_deref(), Some("1"));
        assert_eq!(value(&client, &b).await, None);

        let failed = transact(&client, isolation, async |stm: &mut Stm| {
            stm.put(a.clone(), "never");
            Err::<(), _>(Error::NoLeader)
        });
        assert!(matches!(failed.await, Err(Error::NoLeader)));
        assert_eq!(value(&client, &a).await.as_deref(), Some("1"));
    }
    Ok(())
}

/// Another client writes between two reads of a transaction. Depending on the isolation level, the
/// second read sees the old or the new value, and the transaction runs again or not.
#[tokio::test]
async fn cc_04_isolation_levels_see_concurrent_writes_as_documented() -> Result<()> {
    // (isolation, value of the second read in the first attempt, number of attempts)
    let table = [
        (Isolation::SerializableSnapshot, "old", 2),
        (Isolation::Serializable, "old", 2),
        (Isolation::RepeatableReads, "new", 2),
        (Isolation::ReadCommitted, "new", 1),
    ];
    let client = client().await;
    for (isolation, expected, expected_tries) in table {
        let (a, b) = (format!("cc04/{isolation:?}/x"), format!("cc04/{isolation:?}/y"));
        for key in [&a, &b] {
            client.clone().put(key.as_str(), "old", None).await?;
        }
        let mut seen = Vec::new();
        transact(&client, isolation, async |stm: &mut Stm| {
            stm.get(&a).await?;
            if seen.is_empty() {
                for key in [&a, &b] {
                    client.clone().put(key.as_str(), "new", None).await?;
                }
            }
            seen.push(stm.get(&b).await?.unwrap_or_default());
            assert_eq!(stm.get(&b).await?.as_ref(), seen.last(), "a read is read again");
            stm.put(format!("cc04/{isolation:?}/z"), "done");
            Ok::<_, Error>(())
        })
        .await?;
        assert_eq!(seen.len(), expected_tries, "{isolation:?}");
        assert_eq!(seen[0], expected.as_bytes(), "{isolation:?}");
        assert!(seen[1..].iter().all(|value| value == b"new"), "{isolation:?}");
    }
    Ok(())
}

/// Another client writes a key that the transaction only writes. Only the highest isolation level
/// runs the transaction again.
#[tokio::test]
async fn cc_04_only_serializable_snapshot_detects_write_conflicts() -> Result<()> {
    let client = client().await;
    for isolation in ISOLATION_LEVELS {
        let (read, written) = (format!("cc04/{isolation:?}/r"), format!("cc04/{isolation:?}/w"));
        let mut tries = 0;
        transact(&client, isolation, async |stm: &mut Stm| {
            stm.get(&read).await?;
            if tries == 0 {
                client.clone().put(written.as_str(), "theirs", None).await?;
            }
            tries += 1;
            stm.put(written.clone(), "ours");
            Ok::<_, Error>(())
        })
        .await?;
        let expected = if isolation == Isolation::SerializableSnapshot { 2 } else { 1 };
        assert_eq!(tries, expected, "{isolation:?}");
        assert_eq!(value(&client, &written).await.as_deref(), Some("ours"));
    }
    Ok(())
}

async fn transfer(client: &Client, isolation: Isolation, from: &str, to: &str) -> Result<()> {
    let number = |value: Option<Vec<u8>>| -> i64 {
        let text = String::from_utf8(value.expect("an account")).expect("text");
        text.parse().expect("a number")
    };
    let mut stm = Stm::new(client, isolation);
    loop {
        let (left, right) = (number(stm.get(from).await?), number(stm.get(to).await?));
        stm.put(from, (left - 7).to_string());
        stm.put(to, (right + 7).to_string());
        if stm.commit().await? {
            return Ok(());
        }
    }
}

/// Concurrent transfers between accounts keep the total, at each isolation level that compares what
/// was read.
#[tokio::test]
async fn cc_04_concurrent_transfers_keep_the_total() -> Result<()> {
    const ACCOUNTS: usize = 4;
    const CONCURRENT_CLIENTS: usize = 3;
    const TRANSFERS: usize = 15;
    let client = client().await;
    for isolation in &ISOLATION_LEVELS[..3] {
        let account = |number: usize| format!("cc04/bank/{isolation:?}/{number}");
        for number in 0..ACCOUNTS {
            client.clone().put(account(number), "100", None).await?;
        }
        let mut tellers = Vec::new();
        for teller in 0..CONCURRENT_CLIENTS {
            let names: Vec<String> = (0..ACCOUNTS).map(account).collect();
            let (client, isolation) = (self::client().await, *isolation);
            tellers.push(tokio::spawn(async move {
                for turn in 0..TRANSFERS {
                    let from = &names[(teller + turn) % ACCOUNTS];
                    let to = &names[(teller + turn * turn + 1) % ACCOUNTS];
                    if from != to {
                        transfer(&client, isolation, from, to).await?;
                    }
                }
                Ok::<_, Error>(())
            }));
        }
        for teller in tellers {
            with_timeout(teller).await.expect("no panic")?;
        }
        let mut total = 0;
        for number in 0..ACCOUNTS {
            let money = value(&client, &account(number)).await.expect("an account");
            total += money.parse::<i64>().expect("a number");
        }
        assert_eq!(total, 100 * i64::try_from(ACCOUNTS).expect("few"), "{isolation:?}");
    }
    Ok(())
}
