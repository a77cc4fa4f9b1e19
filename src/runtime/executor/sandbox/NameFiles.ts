/** Gives sandboxes current copies of the files that name resolution reads.
 *
 * A mount of the original would keep showing the old file once it has been replaced, as editors and DHCP clients do.
 * The copies are rewritten in place instead. An empty copy has the same effect as a missing file. */
import * as Fs from "node:fs"
import * as Path from "node:path"

const paths: ReadonlyArray<string> = ["/etc/hosts", "/etc/resolv.conf"]

const pollMs = 2000

const read = (path: string): Uint8Array => {
  try {
    return Fs.readFileSync(path)
  } catch {
    return new Uint8Array() // The machine's own resolver does without it too.
  }
}

/** Overwrites before it truncates, so that a reader never finds the file empty. */
const copy = (source: string, target: string): void => {
  const bytes = read(source)
  Fs.writeFileSync(target, bytes, { flag: Fs.existsSync(target) ? "r+" : "w" })
  Fs.truncateSync(target, bytes.length)
}

/** Keeps copies of `sources` in `cache` for as long as the thread runs, and returns the arguments that mount them. */
export const follow = (cache: string, sources: ReadonlyArray<string> = paths): ReadonlyArray<string> =>
  sources.flatMap((source) => {
    const target = Path.join(cache, `.sandbox-${Path.basename(source)}`)
    const update = (): void => {
      try {
        if (Fs.existsSync(target)) copy(source, target)
      } catch {
        setTimeout(update, pollMs).unref() // The disk check reports a disk that refuses writes.
      }
    }
    Fs.watchFile(source, { interval: pollMs, persistent: false }, update)
    copy(source, target)
    return ["--ro-bind", target, source]
  })
