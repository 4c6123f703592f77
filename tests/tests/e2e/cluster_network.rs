//! Process pauses, network faults and clock skew. No acknowledged commit is lost and no read is stale. `CAIRN_TROUBLES`
//! (6) sets the number of faults.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cairn_tests::faults::Faults;
use cairn_tests::relay::Relay;
use cairn_tests::{Client, Cluster, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// A temporary fault of one instance.
#[derive(Clone, Copy, Debug)]
enum Fault {
    /// Its process is paused.
    Paused,
    /// Its peers' requests do not reach it.
    InboundBlocked,
    /// Its responses do not reach its peers.
    OutboundBlocked,
    /// Both directions are blocked, except on connections that it opens itself.
    Partitioned,
    /// Its traffic is delayed.
    Delayed,
    /// It is repeatedly disconnected.
    Flaps,
}

const FAULTS: [Fault; 6] =
    [Fault::Paused, Fault::InboundBlocked, Fault::OutboundBlocked, Fault::Partitioned, Fault::Delayed, Fault::Flaps];
/// By how many seconds the instances' clocks are ahead.
const CLOCKS: [&str; 3] = ["0", "600", "-600"];

struct Shared {
    cluster: Cluster,
    relays: Vec<Relay>,
    /// The highest number whose commit was acknowledged.
    newest: AtomicI64,
    stop: AtomicBool,
}

impl Shared {
    fn start() -> Self {
        let (mut cluster, mut relays) = (Cluster::default(), Vec::<Relay>::new());
        for (nth, clock) in CLOCKS.into_iter().enumerate() {
            let mut instance = cluster.another(3);
            Faults::new(&mut instance);
            instance.set_environment("CLOCK_AHEAD", clock);
            let relay = Relay::to(cluster.peers[nth]);
            instance.set_parameter("instance.iproto.advertise", &format!("127.0.0.1:{}", relay.port));
            if let Some(first) = relays.first() {
                instance.set_parameter("instance.peer", &format!("127.0.0.1:{}", first.port));
            }
            instance.restart().expect("starts");
            cluster.instances.push(instance);
            // `cairn status` shows the advertised address.
            cluster.peers[nth] = relay.port;
            relays.push(relay);
        }
        cluster.wait_until_healthy_but_for_clocks();
        Self { cluster, relays, newest: AtomicI64::new(0), stop: AtomicBool::new(false) }
    }

    fn goes_on(&self) -> bool {
        !self.stop.load(Ordering::Relaxed)
    }

    fn connect(&self, rng: &mut StdRng) -> Option<Client> {
        let client = self.cluster.instances[rng.random_range(0..3)].try_connect().ok();
        if client.is_none() {
            thread::sleep(Duration::from_millis(20));
        }
        client
    }

    /// Commits consecutive numbers and returns those that were acknowledged.
    fn write(&self, mut rng: StdRng) -> Vec<i64> {
        let mut acknowledged = Vec::new();
        let mut client = None;
        for id in 1.. {
            while client.is_none() && self.goes_on() {
                client = self.connect(&mut rng);
            }
            let Some(connection) = client.as_mut().filter(|_| self.goes_on()) else { break };
            match connection.run(&format!("insert into t values ({id})")).1 {
                None => {
                    acknowledged.push(id);
                    self.newest.store(id, Ordering::SeqCst);
                }
                Some(_) => client = None,
            }
            thread::sleep(Duration::from_micros(rng.random_range(0..8_000)));
        }
        acknowledged
    }

    /// Repeatedly reads the highest number. It keeps each connection as long as possible, so that it may be reading
    /// from a deposed leader.
    fn read(&self, mut rng: StdRng) -> u64 {
        let mut reads = 0;
        let mut client = None;
        while self.goes_on() {
            let Some(connection) = client.as_mut() else {
                client = self.connect(&mut rng);
                continue;
            };
            let acknowledged = self.newest.load(Ordering::SeqCst);
            match connection.query("select coalesce(max(id), 0) from t") {
                Ok(found) => {
                    let found: i64 = found.value().parse().expect("a number");
                    assert!(
                        found >= acknowledged,
                        "stale read: {acknowledged} was committed before the query, which returned {found}"
                    );
                    reads += 1;
                }
                Err(_) => client = None,
            }
            thread::sleep(Duration::from_millis(2));
        }
        reads
    }

    fn trouble(&self, trouble: Fault, victim: usize, lasts: Duration) {
        let (relay, instance) = (&self.relays[victim], &self.cluster.instances[victim]);
        match trouble {
            Fault::Paused => instance.signal(libc::SIGSTOP),
            Fault::InboundBlocked => relay.cut(true, false),
            Fault::OutboundBlocked => relay.cut(false, true),
            Fault::Partitioned => relay.cut(true, true),
            Fault::Delayed => relay.delay(Duration::from_millis(300)),
            Fault::Flaps => {
                let until = Instant::now() + lasts;
                while Instant::now() < until {
                    relay.cut(true, true);
                    thread::sleep(Duration::from_millis(400));
                    relay.cut(false, false);
                    thread::sleep(Duration::from_millis(100));
                }
            }
        }
        if !matches!(trouble, Fault::Flaps) {
            thread::sleep(lasts);
        }
        instance.signal(libc::SIGCONT);
        relay.cut(false, false);
        relay.delay(Duration::ZERO);
    }
}

#[test]
fn network_faults_cause_no_stale_reads_or_lost_commits() {
    let troubles = number("CAIRN_TROUBLES", 6);
    let seed = seed();
    let mut rng = StdRng::seed_from_u64(seed);
    let shared = Shared::start();
    shared.cluster.connect(0).ok("create table t (id int primary key)");
    let own = |nth: u64| StdRng::seed_from_u64(seed.wrapping_add(nth));
    let (acknowledged, reads) = thread::scope(|scope| {
        let writer = scope.spawn(|| shared.write(own(1)));
        let readers: Vec<_> = (2..5)
            .map(|nth| {
                scope.spawn({
                    let shared = &shared;
                    move || shared.read(own(nth))
                })
            })
            .collect();
        for nth in 0..troubles as usize {
            let victim = if rng.random_bool(0.7) { shared.cluster.leader() } else { rng.random_range(0..3) };
            let trouble = FAULTS[nth % FAULTS.len()];
            let lasts = Duration::from_millis(rng.random_range(300..3_000));
            println!("{nth}: instance {} is {trouble:?} for {lasts:?}", victim + 1);
            shared.trouble(trouble, victim, lasts);
            let before = shared.newest.load(Ordering::SeqCst);
            let deadline = Instant::now() + Duration::from_secs(60);
            while shared.newest.load(Ordering::SeqCst) < before + 20 {
                assert!(Instant::now() < deadline, "commits have stopped: {}", shared.cluster.status());
                thread::sleep(Duration::from_millis(10));
            }
        }
        shared.stop.store(true, Ordering::Relaxed);
        let reads: u64 = readers.into_iter().map(|reader| reader.join().expect("no stale read")).sum();
        (writer.join().expect("the thread does not panic"), reads)
    });
    println!("{} numbers were written, and {reads} reads were current", acknowledged.len());
    assert!(reads > 10 * troubles, "hardly anything was read: {reads}");
    shared.cluster.wait_until_healthy_but_for_clocks();
    let rows = shared.cluster.connect(1).ok("select id from t");
    let rows: Vec<i64> =
        rows.rows.iter().map(|row| row[0].as_ref().expect("a key").parse().expect("a number")).collect();
    let lost: Vec<_> = acknowledged.iter().filter(|id| !rows.contains(id)).collect();
    assert!(lost.is_empty(), "acknowledged rows are lost: {lost:?}");
}
