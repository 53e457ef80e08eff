import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";

export interface ConnectOptions {
  /**
   * The program's name. It must be unique among the processes that use the agent, and must stay the same across restarts,
   * because a restart confirms that the connections of the previous process are closed.
   */
  program: string;
  /** `http://HOST:PORT` or `unix:/PATH`. The default is `$LAPSE_AGENT`, or else `http://127.0.0.1:7480`. */
  address?: string;
  /** Aborts the wait for the first registration. */
  signal?: AbortSignal;
  /** Receives problems with the agent, and the errors of handlers. The default is `console.error`. */
  onError?: (error: Error) => void;
}

/** Registers the program at the agent, and retries until that succeeds. Afterwards, it reconnects automatically. */
export function connect(options: ConnectOptions): Promise<Agent>;

/**
 * Describes an access. The program must have authenticated everything that it states about the client.
 * The client is identified by `token` if that is set, otherwise by `subject`, and otherwise by `certificate`.
 */
export interface Access {
  resource: string;
  action: string;
  subject?: string;
  /** A grant's bearer token. */
  token?: string;
  /** The client's verified certificate, in PEM format. */
  certificate?: string;
  /** The client's IP address, for grants that are bound to a network. */
  address?: string;
}

/**
 * A program's connection to `lapse agent`. If the agent exits or is silent for 5 seconds, all sessions are terminated.
 * New sessions are denied until those sessions are closed and the agent is reachable again.
 */
export interface Agent {
  /** Checks an access and starts a session, which the caller must close. Rejects with a DeniedError or an UnavailableError. */
  begin(access: Access): Promise<Session>;
  /**
   * Denies new sessions, terminates the open ones, and resolves when the program has closed them.
   * Call it before the program exits. Otherwise, revocations of open sessions fail until the program has restarted.
   */
  close(): Promise<void>;
}

/** An allowed access that is in progress. */
export interface Session {
  /** The subject of the access, its token or its certificate. */
  readonly subject: string;
  /** The ID of the grant that allowed the session. */
  readonly grant: string;
  /** Is aborted with a TerminatedError when the session is terminated. */
  readonly signal: AbortSignal;
  /**
   * Adds a socket that is reset when the session is terminated, and returns it. A reset discards the kernel's send buffer.
   * A socket from `tls.connect` can be reset only if it was created with the option `socket`, and is otherwise closed normally.
   */
  attach<T extends Socket>(socket: T): T;
  /**
   * Makes the agent record the session in the audit log. Otherwise, a short session that is not terminated is only counted as a
   * use of its grant. protectUpgrades and protectConnections call this method. Rejects with an UnavailableError.
   */
  record(): Promise<void>;
  /**
   * Confirms that all work of the session has stopped. A revocation waits up to 3 seconds for this call, and then reports an
   * exposure. Further calls have no effect.
   */
  close(): void;
}

type Describe<T> = Access | ((client: T) => Access | Promise<Access>);

/**
 * Returns a request listener for `node:http` or `node:https` that runs each request in a session.
 *
 * Unless `access` supplies them, the listener adds the client's address, its verified certificate, and a Lapse token from the
 * Authorization header. It removes such a token from `request.headers`. A denied request receives status 401 or 403. The status
 * is 503 while the agent is unavailable.
 *
 * When the session is terminated, the client's connection is reset. The session is closed when the request and the response
 * have closed and the handler's promise has settled, so the handler must await all work that it starts.
 */
export function protectRequests(
  agent: Agent,
  access: Describe<IncomingMessage>,
  handler: (request: IncomingMessage, response: ServerResponse, session: Session) => unknown,
): (request: IncomingMessage, response: ServerResponse) => void;

/**
 * Like protectRequests, for the `upgrade` and `connect` events of an HTTP server. The session lasts until the socket closes.
 * An upgrade to a protocol other than WebSocket is denied, because the requests inside such a tunnel would not be checked.
 */
export function protectUpgrades(
  agent: Agent,
  access: Describe<IncomingMessage>,
  handler: (request: IncomingMessage, socket: Socket, head: Buffer, session: Session) => unknown,
): (request: IncomingMessage, socket: Socket, head: Buffer) => void;

/** Like protectRequests, for the connections of a `node:net` or `node:tls` server. A denied connection is closed. */
export function protectConnections(
  agent: Agent,
  access: Describe<Socket>,
  handler: (socket: Socket, session: Session) => unknown,
): (socket: Socket) => void;

/** The agent has denied an access. lapse-agent(5) lists the reasons, such as `NO_GRANT`. */
export class DeniedError extends Error {
  readonly reason: string;
  readonly detail: string;
}

/** A session was terminated. The reason comes from the agent, such as `REVOKED`, or is `AGENT_LOST` or `SHUTDOWN`. */
export class TerminatedError extends Error {
  readonly reason: string;
  readonly detail: string;
}

/** The agent is unreachable or misconfigured. */
export class UnavailableError extends Error {}
