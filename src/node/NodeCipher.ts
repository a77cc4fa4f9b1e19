/** Implements `Cipher` with `node:crypto`. WebCrypto would need a promise per packet, and is ten times slower. */
import * as Layer from "effect/Layer"
import * as Crypto from "node:crypto"
import { Cipher } from "../library/membership/Cipher.ts"
import { aead, random } from "../library/os/AesGcm.ts"

const nothing = new Uint8Array(0)

const cipher = Cipher.of({
  aead,
  derive: ({ bytes, info, key }) => new Uint8Array(Crypto.hkdfSync("sha256", key, nothing, info, bytes)),
  random,
  equal: (a, b) => a.length === b.length && Crypto.timingSafeEqual(a, b)
})

export const layer: Layer.Layer<Cipher> = Layer.succeed(Cipher, cipher)
