/** Implements `Cipher` with `node:crypto`. WebCrypto would need a promise per packet, and is ten times slower. */
import * as Layer from "effect/Layer"
import * as Crypto from "node:crypto"
import { aead, random } from "../../os/AesGcm.ts"
import { Cipher } from "../membership/Cipher.ts"

const nothing = new Uint8Array(0)

const cipher = Cipher.of({
  aead,
  derive: ({ bytes, info, key }) => new Uint8Array(Crypto.hkdfSync("sha256", key, nothing, info, bytes)),
  random,
  equal: (a, b) => a.length === b.length && Crypto.timingSafeEqual(a, b)
})

export const layer: Layer.Layer<Cipher> = Layer.succeed(Cipher, cipher)
