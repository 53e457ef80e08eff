// Enforces Lapse grants in a Node.js server or proxy, through a `lapse agent` on the same host. index.d.ts documents the API.
export { connect } from "./agent.js";
export { protectConnections, protectRequests, protectUpgrades } from "./listeners.js";
export { DeniedError, TerminatedError, UnavailableError } from "./session.js";
