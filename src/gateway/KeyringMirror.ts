/** The gateway thread's copy of the `Keyring`, which the main thread updates after every change. */
import * as Redacted from "effect/Redacted"
import type { Ring } from "../membership/Keyring.ts"
import type * as Tcp from "../os/Tcp.ts"

/** Unredacted secrets derived from one cluster key. */
export interface KeyCopy {
  readonly id: string
  readonly psk: Uint8Array
  readonly token: string
}

/** Copies the keys of a keyring, primary first. */
export const of = (ring: Ring): ReadonlyArray<KeyCopy> => {
  const primary = ring.primary()
  return [primary, ...ring.keys().filter((key) => key !== primary)].map(({ id, psk, token }) => ({
    id,
    psk: Redacted.value(psk),
    token: Redacted.value(token)
  }))
}

interface RedactedKey extends Tcp.Key {
  readonly token: Redacted.Redacted<string>
}

export class KeyringMirror implements Tcp.Keys {
  #keys: ReadonlyArray<RedactedKey>
  readonly #listeners = new Set<(id: string) => void>()

  constructor(keys: ReadonlyArray<KeyCopy>) {
    this.#keys = keys.map(redact)
  }

  update(keys: ReadonlyArray<KeyCopy>): void {
    const before = this.#keys
    this.#keys = keys.map(redact)
    for (const { id } of before) {
      if (this.get(id) === undefined) { for (const listener of this.#listeners) listener(id) }
    }
  }

  primary(): RedactedKey {
    const [first] = this.#keys
    if (first === undefined) throw new Error("the keyring is unexpectedly empty")
    return first
  }

  get(id: string): RedactedKey | undefined {
    return this.#keys.find((key) => key.id === id)
  }

  onRemoved(listener: (id: string) => void): void {
    this.#listeners.add(listener)
  }

  /** The admin tokens of all keys, primary first. */
  tokens(): ReadonlyArray<string> {
    return this.#keys.map(({ token }) => Redacted.value(token))
  }
}

const redact = ({ id, psk, token }: KeyCopy): RedactedKey => ({
  id,
  psk: Redacted.make(psk, { label: "stream key" }),
  token: Redacted.make(token, { label: "token" })
})
