// Gives each process of a program a name of its own: NAME, NAME.lapse-worker-2, NAME.lapse-worker-3 and so on.
//
// A new run under a name confirms that the connections of the earlier run are closed. A process therefore uses a name
// only while it holds the name's lock, which the kernel releases when the process exits.
import { createHash } from "node:crypto";
import { once } from "node:events";
import net from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

const POLL_INTERVAL_MS = 1000;

/**
 * Acquires the lock of a name, which is an abstract Unix socket. Returns undefined if the lock is in use. The lock does
 * not keep the process alive, and child processes do not inherit it.
 * @param {string} address The agent's address, as it is configured.
 * @param {string} name
 * @returns {Promise<net.Server | undefined>} Closing the server releases the lock.
 */
async function tryLock(address, name) {
  const path = `\0lapse-session/${createHash("sha256").update(`${address}\n${name}`).digest("hex").slice(0, 32)}`;
  // In cluster mode, the primary process would bind a socket that is not exclusive, and all workers would share it.
  const lock = net.createServer((socket) => socket.destroy()).listen({ path, exclusive: true });
  try {
    await once(lock, "listening");
    return lock.on("error", () => {}).unref(); // A failure to accept a connection does not affect the lock.
  } catch (cause) {
    if (cause.code === "EADDRINUSE") return undefined;
    throw new Error(`cannot lock the program name "${name}": ${cause.code}`, { cause });
  }
}

/**
 * Returns the first free name of a program, and its lock.
 * @param {string} address The agent's address, as it is configured.
 * @param {string} program
 * @returns {Promise<{ name: string, lock: net.Server }>}
 */
export async function reserveName(address, program) {
  for (let number = 1; ; number++) {
    const name = number === 1 ? program : `${program}.lapse-worker-${number}`;
    const lock = await tryLock(address, name);
    if (lock) return { name, lock };
  }
}

/**
 * Watches the locks of the program's other workers, and confirms each worker's exit. No replacement may take the name of
 * an exited worker, for example if the replacement was started first.
 */
export class WorkerMonitor {
  #address;
  #confirmExit;
  #onError;
  /** @type {Set<string>} */
  #names = new Set();
  #stopped = new AbortController();
  /** @type {Promise<void> | undefined} */
  #polling;

  /**
   * @param {string} address The agent's address, as it is configured.
   * @param {(name: string, signal: AbortSignal) => Promise<void>} confirmExit Is called while the name is locked.
   * @param {(error: Error) => void} onError
   */
  constructor(address, confirmExit, onError) {
    this.#address = address;
    this.#confirmExit = confirmExit;
    this.#onError = onError;
  }

  /** @param {string[]} names Workers that the agent has listed. */
  watch(names) {
    for (const name of names) this.#names.add(name);
    if (this.#names.size > 0) this.#polling ??= this.#poll();
  }

  /** Resolves when the monitor holds no lock. */
  async stop() {
    this.#stopped.abort();
    await this.#polling;
  }

  async #poll() {
    const { signal } = this.#stopped;
    do {
      await Promise.all([...this.#names].map((name) => this.#confirmIfExited(name, signal)));
      await sleep(POLL_INTERVAL_MS, undefined, { signal }).catch(() => {});
    } while (this.#names.size > 0 && !signal.aborted);
    this.#polling = undefined;
  }

  /**
   * @param {string} name
   * @param {AbortSignal} signal
   */
  async #confirmIfExited(name, signal) {
    let lock;
    try {
      lock = await tryLock(this.#address, name);
      if (!lock) return;
      this.#names.delete(name); // If the agent is lost meanwhile, its next greeting lists the name again.
      await this.#confirmExit(name, signal);
    } catch (cause) {
      if (!signal.aborted)
        this.#onError(new Error(`cannot confirm the exit of "${name}": ${cause.message}`, { cause }));
    } finally {
      lock?.close();
    }
  }
}
