//! Mutual TLS between instances, and client TLS tunnelled through it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use cairn_tests::tools::{program, require};
use cairn_tests::{Cluster, Server};

/// A certificate authority and the directory of its files.
struct Authority {
    directory: PathBuf,
}

impl Authority {
    fn new(directory: &Path) -> Self {
        std::fs::create_dir(directory).expect("a new directory");
        let authority = Self { directory: directory.to_owned() };
        let request = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", "/CN=authority"];
        authority.openssl(&[&request[..], &["-out", "authority.pem", "-keyout", "authority.key"]].concat());
        authority
    }

    fn openssl(&self, arguments: &[&str]) {
        require(Command::new(program("openssl")).args(arguments).current_dir(&self.directory));
    }

    fn file(&self, name: &str) -> String {
        self.directory.join(name).to_str().expect("UTF-8").to_owned()
    }

    /// Signs a certificate for instances on this machine.
    fn sign(&self) {
        let request = ["req", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=instance"];
        self.openssl(&[&request[..], &["-out", "instance.csr", "-keyout", "instance.key"]].concat());
        std::fs::write(self.directory.join("names"), "subjectAltName=IP:127.0.0.1").expect("writable");
        let sign = ["x509", "-req", "-in", "instance.csr", "-days", "2", "-extfile", "names", "-out", "instance.pem"];
        let by = ["-CA", "authority.pem", "-CAkey", "authority.key", "-CAcreateserial"];
        self.openssl(&[&sign[..], &by].concat());
    }

    fn parameters(&self) -> [(&'static str, String); 3] {
        [
            ("instance.iproto.tls_certificate", self.file("instance.pem")),
            ("instance.iproto.tls_key", self.file("instance.key")),
            ("instance.iproto.tls_authority", self.file("authority.pem")),
        ]
    }
}

/// Runs TLS sessions through `instance` that read long enough to move to a reader core of `server`, and then move back
/// for a large result.
fn use_other_cores(instance: &Server, server: &Server, directory: &Path) {
    const READS: usize = 1_000;
    let script = directory.join("script.sql");
    let reads = "select v from t where id = 1;\n".repeat(READS);
    let large = "select repeat('x', 999) from generate_series(1, 20000);";
    let make = "create table t (id int primary key, v text); insert into t values (1, 'one');";
    std::fs::write(&script, format!("{make}\n{reads}{large}\ndrop table t;")).expect("writable");
    let wanted = "one\n".repeat(READS) + &("x".repeat(999) + "\n").repeat(20_000);
    let before = server.secondary_core_cpu_time();
    // Sessions are assigned to cores in turn.
    for _ in 0..2 {
        let mut psql = instance.client_program("psql");
        let output = psql.env("PGSSLMODE", "require").arg("-XAtqf").arg(&script).output().expect("psql is there");
        assert!(output.stdout == wanted.as_bytes(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    assert!(server.secondary_core_cpu_time() > before + Duration::from_millis(2), "all was done on one core");
}

#[test]
fn encrypted_sessions_read_on_other_cores() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let ours = Authority::new(&directory.path().join("ours"));
    ours.sign();
    let mut server = Server::prepare(&["instance.cores=2", "instance.pg.io_offload=off"]);
    server.set_parameter("instance.pg.tls_certificate", &ours.file("instance.pem"));
    server.set_parameter("instance.pg.tls_key", &ours.file("instance.key"));
    server.restart().expect("starts");
    use_other_cores(&server, &server, directory.path());
}

#[test]
fn instances_authenticate_with_certificates() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let [ours, others] = ["ours", "others"].map(|name| Authority::new(&directory.path().join(name)));
    ours.sign();
    others.sign();
    let mut cluster = Cluster::default();
    for _ in 0..2 {
        let mut instance = cluster.another(2);
        instance.set_parameter("cluster.election_timeout_ms", "10000");
        ours.parameters().iter().for_each(|(key, file)| instance.set_parameter(key, file));
        instance.set_parameter("instance.pg.tls_certificate", &ours.file("instance.pem"));
        instance.set_parameter("instance.pg.tls_key", &ours.file("instance.key"));
        instance.restart().expect("starts");
        cluster.instances.push(instance);
    }
    let settings: Vec<String> = ours.parameters().iter().map(|(key, file)| format!("{key}={file}")).collect();
    let status = |settings: &[String]| {
        let configuration = settings.iter().flat_map(|setting| ["-c", setting]);
        cluster.ask(0, &["status"].into_iter().chain(configuration).collect::<Vec<_>>())
    };
    let deadline = Instant::now() + Duration::from_secs(60);
    while !status(&settings).is_ok_and(|status| status.contains("All is well: 2 cop")) {
        assert!(Instant::now() < deadline, "{:?}", status(&settings));
        std::thread::sleep(Duration::from_millis(100));
    }
    // Both instances offer TLS to clients. The follower forwards its connection to the leader.
    for instance in &cluster.instances {
        let mut psql = instance.client_command(Command::new(program("psql")));
        psql.env("PGSSLMODE", "require").args(["-XAtc", "select ssl from pg_stat_ssl where pid = pg_backend_pid()"]);
        let output = psql.output().expect("psql is there");
        assert_eq!(String::from_utf8_lossy(&output.stdout), "t\n", "{}", String::from_utf8_lossy(&output.stderr));
    }
    let leader = status(&settings).expect("all is well");
    let leads =
        |peer: &u16| leader.lines().any(|line| line.contains("  leader") && line.contains(&format!(":{peer} ")));
    let leader = &cluster.instances[cluster.peers.iter().position(leads).expect("one leads")];
    for instance in &cluster.instances {
        use_other_cores(instance, leader, directory.path());
    }
    let strange: Vec<String> = others.parameters().iter().map(|(key, file)| format!("{key}={file}")).collect();
    let refused = status(&strange).expect_err("signed by another authority");
    assert!(refused.contains("TLS handshake with"), "{refused}");
    let refused = status(&[]).expect_err("without a certificate");
    assert!(refused.contains("requires TLS"), "{refused}");
}
