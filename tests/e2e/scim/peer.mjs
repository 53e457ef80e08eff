// A third-party SCIM server (scimmy-routers), which keeps users and groups in memory. Usage: node peer.mjs MODULES PORT
import { randomUUID } from "node:crypto";
import { createRequire } from "node:module";

const require = createRequire(`${process.argv[2]}/`);
const express = require("express");
const { SCIMMY, SCIMMYRouters } = require("scimmy-routers");

for (const [type, unique] of [
  [SCIMMY.Resources.User, "userName"],
  [SCIMMY.Resources.Group, "displayName"],
]) {
  const kept = new Map();
  const find = (id) =>
    kept.get(id) ??
    (() => {
      throw new SCIMMY.Types.Error(404, null, "not found");
    })();
  SCIMMY.Resources.declare(type)
    .ingress((resource, instance) => {
      const id = resource.id === undefined ? randomUUID() : find(resource.id).id;
      if ([...kept.values()].some((other) => other.id !== id && other[unique] === instance[unique])) {
        throw new SCIMMY.Types.Error(409, "uniqueness", `${unique} is taken`);
      }
      return kept.set(id, { ...JSON.parse(JSON.stringify(instance)), id }).get(id);
    })
    .egress((resource) =>
      resource.id !== undefined
        ? find(resource.id)
        : (resource.filter?.match([...kept.values()]) ?? [...kept.values()]),
    )
    .degress((resource) => kept.delete(find(resource.id).id));
}
SCIMMY.Resources.User.extend(SCIMMY.Schemas.EnterpriseUser, false);

express()
  .use("/scim/v2", new SCIMMYRouters({ type: "bearer", handler: () => "sender" }))
  .listen(Number(process.argv[3]), "127.0.0.1");
