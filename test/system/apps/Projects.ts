/** Installs and builds the framework projects in `projects/`.
 *
 * Builds happen outside the repository, because frameworks treat a parent lockfile as a workspace root and do not
 * compile sources below `node_modules`. Set `SHOAL_APPS_CACHE` to a directory to reuse builds between runs. */
import { execFile } from "node:child_process"
import { createHash } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { promisify } from "node:util"

const sources = Path.join(import.meta.dirname, "projects")

export const names = Fs.readdirSync(sources)

const digestOf = (directory: string): string => {
  const hash = createHash("sha256")
  for (const name of Fs.readdirSync(directory, { recursive: true, encoding: "utf8" }).sort()) {
    const path = Path.join(directory, name)
    if (Fs.statSync(path).isFile()) hash.update(name).update(Fs.readFileSync(path))
  }
  return hash.digest("hex")
}

export const npm = (cwd: string, ...args: ReadonlyArray<string>): Promise<unknown> =>
  promisify(execFile)("npm", args, {
    cwd,
    env: {
      ...process.env,
      NODE_ENV: undefined, // Vitest sets it to "test".
      PATH: `${Path.dirname(process.execPath)}${Path.delimiter}${process.env["PATH"]}`,
      ASTRO_TELEMETRY_DISABLED: "1",
      NEXT_TELEMETRY_DISABLED: "1",
      NUXT_TELEMETRY_DISABLED: "1"
    }
  })

/** Returns the directory of the built project, which is inside `scratch` unless builds are cached. */
export const build = async (name: string, scratch: string): Promise<string> => {
  const source = Path.join(sources, name)
  const target = Path.resolve(process.env["SHOAL_APPS_CACHE"] ?? scratch, name)
  const [stamp, digest] = [`${target}.sha256`, digestOf(source)]
  if (Fs.existsSync(stamp) && Fs.readFileSync(stamp, "utf8") === digest) return target
  for (const path of [stamp, target]) Fs.rmSync(path, { recursive: true, force: true })
  Fs.cpSync(source, target, { recursive: true })
  await npm(target, "ci", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund")
  await npm(target, "run", "build")
  Fs.writeFileSync(stamp, digest)
  return target
}
