// Enforces Lapse grants in a Node.js server or proxy, through a `lapse agent` on the same host. index.d.ts documents
// the API.
export { trackExpress, trackFastify, trackSocketIo, trackWebSockets } from "./adapters.js";
export { connect } from "./agent.js";
export { hasSession, sessionOf } from "./handlers.js";
export { protectConnections, protectServer } from "./listeners.js";
export { DeniedError, TerminatedError, UnavailableError } from "./session.js";
