/** How a typed job travels as an async call. `Job` and a plain handler's `context.enqueue` must agree on it. PURE. */

export const prefix = "/.shoal/jobs/"

export const nameRule = "up to 100 letters, digits, dots, hyphens and underscores"

export const isName = (name: string): boolean => /^\w[\w.-]{0,99}$/.test(name)

/** Each kind of job has its own idempotency keys. */
export const keyOf = (job: string, key: string): string => `${job}/${encodeURI(key.toWellFormed())}`
