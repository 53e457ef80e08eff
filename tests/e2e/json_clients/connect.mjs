// Usage: connect.mjs DESCRIPTORS URL CERTIFICATE KEY CA_FILE
// A Connect protocol client that uses only the descriptors of the .proto files. It prints the responses as JSON.
import { readFileSync } from "node:fs";
import { createFileRegistry, fromBinary } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { createClient } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-node";

const [descriptors, baseUrl, cert, key, ca] = process.argv.slice(2);
const schema = createFileRegistry(fromBinary(FileDescriptorSetSchema, readFileSync(descriptors)));
const transport = createConnectTransport({
  baseUrl,
  httpVersion: "2",
  useBinaryFormat: false,
  nodeOptions: { cert: readFileSync(cert), key: readFileSync(key), ca: readFileSync(ca) },
});
const grants = createClient(schema.getService("lapse.v1.Grants"), transport);

const asked = await grants.request({
  requestId: "connect",
  subject: "user:dev1",
  resource: "db/prod/orders",
  actions: ["read"],
  durationMs: 600000n,
  justification: "look at order 4711",
});
const refusal = await grants
  .approve({ requestId: "own", grantId: asked.grant.id }, { timeoutMs: 60000 })
  .catch((error) => error);
console.log(JSON.stringify({ id: asked.grant.id, code: refusal.code, message: refusal.rawMessage }));
process.exit(0); // The open connection would keep the process running.
