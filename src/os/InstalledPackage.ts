/** Loads the dependencies that are too large to bundle. During an upgrade, a node downloads a release that has no
 * `node_modules`. That release loads these dependencies from the operator's original installation. */
import * as Fs from "node:fs"
import * as Module from "node:module"
import process from "node:process"

let installation: string | undefined

/** Records the entry point of the installed release. The setting applies only to the current thread. */
export const setInstallation = (entry: string): void => {
  installation = entry
}

const resolveFrom = (place: string | undefined, name: string): string | undefined => {
  if (place === undefined) return undefined
  try {
    // The entry point may be a symbolic link in a `bin` directory.
    return Module.createRequire(place.startsWith("file:") ? place : Fs.realpathSync(place)).resolve(name)
  } catch {
    return undefined
  }
}

/** Synchronously loads a CommonJS package. Throws an error with install instructions if it is missing.
 *
 * @example InstalledPackage.load("pg") as typeof import("pg") */
export const load = (name: string): unknown => {
  for (const place of [import.meta.url, installation, process.argv[1]]) {
    const file = resolveFrom(place, name)
    if (file !== undefined) return Module.createRequire(file)(file)
  }
  throw new Error(
    `the package ${name} is missing from this node's Shoal installation: install the current version of Shoal with npm, then restart the node`
  )
}
