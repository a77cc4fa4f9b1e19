/** The files of each vitest project. A file's path selects its project, and its recorded cost divides `unit` from
 * `slow`. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Costs from "./queue/Costs.ts"

const root = Path.resolve(import.meta.dirname, "../..")

/** A file belongs to the first project that matches it. */
const patterns = {
  /** Full upgrades with systemd, containers and Kubernetes */
  trials: /\.trial\.ts$/,
  /** Slow matrices and soaks */
  extended: /\.extended\.test\.ts$/,
  /** The end-to-end test of `npm test` */
  smoke: /^test\/system\/e2e\/Deploy\.test\.ts$/,
  /** Files that share one cluster of real nodes */
  shared: /\.shared\.test\.ts$/,
  clusters: /^test\/system\/e2e\//,
  browser: /^test\/system\/browser\//,
  guide: /^test\/system\/hosting\/GoingLive\.test\.ts$/,
  hosting: /^test\/system\/hosting\//,
  packages: /^test\/system\/packages\//,
  apps: /^test\/system\/apps\//,
  /** Tests that start processes or open sockets */
  io: /\.io\.test\.ts$/,
  /** Long simulations */
  long: /\.long\.test\.ts$/
}

export type Name = keyof typeof patterns | "unit" | "slow"

/** The projects that `npm test` runs. */
export const quick: ReadonlyArray<Name> = ["unit", "smoke"]

/** A unit test file that costs more is left to the gate. */
const mostQuickCpuSeconds = 2.5

/** Any change can break the checks of the architecture and the manual. */
const alwaysQuick = /^test\/(?:architecture|docs\/)/

const projectOf = (file: string): Name => {
  const matched = Object.entries(patterns).find(([, pattern]) => pattern.test(file))
  if (matched !== undefined) return matched[0] as Name

  const isSlow = (Costs.recorded[file]?.cpu ?? 0) > mostQuickCpuSeconds
  return isSlow && !alwaysQuick.test(file) ? "slow" : "unit"
}

const files = Map.groupBy(
  Fs.readdirSync(Path.join(root, "test"), { recursive: true, encoding: "utf8" })
    .filter((file) => /\.(?:test|trial)\.ts$/.test(file) && !file.includes("node_modules"))
    .map((file) => `test/${file}`)
    .sort(),
  projectOf
)

/** Returns paths relative to the checkout. */
export const filesOf = (project: Name): ReadonlyArray<string> => files.get(project) ?? []
