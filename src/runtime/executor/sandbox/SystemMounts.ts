/** Lists the parts of the host that every sandbox sees, as arguments for bubblewrap. All of them are read-only.
 *
 * This is an allow-list, because a node that runs as root owns every secret in `/etc`. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as EntryPoint from "../../../os/EntryPoint.ts"

const programs = "/usr /bin /sbin /lib /lib32 /lib64 /nix/store /sys/devices/system/cpu /var/lib/gems".split(" ")

/** Patterns for the files in `/etc` that name resolution, TLS, the dynamic linker and language runtimes read.
 * `NameFiles` has two more. */
const configuration = `alternatives ca-certificates/extracted chromium chromium.d crypto-policies fonts gai.conf group
  host.conf ImageMagick-* java java-* ld-musl-* ld.so.cache localtime mime.types nsswitch.conf os-release
  php/*/cli php/*/mods-available php.d php.ini pki/ca-trust pki/java pki/tls/cert.pem pki/tls/certs
  pki/tls/openssl.cnf protocols python3* services ssl/ca-bundle.pem ssl/cert.pem ssl/certs ssl/openssl.cnf
  timezone`.split(/\s+/)

export const contains = (directory: string, path: string): boolean => `${path}/`.startsWith(`${directory}/`)

/** Expands the names that end in `*`. Loading Node's `glob` would add a tenth of a second to a restart. */
const expand = (directory: string, [name, ...rest]: ReadonlyArray<string>): ReadonlyArray<string> => {
  if (name === undefined) return [directory]
  const matches = name.endsWith("*")
    ? (tryRead(() => Fs.readdirSync(directory)) ?? []).filter((entry) => entry.startsWith(name.slice(0, -1)))
    : [name]
  return matches.flatMap((match) => expand(`${directory}/${match}`, rest))
}

/** Lists the system's paths that exist on this machine. */
export const paths = (): ReadonlyArray<string> =>
  [...programs, ...configuration.flatMap((name) => expand("/etc", name.split("/")))].filter((path) =>
    Fs.existsSync(path)
  )

/** Lists the directories that programs expect to write to. Each sandbox gets its own, empty ones. */
export const temporary = (): ReadonlyArray<
  string
> => ["/tmp", "/var/tmp", ...["/var/lib/php/sessions", "/var/lib/php/session"].filter((path) => Fs.existsSync(path))]

/** Lists the files of Node.js and of the executor. They are named individually, because they may be installed beside
 * private files, in a home directory or in the data directory. */
const installation = (): ReadonlyArray<string> => {
  const host = EntryPoint.path(new URL("../HostMain.ts", import.meta.url))
  const code = Path.resolve(host, host.endsWith(".ts") ? "../../.." : "..")
  const root = Path.dirname(code)
  Object.assign(process.report, { excludeNetwork: true })
  const libraries: ReadonlyArray<string> = Reflect.get(process.report.getReport(), "sharedObjects")
  const isOwn = (path: string): boolean => /^\/.*\.so\b/.test(path) && !programs.some((each) => contains(each, path))
  return [process.execPath, ...libraries.filter(isOwn).map((path) => Path.resolve(path)), code, `${root}/package.json`]
}

/** Every entry costs a mount in every sandbox. */
const maxEntries = 100

/** Returns undefined if the path is missing, or closed to the node's user. */
const tryRead = <A>(read: () => A): A | undefined => {
  try {
    return read()
  } catch {
    return undefined
  }
}

/** Plans how to hide the `hidden` paths that are inside a system directory, such as `/usr/local/etc/cluster.key`.
 *
 * Linux removes a mount when another file is renamed over it, which is how editors save. So a file's directory is
 * covered instead, and its other entries are mounted again. `weak` lists the files for which that is impossible. */
export const planCovers = (system: ReadonlyArray<string>, hidden: ReadonlyArray<string>) => {
  const isVisible = (path: string): boolean => system.some((each) => contains(each, path))
  const covers = new Map<string, ReadonlyArray<Fs.Dirent>>()
  const weak: Array<string> = []
  for (const path of hidden.filter(isVisible)) {
    if (hidden.some((other) => other !== path && contains(other, path) && isVisible(other))) continue
    const parent = Path.dirname(path)
    const entries = isVisible(parent) ? tryRead(() => Fs.readdirSync(parent, { withFileTypes: true })) : undefined
    if (tryRead(() => Fs.lstatSync(path))?.isDirectory()) covers.set(path, [])
    else if (entries === undefined || entries.length > maxEntries) weak.push(path)
    else covers.set(parent, entries.filter(({ name }) => !hidden.includes(Path.join(parent, name))))
  }
  return { covers, weak }
}

const restore = (entry: Fs.Dirent): ReadonlyArray<string> => {
  const path = Path.join(entry.parentPath, entry.name)
  return entry.isSymbolicLink() ? ["--symlink", Fs.readlinkSync(path), path] : ["--ro-bind-try", path, path]
}

/** The caller must make the `covered` directories read-only, once it has added its own mounts. */
export const make = (
  system: ReadonlyArray<string>,
  hidden: ReadonlyArray<string>
): { readonly args: ReadonlyArray<string>; readonly covered: ReadonlyArray<string> } => {
  const mounts = system.flatMap((path) => {
    // Links are cheaper than mounts, and the name of the time zone is read from the link at /etc/localtime.
    const real = Fs.realpathSync(path)
    return real !== path && contains("/usr", real) ? ["--symlink", real, path] : ["--ro-bind-try", path, path]
  })
  const { covers, weak } = planCovers(system, hidden)
  const covered = [...covers.keys()].toSorted()
  const args = [
    ...mounts,
    ...covered.flatMap((path) => ["--tmpfs", path, ...covers.get(path)?.flatMap(restore) ?? []]),
    ...weak.filter((path) => tryRead(() => Fs.lstatSync(path))?.isFile())
      .flatMap((path) => ["--ro-bind", "/dev/null", path]),
    ...installation().flatMap((path) => ["--ro-bind", path, path])
  ]
  return { args, covered }
}
