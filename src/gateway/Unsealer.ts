/** Decrypts sealed catalog values inside the gateway thread.
 *
 * Values arrive encrypted through the `ValueFeed`, and keys arrive through the `KeyringMirror`, so `Link` messages
 * never contain plaintext. */
import * as AesGcm from "../os/AesGcm.ts"
import * as KeyChain from "../secrets/KeyChain.ts"
import type { KeyringMirror } from "./KeyringMirror.ts"
import type { ValueFeed } from "./ValueFeed.ts"

export type Keys = Pick<KeyringMirror, "onSealingKey">

export class Unsealer {
  readonly #chain = new KeyChain.KeyChain(AesGcm)
  readonly #listeners = new Set<() => void>()

  constructor(values: ValueFeed, keys: Keys | undefined) {
    keys?.onSealingKey((id, key) => this.#extend(() => this.#chain.addKey(id, key)))
    values.subscribe<KeyChain.Links>(
      KeyChain.kindName,
      (id, links) => this.#extend(() => this.#chain.addLinks(id, links ?? {}))
    )
  }

  /** Decrypts a value, or returns undefined if its key is missing. Use `onNewKey` to retry when more keys arrive. */
  open(sealed: string): string | undefined {
    return this.#chain.open(sealed)
  }

  onNewKey(listener: () => void): void {
    this.#listeners.add(listener)
  }

  #extend(change: () => void): void {
    const { size } = this.#chain
    change()
    if (this.#chain.size > size) { for (const listener of this.#listeners) listener() }
  }
}
