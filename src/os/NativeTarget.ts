/** Detects the target platform of native code, such as `linux-x64-glibc`, from its ELF, Mach-O or PE header. */
import * as Fs from "node:fs"
import process from "node:process"

const isMusl = (): boolean => {
  try {
    return Fs.readFileSync("/proc/self/maps", "utf8").includes("ld-musl-")
  } catch {
    return false
  }
}

/** Returns the target of the current process. */
export const own = (): string =>
  `${process.platform}-${process.arch}${process.platform === "linux" ? isMusl() ? "-musl" : "-glibc" : ""}`

const elf: Readonly<Record<number, string>> = {
  3: "ia32",
  40: "arm",
  62: "x64",
  183: "arm64",
  243: "riscv64",
  21: "ppc64",
  22: "s390x"
}
const machO: Readonly<Record<number, string>> = { 0x01000007: "x64", 0x0100000c: "arm64" }
const pe: Readonly<Record<number, string>> = { 0x14c: "ia32", 0x8664: "x64", 0xaa64: "arm64" }

const known = (system: string, architecture: string | undefined): ReadonlyArray<string> =>
  architecture === undefined ? [] : [`${system}-${architecture}`]

/** Returns the targets that a native addon supports, or an empty list if the format is not recognized. */
export const of = (bytes: Uint8Array): ReadonlyArray<string> => {
  const data = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  if (data.length < 64) return []
  const magic = data.readUInt32BE(0)
  if (magic === 0x7f454c46) {
    const [machine] = known("linux", elf[data[5] === 2 ? data.readUInt16BE(18) : data.readUInt16LE(18)])
    if (machine === undefined) return []
    const musl = data.includes("libc.musl-")
    const glibc = data.includes("libc.so.6")
    return [...(musl && !glibc ? [] : [`${machine}-glibc`]), ...(glibc ? [] : [`${machine}-musl`])]
  }
  if (magic === 0xcffaedfe) return known("darwin", machO[data.readUInt32LE(4)])
  if (magic === 0xcafebabe) {
    const count = Math.min(data.readUInt32BE(4), 16)
    return Array.from({ length: count }, (_, i) => 8 + i * 20)
      .flatMap((at) => at + 4 > data.length ? [] : known("darwin", machO[data.readUInt32BE(at)]))
  }
  const head = data.readUInt32LE(60)
  if (data.readUInt16BE(0) !== 0x4d5a || head + 6 > data.length || data.readUInt32BE(head) !== 0x50450000) return []
  return known("win32", pe[data.readUInt16LE(head + 4)])
}
