/** Converts between file names, which are any bytes, and the strings that a snapshot stores. See `Volume.Header`. */
import { isUtf8 } from "node:buffer"

const escaped = /([\udc80-\udcff])/u

export const toText = (name: Buffer): string =>
  isUtf8(name) ? name.toString() : Array.from(name, (_) => String.fromCharCode(_ < 0x80 ? _ : 0xdc00 + _)).join("")

export const toPath = (text: string): string | Buffer =>
  text.isWellFormed() ? text : Buffer.concat(
    text.split(escaped).map((part, at) => at % 2 === 0 ? Buffer.from(part) : Buffer.of(part.charCodeAt(0) - 0xdc00))
  )
