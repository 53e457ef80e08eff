// Usage: node server.mjs PORT PEOPLE.json CLIENTS
// Runs npm's oidc-provider with its built-in login pages, which accept any password.
// PEOPLE.json maps each user name to its claims, and is read again for every lookup.
// CLIENTS is a JSON array of clients, which replace the default client unless the array is empty.
import { readFileSync } from "node:fs";
import Provider from "oidc-provider";

const [port, people] = process.argv.slice(2);
const clients = JSON.parse(process.argv[4]);

const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients:
    clients.length > 0
      ? clients
      : [
          {
            client_id: "lapse",
            application_type: "native",
            token_endpoint_auth_method: "none",
            redirect_uris: ["http://127.0.0.1:7404/"],
            grant_types: ["authorization_code", "refresh_token", "urn:ietf:params:oauth:grant-type:device_code"],
          },
        ],
  features: { deviceFlow: { enabled: true } },
  claims: { openid: ["sub"], profile: ["preferred_username", "groups"], email: ["email", "email_verified"] },
  findAccount(ctx, id) {
    const claims = JSON.parse(readFileSync(people))[id];
    return claims && { accountId: id, claims: () => ({ sub: id, ...claims }) };
  },
});

provider.listen(Number(port), "127.0.0.1");
