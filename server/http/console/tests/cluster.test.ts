// Failover and rebalancing, as a browser sees them.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { rowOf, shows, signIn, visit } from "./browser";
import { eventually, Server } from "./server";

async function startMember(t: TestContext, name: string, options: string[], peer?: Server): Promise<Server> {
  const joining = peer ? ["--peer", `127.0.0.1:${peer.ports.peer}`] : [];
  const server = await Server.start(["--instance-name", name, ...options, ...joining], { isMember: true });
  t.after(() => server.remove());
  return server;
}

test("the console shows the new leader without a reload", async (t) => {
  const one = await startMember(t, "one", ["--init-replication-factor", "3", "--failure-domain", "dc=a"]);
  const two = await startMember(t, "two", ["--failure-domain", "dc=b"], one);
  const three = await startMember(t, "three", ["--failure-domain", "dc=c"], one);
  const servers = new Map(Object.entries({ one, two, three }));
  const leaderOf = async (server: Server) =>
    String((await server.query("SELECT leader FROM cairn_replicaset"))[0]?.[0]);
  await eventually(async () => assert.deepEqual(await one.query("SELECT replicas FROM cairn_replicaset"), [[3]]));
  const leader = await eventually(() => leaderOf(one));
  const follower = leader === "two" ? three : two;

  const page = await signIn(t, follower);
  let loads = 0;
  page.on("load", () => loads++);
  const instance = (name: string) => page.getByRole("listitem", { name, exact: true });
  await visit(page, "Topology");
  await shows(instance(leader), /^leader$/);
  await shows(page, "3 of 3 replicas");

  await servers.get(leader)?.kill();
  const successor = await eventually(() => leaderOf(follower));
  assert.notEqual(successor, leader);
  await shows(instance(successor), /^leader$/);
  await shows(instance(leader), /^offline$/);
  await shows(page.getByRole("banner"), "Degraded");
  await page.getByRole("radio", { name: "Failure domain" }).check();
  await shows(page.getByRole("region", { name: /dc=/i }).filter({ has: instance(leader) }), "0 of 1 online");

  await servers.get(leader)?.run();
  await shows(page.getByRole("banner"), "Healthy");
  await visit(page, "Events");
  await shows(rowOf(page, "Events", "is now the leader"), successor);
  await visit(page, "Load");
  for (const name of servers.keys()) await shows(rowOf(page, "Instances", name), /\d MiB/);
  assert.equal(loads, 0);
});

test("a replica set that needs a stalled disk is unavailable, as in cairn status", async (t) => {
  const primary = await startMember(t, "primary", ["-c", "cluster.tier.hot.replication_factor=1"]);
  const options = ["--instance-name", "sick", "--tier", "hot", "--peer", `127.0.0.1:${primary.ports.peer}`];
  const sick = await Server.start(options, { isMember: true, hasFaults: true });
  t.after(() => sick.remove());
  await eventually(() => primary.query("CREATE TABLE orders (id int PRIMARY KEY) DISTRIBUTED BY (id) IN TIER hot"));
  const page = await signIn(t, primary);
  await shows(page, "All is well");

  sick.setDiskStalled(true);
  const insert = primary.query("INSERT INTO orders VALUES (1)").catch(() => []);
  await shows(page.getByRole("banner"), "Unavailable");
  await shows(page, "hot/1: Commits wait for a stalled disk, which the majority needs: sick.");
  await shows(page, "The disk of sick has completed no sync");
  sick.setDiskStalled(false);
  await insert;
  await shows(page, "All is well");
});

test("the console follows a bucket move and the loss of a replica set", async (t) => {
  const primary = await startMember(t, "primary", ["-c", "cluster.tier.hot.replication_factor=1"]);
  await startMember(t, "first", ["--tier", "hot"], primary);
  await eventually(() => primary.query("CREATE TABLE orders (id int PRIMARY KEY) DISTRIBUTED BY (id) IN TIER hot"));
  await primary.query("INSERT INTO orders SELECT generate_series(1, 100)");
  const page = await signIn(t, primary);
  await visit(page, "Topology");
  await shows(page.getByRole("region", { name: "hot/1" }), "3,000 buckets");

  // An open transaction delays the move, so the page has time to show it.
  const writer = primary.psql("BEGIN; INSERT INTO orders VALUES (0);");
  t.after(() => writer.kill());
  const open = "SELECT count(*) FROM pg_stat_activity WHERE state = 'idle in transaction' AND query ~ 'INSERT'";
  await eventually(async () => assert.deepEqual(await primary.query(open), [[1]]));
  const second = await startMember(t, "second", ["--tier", "hot"], primary);
  await shows(rowOf(page, "Bucket moves", "hot/2"), "→ 1,500");
  writer.kill();
  await shows(page.getByRole("region", { name: "hot/2" }), "1,500 buckets");
  await shows(page, "No buckets are moving");

  await visit(page, "Load");
  await shows(rowOf(page, "Instances", "second"), /\d MiB/);
  await shows(rowOf(page, "Shards", "hot/2"), "%");
  await second.query("SELECT count(*) FROM orders");
  await page.getByRole("link", { name: "Statements that leave their shard" }).click();
  await shows(rowOf(page, "Top statements", "SELECT count(*) FROM orders"), "several shards");
  await visit(page, "Topology");

  await second.kill();
  await shows(page, "hot/2: Not reached: second. No instance responds.");
  await shows(page.getByRole("banner"), "Unavailable");
  await visit(page, "Tables");
  await shows(rowOf(page, "Tables", "orders"), "2 replica sets of tier hot by (id)");
});
