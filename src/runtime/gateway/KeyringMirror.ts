/** The gateway thread's copy of the `Keyring`, which the main thread updates after every change. */
import * as Redacted from "effect/Redacted"
import type { Ring } from "../../library/membership/Keyring.ts"
import type * as Tcp from "../../os/net/Tcp.ts"

/** Unredacted secrets derived from one cluster key. */
export interface KeyCopy {
  readonly id: string
  readonly psk: Uint8Array
  readonly sealing: Uint8Array
  readonly token: string
}

/** Copies the keys of a keyring, primary first. */
export const of = (ring: Ring): ReadonlyArray<KeyCopy> => {
  const primary = ring.primary()
  return [primary, ...ring.keys().filter((key) => key !== primary)].map(({ id, psk, sealing, token }) => ({
    id,
    psk: Redacted.value(psk),
    sealing: Redacted.value(sealing),
    token: Redacted.value(token)
  }))
}

interface RedactedKey extends Tcp.Key {
  readonly sealing: Redacted.Redacted<Uint8Array>
  readonly token: Redacted.Redacted<string>
}

export class KeyringMirror implements Tcp.Keys {
  #keys: ReadonlyArray<RedactedKey>
  readonly #listeners = new Set<(id: string) => void>()
  #onSealingKey: ((id: string, key: Uint8Array) => void) | undefined

  constructor(keys: ReadonlyArray<KeyCopy>) {
    this.#keys = keys.map(redact)
  }

  update(keys: ReadonlyArray<KeyCopy>): void {
    const before = this.#keys
    this.#keys = keys.map(redact)
    for (const { id, sealing } of keys) this.#onSealingKey?.(id, sealing)
    for (const { id } of before) {
      if (this.get(id) === undefined) {
        for (const listener of this.#listeners) listener(id)
      }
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

  /** Sets the listener for sealing keys. It is called with each key immediately, and again after every update. */
  onSealingKey(listener: (id: string, key: Uint8Array) => void): void {
    this.#onSealingKey = listener
    for (const { id, sealing } of this.#keys) listener(id, Redacted.value(sealing))
  }

  /** The admin tokens of all keys, primary first. */
  tokens(): ReadonlyArray<string> {
    return this.#keys.map(({ token }) => Redacted.value(token))
  }
}

const redact = ({ id, psk, sealing, token }: KeyCopy): RedactedKey => ({
  id,
  psk: Redacted.make(psk, { label: "stream key" }),
  sealing: Redacted.make(sealing, { label: "sealing key" }),
  token: Redacted.make(token, { label: "token" })
})
