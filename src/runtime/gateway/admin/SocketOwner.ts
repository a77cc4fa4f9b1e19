/** Uses Linux's `/proc` to check, on a best-effort basis, whether a reverse proxy owns the other end of a loopback
 * connection.
 *
 * The result is exact if the node can list the proxy's file descriptors, for example when it runs as root. Otherwise, a
 * socket is attributed to the proxy if the socket and the proxy belong to the same service account. Nothing is cached,
 * because proxies replace their worker processes. */
import * as Fs from "node:fs"
import { endianness } from "node:os"
import { setImmediate as yieldToLoop } from "node:timers/promises"
import * as SystemError from "../../../os/SystemError.ts"

export interface Connection {
  readonly localAddress: string | undefined
  readonly localPort: number | undefined
  readonly remoteAddress: string | undefined
  readonly remotePort: number | undefined
}

/** The process names of known proxies. `cache-main` is Varnish's worker process. */
const proxyName = /^(?:nginx|openresty|angie|haproxy|caddy|traefik|envoy|varnishd|cache-main|hitch|stunnel4?|pound)$/

/** System users, systemd's dynamic users and `nobody`. */
const isServiceAccount = (uid: number): boolean => (uid > 0 && uid < 1000) || (uid >= 61_184 && uid <= 65_534)

const hiddenOrGone = new Set(["ENOENT", "ESRCH", "EACCES", "EPERM", "ENOTDIR"])

/** Ignores errors for missing or inaccessible files. Other errors are rethrown, because ignoring them could leave a
 * proxy undetected. */
const ignoreHidden = (cause: unknown): undefined => {
  if (hiddenOrGone.has(SystemError.codeOf(cause) ?? "")) return undefined
  throw cause
}

const read = (file: string): string => {
  try {
    return Fs.readFileSync(file, "utf8")
  } catch (cause) {
    return ignoreHidden(cause) ?? ""
  }
}

/** Synchronous reads of `/proc` are much cheaper than asynchronous reads. They block the event loop, however, so they
 * run in batches of this size to avoid delaying function calls. */
const batchSize = 64

interface Process {
  readonly directory: string
  readonly name: string
}

const listProcesses = async (proc: string): Promise<ReadonlyArray<Process>> => {
  const processes: Array<Process> = []
  for (const entry of await Fs.promises.readdir(proc).catch(ignoreHidden) ?? []) {
    if (!/^\d+$/.test(entry)) continue
    processes.push({ directory: `${proc}/${entry}`, name: read(`${proc}/${entry}/comm`).trim() })
    if (processes.length % batchSize === 0) await yieldToLoop()
  }
  return processes
}

/** Returns the effective user ID of a process. */
const userOf = ({ directory }: Process): number => Number(/^Uid:\s+\d+\s+(\d+)/m.exec(read(`${directory}/status`))?.[1])

/** Returns whether the process has the socket open, or undefined if its file descriptors cannot be read. */
const holds = async ({ directory }: Process, inode: string): Promise<boolean | undefined> => {
  const descriptors = await Fs.promises.readdir(`${directory}/fd`).catch(ignoreHidden)
  if (descriptors === undefined) return undefined
  for (const [index, descriptor] of descriptors.entries()) {
    if ((index + 1) % batchSize === 0) await yieldToLoop()
    try {
      if (Fs.readlinkSync(`${directory}/fd/${descriptor}`) === `socket:[${inode}]`) return true
    } catch (cause) {
      if (SystemError.codeOf(cause) !== "ENOENT") return ignoreHidden(cause)
    }
  }
  return false
}

/** Builds a pattern that matches a loopback endpoint in `/proc/net/tcp` and `/proc/net/tcp6`. These tables print
 * addresses as 32-bit words in native byte order. */
const endpoint = (address = "", port = 0): string => {
  const word = (...bytes: Array<number>) =>
    Buffer.from(endianness() === "LE" ? bytes.reverse() : bytes).toString("hex").toUpperCase()
  const host = address === "::1"
    ? `0{24}${word(0, 0, 0, 1)}`
    : `(?:0{16}${word(0, 0, 255, 255)})?${word(...address.replace("::ffff:", "").split(".").map(Number))}`
  return `${host}:${port.toString(16).toUpperCase().padStart(4, "0")}`
}

interface Owner {
  readonly uid: number
  readonly inode: string
}

/** The socket table is read up to this many times, because the kernel may skip a row if the table changes during a
 * read. */
const tableReads = 3

/** Finds the owner of the peer's socket. Returns `unknown` if the socket is in another network namespace or `/proc`
 * lists no sockets. */
const findOwner = async (connection: Connection, proc: string): Promise<Owner | "closed" | "unknown"> => {
  const local = endpoint(connection.localAddress, connection.localPort)
  const remote = endpoint(connection.remoteAddress, connection.remotePort)
  const row = new RegExp(`: ${remote} ${local}(?: +\\S+){4} +(\\d+) +\\S+ +(\\d+)`)
  let tables = ""
  for (let attempt = 0; attempt < tableReads; attempt++) {
    tables = ""
    for (const name of ["tcp", "tcp6"]) {
      tables += await Fs.promises.readFile(`${proc}/net/${name}`, "latin1").catch(ignoreHidden) ?? ""
      const [, uid, inode] = row.exec(tables) ?? []
      if (inode !== undefined) return inode === "0" ? "closed" : { uid: Number(uid), inode }
    }
  }
  const isEstablished = new RegExp(`: ${local} ${remote} 01 `).test(tables)
  return isEstablished || !/\d: /.test(tables) ? "unknown" : "closed"
}

const isHeldByAny = async (processes: ReadonlyArray<Process>, { inode, uid }: Owner): Promise<boolean> => {
  for (const [index, one] of processes.entries()) {
    if ((index + 1) % batchSize === 0) await yieldToLoop()
    if (userOf(one) === uid && await holds(one, inode) === true) return true
  }
  return false
}

/** Returns the name of the proxy that owns the peer's socket, if any. A closed socket has no owner, so if a proxy is
 * running, the socket is assumed to be that proxy's. Otherwise, a client could bypass this check by disconnecting right
 * after sending its request. */
export const findProxy = async (connection: Connection, proc = "/proc"): Promise<string | undefined> => {
  const processes = await listProcesses(proc)
  const proxies = processes.filter(({ name }) => proxyName.test(name))
  if (proxies.length === 0) return undefined
  const owner = await findOwner(connection, proc)
  if (owner === "unknown") return undefined
  if (owner === "closed") return proxies[0]?.name
  const candidates = proxies.filter((proxy) => userOf(proxy) === owner.uid)
  if (candidates.length === 0) return undefined
  let hidden: Process | undefined
  for (const proxy of candidates) {
    const isHeld = await holds(proxy, owner.inode)
    if (isHeld === true) return proxy.name
    if (isHeld === undefined) hidden = proxy
  }
  if (hidden !== undefined && isServiceAccount(owner.uid)) {
    return await isHeldByAny(processes, owner) ? undefined : hidden.name
  }
  // The proxy may have closed the socket while its descriptors were being read.
  return await findOwner(connection, proc) === "closed" ? candidates[0]?.name : undefined
}
