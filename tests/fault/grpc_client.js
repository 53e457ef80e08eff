// Usage: grpc_client.js PROTO_DIRECTORY
// Reads one call from each line of standard input, makes it with @grpc/grpc-js, and prints its status as JSON.
const fs = require("node:fs");
const readline = require("node:readline");
const grpc = require("@grpc/grpc-js");
const loader = require("@grpc/proto-loader");

const directory = process.argv[2];
const files = fs.readdirSync(`${directory}/lapse/v1`).filter((name) => name.endsWith(".proto"));
const schema = loader.loadSync(
  files.map((name) => `lapse/v1/${name}`),
  { includeDirs: [directory], keepCase: true, longs: String, enums: String, defaults: true },
);
const services = grpc.loadPackageDefinition(schema).lapse.v1;
const channels = {};

function openChannel(address, tls) {
  const [certificate, key, ca] = tls.map((path) => fs.readFileSync(path));
  return new grpc.Channel(address, grpc.credentials.createSsl(ca, key, certificate), { "grpc.enable_http_proxy": 0 });
}

readline.createInterface(process.stdin).on("line", (line) => {
  const { address, tls, service, method, request, timeout_ms } = JSON.parse(line);
  const channel = (channels[tls] ??= openChannel(address, tls));
  const client = new services[service](address, null, { channelOverride: channel });
  const { requestSerialize, requestDeserialize, responseStream } = client[method];
  // Like an object from a response, the decoded request has every default value, and the library sends them all.
  const message = requestDeserialize(requestSerialize(request));
  const options = { deadline: Date.now() + timeout_ms };
  const call = responseStream ? client[method](message, options).resume() : client[method](message, options, () => {});
  call.on("error", () => {});
  call.on("status", ({ code, details, metadata }) => {
    const trailer = metadata.get("grpc-status-details-bin")[0]?.toString("hex") ?? "";
    console.log(JSON.stringify([grpc.status[code], details, trailer]));
  });
});
