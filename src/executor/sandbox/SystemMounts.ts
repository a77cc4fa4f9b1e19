/** Lists the parts of the host that every sandbox sees, as arguments for bubblewrap. All of them are read-only.
 *
 * This is an allow-list, because a node that runs as root owns every secret in `/etc`. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { fileURLToPath } from "node:url"

const programs = ["/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/nix/store", "/sys/devices/system/cpu"]

/** Patterns for the files in `/etc` that name resolution, TLS, the dynamic linker and language runtimes read. */
const configuration = `alternatives ca-certificates/extracted crypto-policies fonts gai.conf group host.conf hosts
  ImageMagick-* java java-* ld-musl-* ld.so.cache localtime mime.types nsswitch.conf os-release php/*/{cli,mods-available}
  pki/ca-trust pki/tls/{cert.pem,certs,openssl.cnf} protocols python3* resolv.conf services
  ssl/{ca-bundle.pem,cert.pem,certs,openssl.cnf} timezone`.split(/\s+/)

export const contains = (directory: string, path: string): boolean => `${path}/`.startsWith(`${directory}/`)

/** Lists the system's paths that exist on this machine. */
export const paths = (): ReadonlyArray<string> =>
  [...programs, ...Fs.globSync(configuration.map((name) => `/etc/${name}`))].filter((path) => Fs.existsSync(path))

/** Lists the files of Node.js and of the executor. They are named individually, because they may be installed beside
 * private files, in a home directory or in the data directory. */
const installation = (): ReadonlyArray<string> => {
  const host = fileURLToPath(new URL("../HostMain.ts", import.meta.url))
  const parent = Path.resolve(host, "../..")
  const [code, root] = host.endsWith(".ts") ? [parent, Path.dirname(parent)] : [Path.dirname(host), parent]
  Object.assign(process.report, { excludeNetwork: true })
  const libraries: ReadonlyArray<string> = Reflect.get(process.report.getReport(), "sharedObjects")
  const isOwn = (path: string): boolean => /^\/.*\.so\b/.test(path) && !programs.some((each) => contains(each, path))
  return [process.execPath, ...libraries.filter(isOwn).map((path) => Path.resolve(path)), code, `${root}/package.json`]
}

/** `hidden` lists real paths to cover if they are inside a system directory, such as `/usr/local/var/shoal`. */
export const make = (system: ReadonlyArray<string>, hidden: ReadonlyArray<string>): ReadonlyArray<string> => {
  const mounts = system.flatMap((path) => {
    // Links are cheaper than mounts, and the name of the time zone is read from the link at /etc/localtime.
    const real = Fs.realpathSync(path)
    return real !== path && contains("/usr", real) ? ["--symlink", real, path] : ["--ro-bind-try", path, path]
  })
  const exposed = hidden.filter((path) => Fs.existsSync(path) && system.some((each) => contains(each, path)))
  const masks = exposed.toSorted().flatMap((path) =>
    Fs.statSync(path).isDirectory() ? ["--size", "4096", "--tmpfs", path] : ["--ro-bind", "/dev/null", path]
  )
  return [...mounts, ...masks, ...installation().flatMap((path) => ["--ro-bind", path, path])]
}
