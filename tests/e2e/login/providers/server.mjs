// Usage: node server.mjs PORT PEOPLE.json
// Runs npm's oidc-provider with its built-in login pages, which accept any password.
// PEOPLE.json maps each user name to its claims, and is read again for every lookup.
import { readFileSync } from "node:fs";
import Provider from "oidc-provider";

const [port, people] = process.argv.slice(2);

const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients: [
    {
      client_id: "lapse",
      application_type: "native",
      token_endpoint_auth_method: "none",
      redirect_uris: ["http://127.0.0.1:7404/"],
      grant_types: ["authorization_code", "refresh_token", "urn:ietf:params:oauth:grant-type:device_code"],
    },
  ],
  features: { deviceFlow: { enabled: true } },
  claims: { openid: ["sub"], profile: ["preferred_username", "groups"] },
  findAccount(ctx, id) {
    const claims = JSON.parse(readFileSync(people))[id];
    return claims && { accountId: id, claims: () => ({ sub: id, ...claims }) };
  },
});

provider.listen(Number(port), "127.0.0.1");
