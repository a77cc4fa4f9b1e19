/** Computes the SHA-256 of a sequence of entries, whichever engine has them. */
import { createHash } from "node:crypto"
import type { Item } from "../KvSchemas.ts"

export class Digest {
  readonly #hash = createHash("sha256")

  add(namespace: string, { expiresAt, key, metadata, value }: Omit<Item, "blob">): void {
    this.#hash.update(JSON.stringify([namespace, key, metadata, expiresAt, value.length])).update(value)
  }

  finish(): string {
    return this.#hash.digest("hex")
  }
}
