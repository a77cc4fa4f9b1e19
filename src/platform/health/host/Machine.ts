/** Measures the disk, open files, memory and port reachability for the health checks. */
import * as Effect from "effect/Effect"
import { existsSync } from "node:fs"
import * as Fs from "node:fs/promises"
import * as Net from "node:net"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { formatAddress } from "../../../library/membership/Transport.ts"
import * as Endpoint from "../../../library/settings/Endpoint.ts"
import * as HttpRequest from "../../../os/net/HttpRequest.ts"
import * as Memory from "../../../os/process/Memory.ts"
import * as OpenFiles from "../../../os/process/OpenFiles.ts"
import * as SystemError from "../../../os/SystemError.ts"
import { checkAnswer, checkPath } from "../../domains/DomainPattern.ts"
import { minDiskBytes } from "../doctor/CoreChecks.ts"
import type { Exposure } from "../doctor/Facts.ts"
import type { Probes } from "../doctor/LinkProbe.ts"
import type { Visit } from "../doctor/ProbeRpc.ts"

const connectMs = 2000

/** Space is getting low below this share of the disk, unless `ampleBytes` remain. */
const lowShare = 0.1
const ampleBytes = 5 * 2 ** 30
/** The most files that are counted in each entry of the data directory, and the time for which the result is kept. */
const maxFiles = 5000
const usageTtl = "10 minutes"
const writeTimeoutSeconds = 10

/** Adds up the space below a path, breadth first. Files that vanish or cannot be read count for nothing. */
const sizeOf = async (root: string): Promise<number> => {
  const paths = [root]
  let bytes = 0
  for (const path of paths) {
    const stats = await Fs.lstat(path).catch(() => undefined)
    bytes += (stats?.blocks ?? 0) * 512
    const names = stats?.isDirectory() === true ? await Fs.readdir(path).catch(() => []) : []
    for (const name of names.slice(0, maxFiles - paths.length)) paths.push(Path.join(path, name))
  }
  return bytes
}

const findLargest = async (folder: string): Promise<ReadonlyArray<readonly [string, number]>> => {
  const sizes: Array<readonly [string, number]> = []
  for (const name of await Fs.readdir(folder).catch(() => [])) sizes.push([name, await sizeOf(Path.join(folder, name))])
  return sizes.filter(([, bytes]) => bytes >= 2 ** 20).sort(([, a], [, b]) => b - a).slice(0, 3)
}

const measureDisk = (folder: string) => {
  const largest = Effect.runSync(
    Effect.cachedWithTTL(Effect.uninterruptible(Effect.promise(() => findLargest(folder))), usageTtl)
  )
  return Effect.gen(function*() {
    const stats = yield* Effect.promise(() => Fs.statfs(folder).catch(() => undefined))
    if (stats === undefined) return undefined
    const free = stats.bavail * stats.bsize
    const isLow = free < Math.max(minDiskBytes, Math.min(ampleBytes, lowShare * stats.blocks * stats.bsize))
    return { folder, free, ...isLow && { largest: yield* largest } }
  })
}

/** Returns why a durable write fails. A write that hangs is not repeated, because each would block another thread. */
const testWrites = (folder: string): Effect.Effect<string | undefined> => {
  const file = Path.join(folder, "write-test")
  let running: Promise<string | undefined> | undefined
  const write = () =>
    Fs.writeFile(file, new Uint8Array(4096), { flush: true, mode: 0o600 }).then(() => Fs.rm(file))
      .then(() => undefined, (cause) => SystemError.explainFile(cause, file)).finally(() => running = undefined)
  return Effect.timeoutOrElse(Effect.promise(() => running ??= write()), {
    duration: writeTimeoutSeconds * 1000,
    orElse: () => Effect.succeed(`the disk did not respond within ${writeTimeoutSeconds} seconds`)
  })
}

const findSandboxError = (): string | undefined =>
  (process.env["PATH"] ?? "/usr/local/bin:/usr/bin:/bin").split(":").some((_) => existsSync(Path.join(_, "bwrap")))
    ? undefined
    : "bwrap is no longer installed"

/** A node that is known at a loopback address has no peers on other machines. */
const addresses = (known: ReadonlyArray<string>): ReadonlyArray<string> => {
  if (known.some((address) => address.startsWith("127.") || address === "::1")) return known
  const own = Object.values(Os.networkInterfaces()).flatMap((each) => each ?? [])
    .filter(({ address, family, internal }) => family === "IPv4" && !internal && !address.startsWith("169.254."))
  return [...new Set([...known, ...own.map(({ address }) => address).filter((_) => !Endpoint.isPrivate(_))])].slice(
    0,
    3
  )
}

/** Returns the available memory. In a container, this may be less than the host's free memory. */
const memory = (): number => (readMemory ??= Memory.makeReader())().availableMb * 2 ** 20
let readMemory: ReturnType<typeof Memory.makeReader> | undefined

const accepts = ({ host, port }: { readonly host: string; readonly port: number }): Effect.Effect<boolean> =>
  Effect.callback((resume) => {
    const socket = Net.connect({ host, port, timeout: connectMs })
    const end = (isOpen: boolean) => () => {
      socket.destroy()
      resume(Effect.succeed(isOpen))
    }
    socket.on("connect", end(true)).on("error", end(false)).on("timeout", end(false))
    return Effect.sync(() => socket.destroy())
  })

/** Returns why the request failed, or null. `CertificateCheck` judges the certificate, which may be a private CA's. */
const request = ({ address, domain, isSecure, port }: Visit): Effect.Effect<string | null> => {
  const host = domain.replace("*", "shoal-check")
  const url = `${isSecure ? "https" : "http"}://${formatAddress({ host: address, port })}${checkPath}`
  const options = { url, agent: false, headers: { host }, servername: host, rejectUnauthorized: false }
  return Effect.match(HttpRequest.send(options, { maxBytes: 64 * 1024, within: "3 seconds" }), {
    onSuccess: ({ body, status }) =>
      status !== 200 ? `status ${status}` : String(body) === checkAnswer ? null : "another server answered",
    onFailure: ({ cause, reason }) => SystemError.codeOf(cause) ?? reason
  })
}

export const visit: Probes["visit"] = (visits) => Effect.forEach(visits, request, { concurrency: "unbounded" })

/** Creates the probes for a data directory. */
export const probes = (folder: string, exposure?: Exposure): Probes => ({
  accepts,
  addresses,
  visit,
  machine: Effect.all({
    disk: measureDisk(folder),
    writeError: testWrites(folder),
    sandboxError: Effect.sync(() => exposure?.isIsolated === true ? findSandboxError() : undefined),
    descriptors: Effect.promise(async () => ({ limit: OpenFiles.limit(), open: await OpenFiles.count() })),
    memory: Effect.sync(memory),
    nodeVersion: Effect.succeed(process.versions.node)
  })
})
