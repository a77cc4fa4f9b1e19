/** Finds and reads the files in `/proc` and `/sys` that describe processes and their limits. */
import * as Fs from "node:fs"
import * as Path from "node:path"

/** UTF-8 is faster, because Node.js reads it without allocating buffers, but it cannot represent every byte. */
export const read = (path: string, encoding: "latin1" | "utf8" = "latin1"): string => {
  try {
    return Fs.readFileSync(path, encoding)
  } catch {
    return "" // This system does not have the file, or its process has exited.
  }
}

/** Lists the directories of the enclosing cgroups, given the text of `/proc/self/cgroup`. A container may see only the
 * last of them, mounted as the root. */
export const listCgroups = (
  membership: string,
  { entry, mount }: { readonly entry: RegExp; readonly mount: string }
): ReadonlyArray<string> => {
  const names = entry.exec(membership)?.[1]?.split("/") ?? []
  return names.map((_, depth) => Path.join(mount, ...names.slice(0, depth + 1)))
}
