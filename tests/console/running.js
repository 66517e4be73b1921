// Starts a local cluster and a console for tests.

import { execFile, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";

const CLUSTER = new URL("../../scripts/cluster", import.meta.url).pathname;

/** Creates a temporary directory, which is deleted after the tests. */
export function directory() {
  const made = mkdtempSync(join(tmpdir(), "strom-console-"));
  process.on("exit", () => rmSync(made, { recursive: true, force: true }));
  return made;
}

/** Runs a program with `input` on stdin, and returns its output. */
export function run(program, args, input = "") {
  return new Promise((resolve, reject) => {
    const child = execFile(program, args, { maxBuffer: 1 << 26 }, (error, out) =>
      error ? reject(error) : resolve(out),
    );
    // A program that needs no input may have exited already.
    child.stdin.on("error", () => {}).end(input);
  });
}

/**
 * The nested keys of a response. For lists, the keys of the first item. Skips values that are null or empty in `other`.
 */
export function keys(value, other) {
  if (Array.isArray(value)) return value.length > 0 && other?.length > 0 ? [keys(value[0], other[0])] : [];
  if (value === null || typeof value !== "object" || other === null) return null;
  // The keys of `limits` and `states` are data, not fields.
  const own = Object.keys(value).filter((key) => key !== "limits" && key !== "states");
  return Object.fromEntries(own.sort().map((key) => [key, keys(value[key], other?.[key])]));
}

/** Listens on the port until this process ends. Returns null if the port is in use. */
function listen(port) {
  return new Promise((resolve) => {
    const server = createServer().once("error", () => resolve(null));
    server.listen(port, "127.0.0.1", () => resolve(server.unref()));
  });
}

/** Whether no process listens on the port. */
async function isFree(port) {
  const server = await listen(port);
  return server !== null && new Promise((resolve) => server.close(() => resolve(true)));
}

/** Reserves a base port for scripts/cluster with one gateway, below the ports of the other test stages. */
export async function freeBasePort() {
  for (let base = 10000; base < 18000; base += 200) {
    // While this port is bound, no other test file tries the ports before it.
    if (!(await listen(base + 199))) continue;
    const ports = Array.from({ length: 100 }, (_, offset) => base + offset);
    if ((await Promise.all(ports.map(isFree))).every(Boolean)) return base;
  }
  throw new Error("no free ports between 10000 and 18000");
}

export class RunningCluster {
  #directory = directory();
  #bootstrap;
  #consoles = [];

  /** Starts three controllers, three brokers and a gateway. `settings` are `key=value`. */
  async start(...settings) {
    const parts = ["--controllers", "3", "--brokers", "3", "--gateways", "1"];
    const port = await freeBasePort();
    this.#bootstrap = `127.0.0.1:${port}`;
    await this.cluster("up", "--base-port", `${port}`, ...parts, "--", ...settings);
  }

  async end() {
    for (const console of this.#consoles) console.end();
    await this.cluster("down");
  }

  /** Runs scripts/cluster, for example with `kill broker 1`. */
  cluster(command, ...args) {
    return run(CLUSTER, [command, "--dir", join(this.#directory, "cluster"), ...args]);
  }

  /** Runs a `strom` command for this cluster, and returns its output. */
  strom(command, input) {
    return run(process.env.STROM_BIN, [...command.split(" "), "-b", this.#bootstrap], input);
  }

  /** Starts a console with these flags, and returns its URL. */
  async console(...flags) {
    const console = new StromProcess(["console", "-b", this.#bootstrap, "--listen", "127.0.0.1:0", ...flags]);
    this.#consoles.push(console);
    return console.url();
  }
}

/** A running `strom` process. */
export class StromProcess {
  #child;

  constructor(args) {
    const env = { ...process.env, RUST_LOG: "error" };
    this.#child = spawn(process.env.STROM_BIN, args, { stdio: ["ignore", "pipe", "inherit"], env });
  }

  /** Waits for a line of output that matches `pattern`. */
  async waitForOutput(pattern) {
    for await (const line of createInterface(this.#child.stdout)) {
      const found = line.match(pattern);
      if (found) return found;
    }
    throw new Error(`the process exited without printing ${pattern}`);
  }

  /** The URL of the console. */
  async url() {
    return `${(await this.waitForOutput(/console.*(http:\S+)/))[1]}/`;
  }

  end() {
    this.#child.kill();
  }
}
