/** The keys that encrypt secrets, and the format of an encrypted value.
 *
 * Values are encrypted with a sealing key, which is derived from a cluster key and identified by its fingerprint. A key
 * rotation does not re-encrypt them, because rewriting a value could overwrite a concurrent update. Instead, it wraps
 * the older sealing keys with the new one and stores the wrapped keys, called links, in the catalog. A node that has
 * only the current cluster key can therefore unwrap every older sealing key.
 *
 * The gateway thread loads this module, so it must not import the Effect runtime. */
import type { Aead } from "../../library/membership/Cipher.ts"

/** The catalog kind that stores links. Each record is named after the fingerprint of the key that encrypted its
 * links. */
export const kindName = "keylink"

/** Encrypted sealing keys, by fingerprint. */
export type Links = Readonly<Record<string, string>>

export interface Primitives {
  readonly aead: (key: Uint8Array) => Aead
  readonly random: (bytes: number) => Uint8Array
}

export const keyBytes = 32
const nonceBytes = 12
const tagBytes = 16

/** A sealed value is a key's fingerprint, a colon, and the AES-256-GCM nonce, tag and ciphertext in base64. */
export const sealedPattern = /^[0-9a-f]{16}:(?:[A-Za-z0-9+/]{4}){9,}(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/

/** Returns the fingerprint of the key that encrypted a value. */
export const keyIdOf = (sealed: string): string => sealed.slice(0, 16)

const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

/** The additional authenticated data for each ciphertext. It prevents a link from being passed off as a value or as a
 * different link. */
const purposes = { value: "shoal/1 value", link: (id: string): string => `shoal/1 link ${id}` }

/** Holds the sealing keys that this process has derived or unwrapped. A sealing key stays here after its cluster key is
 * removed from the keyring, because it may still need to be wrapped with a newer key. */
export class KeyChain {
  readonly #primitives: Primitives
  readonly #keys = new Map<string, Uint8Array>()
  readonly #links = new Map<string, Links>()

  constructor(primitives: Primitives) {
    this.#primitives = primitives
  }

  has(id: string): boolean {
    return this.#keys.has(id)
  }

  addKey(id: string, key: Uint8Array): void {
    if (this.#keys.has(id)) return
    this.#keys.set(id, key)
    this.#follow(id)
  }

  addLinks(from: string, links: Links): void {
    this.#links.set(from, links)
    this.#follow(from)
  }

  /** Whether the key has a link record. That record is written before the key is first used to encrypt a value. */
  isInUse(id: string): boolean {
    return this.#links.has(id)
  }

  /** Lists the keys in use that a node with only the key `from` could not unwrap. */
  unlinked(from: string): ReadonlyArray<string> {
    const reached = new Set([from])
    for (const id of reached) for (const next of Object.keys(this.#links.get(id) ?? {})) reached.add(next)
    return [...this.#links.keys()].filter((id) => !reached.has(id) && this.#keys.has(id))
  }

  /** Creates links from one key to others. The chain must hold all of these keys. */
  link(from: string, to: ReadonlyArray<string>): Links {
    return Object.fromEntries(to.map((id) => [id, this.#encrypt(from, this.#key(id), purposes.link(id))]))
  }

  seal({ key, text }: { readonly key: string; readonly text: string }): string {
    return this.#encrypt(key, encoder.encode(text), purposes.value)
  }

  /** Returns undefined if the value's key is missing or the value was modified. */
  open(sealed: string): string | undefined {
    const bytes = this.#decrypt(sealed, purposes.value)
    return bytes && decoder.decode(bytes)
  }

  #follow(from: string): void {
    for (const [id, sealed] of Object.entries(this.#links.get(from) ?? {})) {
      const key = this.#keys.has(id) ? undefined : this.#decrypt(sealed, purposes.link(id))
      if (key?.length === keyBytes) this.addKey(id, key)
    }
  }

  #key(id: string): Uint8Array {
    const key = this.#keys.get(id)
    if (key === undefined) throw new RangeError(`the sealing key ${id} is unexpectedly missing`)
    return key
  }

  #encrypt(id: string, plaintext: Uint8Array, purpose: string): string {
    const { aead, random } = this.#primitives
    const nonce = random(nonceBytes)
    const { ciphertext, tag } = aead(this.#key(id)).seal({ nonce, additional: encoder.encode(purpose), plaintext })
    return `${id}:${btoa([...nonce, ...tag, ...ciphertext].map((byte) => String.fromCharCode(byte)).join(""))}`
  }

  #decrypt(sealed: string, purpose: string): Uint8Array | undefined {
    const key = this.#keys.get(keyIdOf(sealed))
    if (key === undefined || !sealedPattern.test(sealed)) return undefined
    const bytes = Uint8Array.from(atob(sealed.slice(sealed.indexOf(":") + 1)), (char) => char.charCodeAt(0))
    return this.#primitives.aead(key).open({
      nonce: bytes.subarray(0, nonceBytes),
      tag: bytes.subarray(nonceBytes, nonceBytes + tagBytes),
      ciphertext: bytes.subarray(nonceBytes + tagBytes),
      additional: encoder.encode(purpose)
    })
  }
}
