// A mock of the console's server: the pages of crates/tools/console/web with the same headers, and the API with a mock
// cluster. To open a scene in a browser, run: node mock/server.js healthy 8090

import { createReadStream, existsSync, statSync } from "node:fs";
import { createServer } from "node:http";
import { extname, join, normalize } from "node:path";
import { fileURLToPath } from "node:url";
import { change, RequestError } from "./changes.js";
import { Cluster } from "./cluster.js";
import { message } from "./messages.js";
import { answer } from "./queries.js";

const WEB = fileURLToPath(new URL("../../../crates/tools/console/web/", import.meta.url));
const TYPES = { ".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml" };
const POLICY =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'none'; " +
  "frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

export const SCENES = {
  healthy: { cluster: { brokers: 5 } },
  small: { cluster: { brokers: 1, topics: 0 } },
  half: { cluster: { brokers: 6, down: [4, 5, 6] } },
  many: { cluster: { brokers: 6, topics: 10_000, mirrors: true } },
  hostile: { cluster: { hostile: true, mirrors: true } },
  mirrors: { cluster: { brokers: 5, mirrors: true } },
  login: { cluster: { brokers: 5 }, login: true },
  "read-only": { cluster: { brokers: 5 }, mayChange: false },
  "no-cluster": { cluster: {}, unreachable: true },
  "sign-on": { cluster: { brokers: 5 }, login: true, provider: "login.example" },
  clusters: { cluster: { brokers: 5 }, others: { test: { brokers: 3, down: [2] }, "eu.archive": { brokers: 1 } } },
};

/**
 * Starts a server for a scene: { url, cluster, clusters, expire(), reach(), hang(), provide(), close() }. The functions
 * apply to the first cluster, unless they get the name of another one.
 */
export async function startMock(scene, port = 0) {
  const { cluster: options, login = false, mayChange = true, unreachable = false } = SCENES[scene];
  const { provider = null, others = {} } = SCENES[scene];
  const common = { login, mayChange, provider, providerMode: "up", names: ["default", ...Object.keys(others)] };
  const stateOf = (options, name) => ({ cluster: new Cluster(options), name, common, unreachable, user: null });
  const states = new Map([["default", stateOf(options, "default")]]);
  for (const [name, options] of Object.entries(others)) states.set(name, stateOf(options, name));
  const state = states.get("default");
  const server = createServer((request, response) =>
    serve(states, request, response).catch((error) => refuse(response, error)),
  );
  await new Promise((listening) => server.listen(port, "127.0.0.1", listening));
  const close = () => {
    server.closeAllConnections();
    return new Promise((closed) => server.close(closed));
  };
  return {
    url: `http://127.0.0.1:${server.address().port}/`,
    cluster: state.cluster,
    expire: () => (state.user = null),
    /** Sets whether a cluster is reachable. */
    reach: (reaches, name = "default") => (states.get(name).unreachable = !reaches),
    /** Sets whether requests to the cluster get no response: all of them, or those of one route. */
    hang: (hangs, route = undefined) => {
      state.hangingRoute = route;
      state.resume?.();
      state.response = hangs ? new Promise((resume) => (state.resume = resume)) : null;
    },
    /** Sets whether the identity provider is "up", "down" or "refusing" logins. */
    provide: (mode) => (common.providerMode = mode),
    close,
  };
}

function send(response, status, body) {
  response.writeHead(status, { "Content-Type": "application/json" });
  response.end(body === undefined ? "" : JSON.stringify(body));
}

function refuse(response, error) {
  if (!(error instanceof RequestError)) console.error(error);
  send(
    response,
    error.status ?? 500,
    error.body ?? { error: "internal", message: String(error), hint: null, kafka: null },
  );
}

