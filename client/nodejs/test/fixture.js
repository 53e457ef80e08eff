// The tests require a cluster and an agent. tests/e2e/agent/test_packages.py starts both and runs the tests.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import { setTimeout as sleep } from "node:timers/promises";

import { connect } from "@lapse/session";

const pki = process.env.LAPSE_TEST_PKI;
assert(pki, "no cluster is running; run tests/e2e/agent/test_packages.py");
let sequence = 0;

export const pkiFile = (name) => `${pki}/${name}`;

export function lapse(user, ...args) {
  const env = { ...process.env, LAPSE_CERTIFICATE: pkiFile(`${user}.pem`), LAPSE_KEY: pkiFile(`${user}.key`) };
  return new Promise((resolve) =>
    execFile("lapse", args, { env }, (error, stdout) =>
      resolve({ code: error ? error.code : 0, output: stdout.trim() }),
    ),
  );
}

// Retries until the condition holds. The caller of the tests limits the time.
export async function eventually(condition) {
  while (!(await condition())) await sleep(50);
}

// Returns the ID of a new active grant of dev1.
export async function createGrant(access, duration) {
  const request = [
    "--resource",
    access.resource,
    "--action",
    "read",
    "--duration",
    duration,
    "--reason",
    "test",
    "--output",
    "id",
  ];
  const { output: grant } = await lapse("dev1", "request", ...request);
  assert.equal((await lapse("oncall", "approve", grant)).code, 0);
  return grant;
}

// Runs `body` with a registered program, and with an active grant of dev1 for a resource of its own.
export async function withFixture(body, program = `node-${++sequence}`) {
  const access = { subject: "user:dev1", resource: `web/${program}`, action: "read" };
  const grant = await createGrant(access, "1h");
  const errors = [];
  const agent = await connect({ program, onError: (error) => (errors.push(error), console.error(error)) });
  const servers = [];
  const waitAllowed = (access) =>
    eventually(() =>
      agent.begin(access).then(
        (session) => (session.close(), true),
        () => false,
      ),
    );
  const revoke = async () => (await lapse("oncall", "revoke", grant, "--reason", "laptop lost")).code;
  const listen = async (server) => {
    servers.push(server);
    await once(server.listen(0, "127.0.0.1"), "listening");
    return server.address().port;
  };
  await waitAllowed(access);
  try {
    await body({ agent, program, access, grant, errors, waitAllowed, revoke, listen });
  } finally {
    for (const server of servers) {
      server.close();
      server.closeAllConnections?.();
    }
    await agent.close();
  }
}

// Returns the status and the body of a response, separated by a space.
export async function get(port, options = {}) {
  const [response] = await once((options.cert ? https : http).get({ host: "127.0.0.1", port, ...options }), "response");
  return `${response.statusCode} ${(await response.toArray()).join("").trim()}`;
}
