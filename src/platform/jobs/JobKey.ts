/** Derives a job's ID from its idempotency key. */
import * as Sha256 from "../../os/Sha256.ts"

/** `name` is the function's, and `clearedAt` is from its `QueueRecord`. */
export const toId = (name: string, key: string, clearedAt?: number): string =>
  `key-${Sha256.hex(Buffer.from(`${name}${clearedAt === undefined ? "" : ` ${clearedAt}`}\n${key}`)).slice(0, 32)}`