async function serve(states, request, response) {
  const url = new URL(request.url, "http://console");
  const [, name = "default", pathname = url.pathname] = /^\/clusters\/([^/]+)(\/.*)$/.exec(url.pathname) ?? [];
  const state = states.get(name);
  if (!state) throw new RequestError(404, "not_found", `there is no cluster ${name}`);
  const path = pathname.slice(1).split("/").map(decodeURIComponent);
  if (path[0] === "provider") return returnFromProvider(state, response);
  if (path[0] !== "api") return sendFile(pathname, response);
  const body = request.method === "POST" ? await read(request) : null;
  if (path[1] === "session") return send(response, 200, sessionOf(state));
  if (path[1] === "single-sign-on") return beginSignOn(state, response);
  if (path[1] === "login") return logIn(state, body, response);
  if (path[1] === "logout") {
    state.user = null;
    return state.common.provider ? send(response, 200, { url: `${url.origin}/provider` }) : send(response, 204);
  }
  if (state.common.login && state.user === null) throw new RequestError(401, "login_required", "log in first");
  if ([undefined, path[1]].includes(state.hangingRoute)) await state.response;
  if (state.unreachable) throw new RequestError(502, "unreachable", "kafka-1.example:9092: connection refused");
  if (path[3] === "tail") return tail(state.cluster, path[2], response);
  if (!body) return ask(state, path.slice(1), Object.fromEntries(url.searchParams), response);
  const isChange = path[1] !== "uploaded-schemas" && body.execute !== false;
  if (isChange && !state.common.mayChange) throw new RequestError(403, "read_only", "this console is read-only");
  const result = change(state.cluster, path.slice(1), body);
  return send(response, result === undefined ? 204 : 200, result);
}

const sessionOf = ({ common, name, user }) => ({
  login: common.login ? "required" : "none",
  single_sign_on: common.provider,
  user,
  may_change: common.mayChange,
  bootstrap: "kafka-1.example:9092,kafka-2.example:9092",
  cluster: name,
  clusters: common.names,
  version: "0.1.0",
  services: ["schemas", "connect"],
});

function beginSignOn({ common }, response) {
  if (common.providerMode === "down")
    throw new RequestError(502, "login_unavailable", `https://${common.provider}/token: connection refused`);
  send(response, 200, { url: "/provider" });
}

/** The login page of the identity provider, for a user who is already logged in there. */
function returnFromProvider({ common }, response) {
  const result = common.providerMode === "refusing" ? "error=access_denied" : "code=c1";
  response.writeHead(302, { Location: `/?${result}&state=s1` });
  response.end();
}

function logIn(state, { user, password, code, error }, response) {
  if (error) throw new RequestError(401, "login_failed", `${state.common.provider} refused the login: ${error}`);
  if (!code && password !== "secret") throw new RequestError(401, "login_failed", "Wrong name or password.");
  state.user = code ? "alice" : user;
  send(response, 200, sessionOf(state));
}

function ask(state, path, query, response) {
  const found = answer(state.cluster, path, query);
  if (found === undefined) throw new RequestError(404, "not_found", `${path.join(" ")} does not exist`);
  return send(response, 200, found);
}

async function read(request) {
  const chunks = [];
  for await (const chunk of request) chunks.push(chunk);
  return JSON.parse(Buffer.concat(chunks).toString());
}

function sendFile(path, response) {
  const file = join(WEB, normalize(path === "/" ? "/index.html" : path));
  if (!existsSync(file) || !statSync(file).isFile()) throw new RequestError(404, "not_found", path);
  response.writeHead(200, {
    "Content-Type": TYPES[extname(file)] ?? "application/octet-stream",
    "Content-Security-Policy": POLICY,
    "X-Content-Type-Options": "nosniff",
  });
  createReadStream(file).pipe(response);
}

/** Sends the newest message of each partition once a second. */
function tail(cluster, topic, response) {
  response.writeHead(200, { "Content-Type": "text/event-stream" });
  const last = new Map(
    cluster.topics.get(topic).partitions.map(({ partition }) => [partition, cluster.end(topic, partition)]),
  );
  const timer = setInterval(() => {
    const fresh = [...last].flatMap(([partition, from]) => {
      const end = cluster.end(topic, partition);
      last.set(partition, end);
      return Array.from({ length: Math.min(end - from, 1) }, (_, i) => message(cluster, topic, partition, end - 1 - i));
    });
    response.write(`event: messages\ndata: ${JSON.stringify({ messages: fresh, skipped: 0 })}\n\n`);
  }, 1000);
  response.on("close", () => clearInterval(timer));
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [scene = "healthy", port = "8090"] = process.argv.slice(2);
  if (!(scene in SCENES)) throw new Error(`scenes: ${Object.keys(SCENES).join(", ")}`);
  console.log((await startMock(scene, Number(port))).url);
}
