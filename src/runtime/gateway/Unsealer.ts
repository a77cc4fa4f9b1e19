/** Decrypts sealed catalog values inside the gateway thread.
 *
 * Values arrive encrypted through the `ValueFeed`, and keys arrive through the `KeyringMirror`, so `Link` messages
 * never contain plaintext. */
import * as AesGcm from "../../os/AesGcm.ts"
import * as KeyChain from "../../platform/secrets/KeyChain.ts"
import type { KeyringMirror } from "./KeyringMirror.ts"
import type { ValueFeed } from "./ValueFeed.ts"

export type Keys = Pick<KeyringMirror, "onSealingKey">

export class Unsealer {
  readonly #chain = new KeyChain.KeyChain(AesGcm)

  constructor(values: ValueFeed, keys: Keys | undefined) {
    keys?.onSealingKey((id, key) => this.#chain.addKey(id, key))
    values.subscribe<KeyChain.Links>(KeyChain.kindName, (id, links) => this.#chain.addLinks(id, links ?? {}))
  }

  /** Decrypts a value, or returns undefined if its key is missing. */
  open(sealed: string): string | undefined {
    return this.#chain.open(sealed)
  }
}
