// Servers for the browser tests. Each runs on free loopback ports in a temporary directory.

import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

/** Every wait ends as soon as its condition holds, so the limit only has to suit a very busy machine. */
export const TIMEOUT_MS = 120_000;
export const SUPERUSER = { user: "postgres", password: "sécret: 1" };

export type Credentials = typeof SUPERUSER;

/** Repeats `check` until it no longer throws. */
export async function eventually<T>(check: () => Promise<T>): Promise<T> {
  const deadline = Date.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await sleep(200);
    }
  }
}

// Below the ephemeral range, so that no outgoing connection takes a port before the server binds it.
let nextPort = 11_000 + (process.pid % 200) * 50;

async function freePort(): Promise<number> {
  for (;;) {
    const port = nextPort++;
    const probe = createServer().listen(port, "127.0.0.1");
    try {
      await once(probe, "listening");
      await once(probe.close(), "close");
      return port;
    } catch {
      // Another program has the port.
    }
  }
}

export class Server {
  private readonly directory = mkdtempSync(join(tmpdir(), "cairn-console-"));
  private process?: ChildProcess;
  private log = "";
  private faultVariables = {};

  private constructor(
    private readonly options: string[],
    readonly ports: { http: number; pg: number; peer: number },
  ) {}

  /** Starts a server that requires passwords. A cluster member also listens for its peers. */
  static async start(options: string[] = [], { isMember = false, hasFaults = false } = {}): Promise<Server> {
    const ports = { http: await freePort(), pg: await freePort(), peer: await freePort() };
    const server = new Server(isMember ? [...options, "--listen", `127.0.0.1:${ports.peer}`] : options, ports);
    if (hasFaults) server.preloadFaults();
    await server.run();
    return server;
  }

  /** Builds the fault injection library of the end-to-end tests. It cannot intercept io_uring. */
  private preloadFaults() {
    const library = join(this.directory, "faults.so");
    execFileSync("cc", ["-shared", "-fPIC", "-o", library, "faults.c", "-ldl"]);
    this.faultVariables = { LD_PRELOAD: library, FAULT_PLAN: join(this.directory, "fault_plan") };
    this.options.push("-c", "instance.wal.device=portable");
  }

  /** Blocks or releases every sync of a server that was started with `hasFaults`. */
  setDiskStalled(isStalled: boolean) {
    const plan = join(this.directory, "fault_plan");
    if (!isStalled) return rmSync(plan);
    writeFileSync(`${plan}.new`, "sync stall 1 0 *\n");
    renameSync(`${plan}.new`, plan);
  }

  get url(): string {
    return `http://127.0.0.1:${this.ports.http}/`;
  }

  /** Starts the process, and waits until it is ready. */
  async run() {
    const binary = process.env.CAIRN_BIN;
    assert(binary, "CAIRN_BIN must name the server");
    const settings = {
      "instance.http_listen": `127.0.0.1:${this.ports.http}`,
      "instance.pg.listen": `127.0.0.1:${this.ports.pg}`,
      "instance.pg.socket_dirs": this.directory,
      "instance.pg.auth": "scram-sha-256",
      "instance.pg.password": SUPERUSER.password,
    };
    const flags = Object.entries(settings).flatMap(([key, value]) => ["-c", `${key}=${value}`]);
    // The server would read these variables as its configuration.
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("CAIRN_")));
    const child = spawn(binary, ["run", "--data-dir", join(this.directory, "data"), ...flags, ...this.options], {
      env: { ...env, ...this.faultVariables },
    });
    process.once("exit", () => child.kill("SIGKILL"));
    [this.process, this.log] = [child, ""];
    await new Promise<void>((resolve, reject) => {
      child.stderr.on("data", (text) => (this.log += String(text)));
      child.stdout.on("data", (text) => (this.log += String(text)).includes("is ready") && resolve());
      child.once("close", () => reject(new Error(`the server did not start: ${this.log}`)));
    });
    assert(this.log.includes(`web console: ${this.url}\n`), this.log);
  }

  async kill() {
    if (this.process?.kill("SIGKILL")) await once(this.process, "exit");
  }

  async remove() {
    await this.kill();
    rmSync(this.directory, { recursive: true, force: true });
  }

  /** Runs a statement outside the browser. Returns its rows, or throws an error that starts with its SQLSTATE. */
  async query(sql: string, { user, password }: Credentials = SUPERUSER): Promise<unknown[][]> {
    const response = await fetch(`${this.url}v1/query`, {
      method: "POST",
      headers: { authorization: `Basic ${Buffer.from(`${user}:${password}`).toString("base64")}` },
      body: JSON.stringify({ sql }),
    });
    const body = (await response.json()) as { rows: unknown[][]; code: string; error: string };
    if (!response.ok) throw new Error(`${body.code} ${body.error}`);
    return body.rows;
  }

  /** Starts a statement that does not end by itself, and waits until it runs. `ended` resolves to its error. */
  async startStatement(sql: string, credentials?: Credentials): Promise<{ pid: string; ended: Promise<string> }> {
    const ended = this.query(sql, credentials).then(
      () => "no error",
      (error: Error) => error.message,
    );
    const running = `SELECT pid FROM pg_stat_activity WHERE state = 'active' AND query = $text$${sql}$text$`;
    const pid = await eventually(async () => {
      const [row] = await this.query(running);
      assert(row, `not running: ${sql}`);
      return String(row[0]);
    });
    return { pid, ended };
  }

  /** Uploads a package that has only this manifest. */
  installPlugin(manifest: string) {
    writeFileSync(join(this.directory, "manifest.yaml"), manifest);
    const env = { PGPORT: String(this.ports.pg), PGUSER: SUPERUSER.user, PGPASSWORD: SUPERUSER.password };
    execFileSync(process.env.CAIRN_BIN ?? "cairn", ["plugin", "install", this.directory], { env });
  }

  /** Starts psql, which runs `sql` and then stays connected until it is killed. */
  psql(sql: string): ChildProcess {
    const target = `host=127.0.0.1 port=${this.ports.pg} user=${SUPERUSER.user}`;
    const env = { ...process.env, PGPASSWORD: SUPERUSER.password };
    const child = spawn("psql", ["-X", target], { env, stdio: ["pipe", "ignore", "ignore"] });
    child.stdin.write(`${sql}\n`);
    return child;
  }
}
