/** Checks for the external programs that tests and benchmarks start, and says how to install missing ones. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"

/** Each program's Debian package. */
const packages = {
  bwrap: "bubblewrap",
  caddy: "caddy",
  cc: "gcc",
  chromium: "chromium",
  curl: "curl",
  go: "golang",
  h2load: "nghttp2-client",
  ip: "iproute2",
  mmdebstrap: "mmdebstrap",
  nginx: "nginx",
  openssl: "openssl",
  pebble: "pebble",
  pg_ctlcluster: "postgresql",
  podman: "podman",
  ps: "procps",
  python3: "python3",
  "redis-server": "redis-server",
  serf: "serf",
  unshare: "util-linux",
  wrk: "wrk"
}

export type Name = keyof typeof packages

/** The PATH, with the directories that Debian leaves out for ordinary users. */
export const searchPath = [process.env["PATH"], "/usr/sbin", "/sbin"].join(Path.delimiter)

/** Returns how to install the programs that are not in `path`, or undefined if all of them are. */
export const describeMissing = (names: ReadonlyArray<Name>, path = searchPath): string | undefined => {
  const isInstalled = (name: Name) => path.split(Path.delimiter).some((each) => Fs.existsSync(Path.join(each, name)))
  const missing = [...new Set(names)].filter((name) => !isInstalled(name))
  if (missing.length === 0) return undefined
  const command = `apt-get install ${missing.map((name) => packages[name]).join(" ")}`
  return `Cannot find ${missing.join(", ")}. On Debian, run \`${command}\`.`
}

/** Exits with code 2 unless every program is installed. */
export const need = (...names: ReadonlyArray<Name>): void => {
  const problem = describeMissing(names)
  if (problem === undefined) return
  console.error(problem)
  process.exit(2)
}
