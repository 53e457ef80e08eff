import type { IncomingMessage, Server } from "node:http";
import type { Socket } from "node:net";

export interface ConnectOptions {
  /**
   * The program's name. It must stay the same across restarts, because a restart confirms that the connections of the
   * previous process are closed. If other processes on this host use the name, this one registers under the first free
   * name of `NAME.lapse-worker-2` and so on. The name and that suffix may have 64 characters together.
   */
  program: string;
  /** `http://HOST:PORT` or `unix:/PATH`. The default is `$LAPSE_AGENT`, or else `unix:/run/lapse-agent/http.sock`. */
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
 * The client is identified by `subject` if that is set, otherwise by `certificate`, and otherwise by `token`. A token of
 * another subject than that client is denied.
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
 * New sessions are denied until the agent is reachable again.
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
   * When the grant or its token expires, according to the check or the latest warning. An approved extension continues
   * the session beyond that time. It is undefined with an agent of release 1.0.0-rc.4 or earlier.
   */
  readonly deadline: Date | undefined;
  /**
   * Calls the listener five minutes and one minute before access expires, unless an extension will continue the
   * session. A session gets no warning that was due before its check. A listener that is added after a warning receives
   * the latest one. The session stays open until the listener's promise has settled. Its errors go to `onError`.
   */
  onExpiring(listener: (warning: ExpiryWarning) => unknown): void;
  /**
   * Adds a socket that is reset when the session is terminated, and returns it. A reset discards the kernel's send
   * buffer. The session stays open until that buffer has been sent or discarded, also if the program has closed the
   * socket.
   */
  attach<T extends Socket>(socket: T): T;
  /**
   * Makes the agent record the session in the audit log. Otherwise, a short session that is not terminated is only
   * counted as a use of its grant. The package calls this method for upgrades and connections. Rejects with an
   * UnavailableError.
   */
  record(): Promise<void>;
  /** Keeps an open session open until the promise has settled. Returns a promise with the same result. */
  track<T>(promise: Promise<T>): Promise<T>;
  /** Declares that a handler that returns no promise has no work left, apart from tracked promises. */
  markFinished(): void;
  /**
   * Confirms that all work of a session from `begin` has stopped, as soon as its tracked promises have settled. A
   * revocation waits up to 3 seconds for the confirmation, and then reports an exposure. Further calls have no effect.
   */
  close(): void;
}

export interface ExpiryWarning {
  /** The time at which access expires. */
  readonly deadline: Date;
  /** The time until then, in milliseconds. It does not depend on this host's clock. */
  readonly remainingMs: number;
}

export interface ProtectOptions {
  /**
   * Paths whose requests are not checked and have no session, such as `["/healthz"]`. Each is compared exactly with the
   * request's raw path, without its query. Upgrades are always checked.
   */
  public?: readonly string[];
}

type Describe<T> = Access | ((client: T) => Access | Promise<Access>);

/**
 * Runs every request and every upgrade of a `node:http` or `node:https` server in a session, and returns the server. It
 * covers all listeners, including those that are added later. Throws a TypeError for any other kind of server.
 *
 * Unless `access` supplies them, the function adds the client's address, its verified certificate, and a Lapse token
 * from the Authorization header. It removes such a token from `request.headers`. A denied request receives status 401
 * or 403. The status is 503 while Lapse is unavailable. An upgrade to a protocol other than WebSocket is denied.
 *
 * When the session is terminated, the client's connection is closed, unless the request and its response are complete.
 * If no part of the response has been sent, the client first receives status 403, or 503 during an outage. Otherwise,
 * the connection is reset. The session is closed when the response or the upgraded connection has closed and the
 * handler has finished. README.md defines when a handler counts as finished.
 *
 * The pipelined requests of a connection are checked one at a time. If 1,024 are waiting, further ones receive 503.
 */
export function protectServer<T extends Server>(
  agent: Agent,
  access: Describe<IncomingMessage>,
  server: T,
  options?: ProtectOptions,
): T;

/**
 * Returns the session of a request, or of a socket of ws or Socket.IO whose server has an adapter.
 * Throws if the object has no session.
 */
export function sessionOf(requestOrSocket: object): Session;

/** Returns true if `sessionOf` would return a session. It returns false for a request to a public path. */
export function hasSession(requestOrSocket: object): boolean;

/**
 * Tracks the handlers and middleware of an Express 4 or 5 application, including its routers and mounted applications.
 * A rejected promise is passed to `next`. protectServer calls this function itself if the application is a listener of
 * the server.
 */
export function trackExpress<T extends Function>(app: T): T;

/** Tracks the handlers and hooks of a Fastify 5 instance. Call it first. It throws if a route already exists. */
export function trackFastify<T extends object>(app: T): T;

/** Tracks the `connection` listeners of a ws WebSocketServer, and all listeners of its sockets. */
export function trackWebSockets<T extends object>(server: T): T;

/**
 * Tracks the middleware and the `connection` listeners of a Socket.IO server (4.6 or later), and all listeners of its
 * sockets. The session of a client's first request lasts until the client disconnects, also with long polling. Throws
 * unless `io` is attached to an HTTP server.
 */
export function trackSocketIo<T extends object>(io: T): T;

/**
 * Returns a connection listener for a `node:net` or `node:tls` server. A denied connection is closed. The session is
 * closed when the socket has closed and the handler has returned, so the handler must be an async function that awaits
 * all work that it starts. If the handler fails, the socket and all attached sockets are reset.
 */
export function protectConnections(
  agent: Agent,
  access: Describe<Socket>,
  handler: (socket: Socket, session: Session) => unknown,
): (socket: Socket) => void;

/** The agent has denied an access. docs/reference/errors.md lists the reasons, such as `NO_GRANT`. */
export class DeniedError extends Error {
  readonly reason: string;
  readonly detail: string;
}

/** A session was terminated. The reason comes from the agent, such as `REVOKED`, or is `AGENT_LOST` or `SHUTDOWN`. */
export class TerminatedError extends Error {
  readonly reason: string;
  readonly detail: string;
}

/** The agent is unreachable, misconfigured or overloaded, or has no contact with the cluster. */
export class UnavailableError extends Error {}
