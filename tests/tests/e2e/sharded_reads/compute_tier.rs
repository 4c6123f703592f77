//! A tier without rows. `CAIRN_CALLS` sets the number of calls, whose CPU times are printed.

use cairn_tests::server::free_port;
use cairn_tests::{Cluster, Server, number};

use super::*;

/// Returns the CPU time of a server, in clock ticks.
fn cpu_ticks(server: &Server) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", server.pid())).expect("it runs");
    stat.split(' ').skip(13).take(2).map(|ticks| ticks.parse::<u64>().expect("a number")).sum()
}

/// Starts a catalog instance, two shards and a compute instance, in this order. Also returns the last one's read port.
fn start() -> (Cluster, u16) {
    let mut cluster = Cluster::start_with(
        1,
        &[("cluster.tier.hot.replication_factor", "1"), ("cluster.tier.compute.bucket_count", "0")],
    );
    (0..2).for_each(|_| cluster.add_hot());
    let mut instance = cluster.another(1);
    instance.set_parameter("instance.tier", "compute");
    let port = free_port();
    instance.set_parameter("instance.pg.read_listen", &format!("127.0.0.1:{port}"));
    cluster.admit(instance);
    (cluster, port)
}

#[test]
fn copy_checks_constraints_and_fires_triggers_after_unrelated_ddl() {
    let (cluster, _) = start();
    let mut admin = cluster.connect(0);
    create_bank(&mut admin, "hot");
    admin.ok("create table card (id int primary key, owner int references account, code text unique)
                  distributed by (id) in tier hot;
              create table issued (id int primary key) distributed by (id) in tier hot;
              create function issue() returns trigger language plpgsql as
                  $$ begin insert into issued values (new.id); return null; end $$;
              create trigger issue after insert on card for each row execute function issue()");
    let mut client = cluster.connect_accepted(3);
    let handovers = "select sum(handovers) from cairn_stat_shards";
    eventually(60, "the compute instance runs the COPY", || {
        admin.ok("delete from card; delete from issued");
        let before = admin.ok(handovers).text();
        client.ask("copy card from stdin");
        client.read().expect("CopyInResponse");
        admin.ok("drop table if exists unrelated; create table unrelated ()");
        client.send(b'd', b"1\t7\ta\n2\t8\tb\n").and_then(|()| client.send(b'c', b"")).expect("the rows are sent");
        let outcome = client.outcome();
        assert_eq!(admin.ok("select count(*) from card join issued using (id)").value(), "2", "{outcome}");
        admin.ok(handovers).text() == before
    });
}

#[test]
fn routines_run_on_the_compute_instance() {
    let (cluster, read_port) = start();
    let mut admin = cluster.connect(0);
    create_bank(&mut admin, "hot");
    admin.ok("create function score(key int) returns bigint language plpgsql as $$
              declare total bigint := (select balance from account where id = key);
              begin
                  for step in 1..20000 loop total := total + step % 2; end loop;
                  update account set balance = total where id = key;
                  return total;
              end $$");
    let (mut client, before) = (cluster.connect_accepted(3), Vec::from_iter(cluster.instances.iter().map(cpu_ticks)));
    for call in 0..number("CAIRN_CALLS", 10) {
        assert_eq!(
            client.ok(&format!("select score({})", 1 + call % 60)).value(),
            (10_000 * (1 + call / 60)).to_string()
        );
    }
    let used =
        Vec::from_iter(cluster.instances.iter().zip(before).map(|(instance, before)| cpu_ticks(instance) - before));
    println!("CPU ticks of the storage instances: {:?}; of the compute instance: {}", &used[..3], used[3]);
    assert_eq!(admin.ok("select sum(handovers) from cairn_stat_shards").value(), "0");
    let mut reader = Client::connect(read_port).expect("the read port takes clients");
    assert_eq!(reader.ok("select count(*) from account").value(), "60");
}
