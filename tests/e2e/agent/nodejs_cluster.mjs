// A server in Node.js's cluster mode, with three workers. Each response starts with the worker's pid.
//
//     node nodejs_cluster.mjs PROGRAM PORT
//
// The primary process replaces a worker that receives SIGKILL. SIGUSR2 makes it start another worker.
import cluster from "node:cluster";
import http from "node:http";

import { connect, protectServer } from "../../../client/nodejs/index.js";

const [program, port] = process.argv.slice(2);

if (cluster.isPrimary) {
  for (let count = 0; count < 3; count++) cluster.fork();
  cluster.on("exit", (_worker, _code, signal) => signal === "SIGKILL" && cluster.fork());
  process.on("SIGUSR2", () => cluster.fork());
} else {
  const handle = async (request, response) => {
    response[request.url === "/endless" ? "write" : "end"](`${process.pid}\n`);
  };
  const describe = ({ headers }) => ({ subject: headers["x-user"], resource: `web/${program}`, action: "read" });
  const options = { public: ["/healthz"] };
  protectServer(await connect({ program }), describe, http.createServer(handle), options).listen(port, "127.0.0.1");
}
