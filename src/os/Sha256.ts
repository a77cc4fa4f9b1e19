/** Hashes bytes in place. Web Crypto would copy them first. */
import { hash } from "node:crypto"

export const hex = (bytes: Uint8Array): string => hash("sha256", bytes)
