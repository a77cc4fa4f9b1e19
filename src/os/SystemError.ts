/** Turns common OS errors into messages that give the cause and a fix. Other errors keep their original message. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as Interfaces from "./net/Interfaces.ts"

export const messageOf = (cause: unknown): string => cause instanceof Error ? cause.message : String(cause)

const fieldOf = (cause: unknown, field: "code" | "path"): string | undefined => {
  const value: unknown = typeof cause === "object" && cause !== null ? Reflect.get(cause, field) : undefined
  return typeof value === "string" ? value : undefined
}

export const codeOf = (cause: unknown): string | undefined => fieldOf(cause, "code")

/** Finds the path that blocks access: `path` itself, or the nearest ancestor on which `stat` succeeds. */
const findBlockingPath = (path: string): { readonly path: string; readonly uid: number } | undefined => {
  try {
    return { path, uid: Fs.statSync(path).uid }
  } catch {
    const above = Path.dirname(path)
    return above === path ? undefined : findBlockingPath(above)
  }
}

const explainPermission = (cause: unknown, folder: string): string => {
  const own = process.geteuid?.()
  const found = findBlockingPath(Path.resolve(fieldOf(cause, "path") ?? folder))
  if (own === undefined || found === undefined) return messageOf(cause)
  if (found.uid === own) {
    return `user ${own} owns ${found.path} but lacks permission to access it; run \`chmod -R u+rwX ${found.path}\``
  }
  const isInside = `${found.path}/`.startsWith(`${Path.resolve(folder)}/`)
  return `${found.path} belongs to user ${found.uid}, but this process runs as user ${own}; ` +
    (isInside
      ? `start the process as the owner, or run \`chown -R ${own} ${folder}\``
      : "start the process as the owner or choose another path")
}

export const tooManyOpenFiles = "too many open files; raise the limit (ulimit -n, or LimitNOFILE= in the systemd unit)"

/** Explains why a user-supplied file cannot be read. `name` describes the file in the message. */
export const explainRead = (cause: unknown, name: string, path: string): string =>
  codeOf(cause) === "ENOENT"
    ? `${name} ${path} does not exist`
    : `${name} ${path} cannot be read: ${explainFile(cause, path)}`

const explainMissing = (path: string): string | undefined => {
  const folder = Path.dirname(Path.resolve(path))
  return Fs.existsSync(folder) ? undefined : `the directory ${folder} does not exist; create it or choose another path`
}

/** Explains a file system error at or under `path`. */
export const explainFile = (cause: unknown, path: string): string => {
  switch (codeOf(cause)) {
    case "EACCES":
    case "EPERM":
      return explainPermission(cause, path)
    case "ENOSPC":
    case "EDQUOT":
      return `no space left on device; free up space for ${path}`
    case "EROFS":
      return `the file system is read-only; remount it read-write or choose another path`
    case "ENOENT":
      return explainMissing(path) ?? messageOf(cause)
    case "EMFILE":
    case "ENFILE":
      return tooManyOpenFiles
    default:
      return messageOf(cause)
  }
}

/** The lowest unprivileged port on a default system. */
const firstUnprivilegedPort = 1024

/** Explains a failure to listen, or returns undefined if there is nothing to add to the original error. */
export const explainListen = (
  code: string | undefined,
  { host, port }: { readonly host: string; readonly port: number }
): string | undefined => {
  if (code === "EADDRNOTAVAIL" || code === "ENOTFOUND") {
    return `${host} is not a local address; available addresses: ${Interfaces.describe()}`
  }
  if (code === "EADDRINUSE") {
    return `port ${port} is in use (${host}); stop the process that is using it or choose another port`
  }
  if (code === "EMFILE" || code === "ENFILE") return tooManyOpenFiles
  if (code !== "EACCES") return undefined
  const refused = `no permission to listen on port ${port} of ${host}`
  return port >= firstUnprivilegedPort ?
    refused :
    `${refused}; use port ${firstUnprivilegedPort} or higher, or grant CAP_NET_BIND_SERVICE ` +
    "(AmbientCapabilities= in the systemd unit)"
}
