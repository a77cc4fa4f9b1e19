/** Gives a Worker on workerd its variables, and flushes its files to disk, which workerd cannot do itself. */
import { once } from "node:events"
import * as Fs from "node:fs/promises"
import type * as Http from "node:http"
import * as Path from "node:path"
import process from "node:process"
import * as WorkerdLink from "../../../contract/protocol/WorkerdLink.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as Ports from "./Ports.ts"

type Environment = Readonly<Record<string, string>>

const maxConnections = 1024
const { O_NOFOLLOW, O_NONBLOCK, O_RDONLY } = Fs.constants

export const environmentOf = (variables: Environment, socket: string): Environment => ({
  ...Object.fromEntries(Object.entries(variables).map(([name, value]) => [WorkerdLink.variablePrefix + name, value])),
  [WorkerdLink.syncVariable]: socket,
  NODE: process.execPath,
  TZ: "UTC"
})

export const explainTimeout = (listenMs: number): string =>
  `the Worker did not start within ${Math.round(listenMs / 1000)} s, or another process still had its data open. ` +
  "For a long migration, raise --startup-timeout."

/** Waits for the Worker's `waitUntil` tasks. Resolves to false if they take longer than `withinMs`. The gate of a stored
 * version may be unable to count them, and then waits for `graceMs`. */
export const awaitTasks = (
  port: number,
  { graceMs, withinMs }: Readonly<Record<"graceMs" | "withinMs", number>>
): Promise<boolean> =>
  new Promise((resolve) => {
    const signal = AbortSignal.timeout(withinMs)
    const headers = { [WorkerdLink.healthHeader]: graceMs }
    const request = { host: Ports.loopback, port, path: WorkerdLink.gracePath, headers, agent: false, signal }
    // A Worker that cannot answer has exited, or has had its time.
    const done = (): void => resolve(!signal.aborted)
    process.getBuiltinModule("node:http").get(request, (response) => response.resume())
      .on("error", done).on("close", done)
  })

/** Flushes a file, and the directories between it and `root`. The path comes from a sandbox. */
const flush = async (root: string, url: string): Promise<void> => {
  const file = await Fs.realpath(Path.join(root, WorkerdLink.dataPath, decodeURIComponent(url))).catch(() => "")
  if (!file.startsWith(root + Path.sep)) throw new Error("the file is not in the volume")
  for (let path = file; path !== root; path = Path.dirname(path)) {
    const handle = await Fs.open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK)
    await handle.sync().finally(() => handle.close())
  }
}

/** Serves requests whose path names a file of the Worker's data. */
export const serve = async (socket: string, volume: string): Promise<Http.Server> => {
  const root = await Fs.realpath(volume)
  // workerd closes its idle connections first.
  const server = process.getBuiltinModule("node:http").createServer(
    { keepAliveTimeout: 60_000 },
    (request, response) =>
      void flush(root, request.url ?? "").then(
        () => response.writeHead(204).end(),
        (cause: unknown) => response.writeHead(500).end(SystemError.messageOf(cause))
      )
  )
  server.maxConnections = maxConnections
  await once(server.listen(socket), "listening")
  return server
}
