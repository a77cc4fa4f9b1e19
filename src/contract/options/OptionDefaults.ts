/** The defaults of options, shared by the code that applies them, the help and the schema of `function.json`. Every
 * command loads this file, so it has no imports. PURE. */

export const connections = { max: 10_000, idleMs: 600_000, drainMs: 30_000 }

/** `concurrency` applies to each node. */
export const jobs = { attempts: 10, backoffMs: 1000, concurrency: 64 }
