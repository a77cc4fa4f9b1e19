/** Runs SQL on a Worker's D1 databases. Only workerd opens them: the app's own if that is running, and otherwise one that
 * has none of the app's code. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import type * as Http from "node:http"
import { text } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import { dataPath } from "../../../contract/protocol/WorkerdLink.ts"
import { NodeHttp } from "../../../os/net/NodeHttp.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as Config from "../Config.ts"
import type { Batch, Result } from "../gate/Queries.ts"

export const directory = `${dataPath}/d1`
const sharedSocket = `${dataPath}/d1.sock`
const privateSocket = ".d1.sock"

const connectAttempts = 600
const retryMs = 25

export type Run = (batch: Batch) => Promise<ReadonlyArray<Result>>

/** Declares the socket for queries. The caller must hold the lock. */
export const listen = (path = sharedSocket): Config.Named => {
  Fs.rmSync(path, { force: true })
  return { name: "d1", address: `unix:${path}`, http: {}, service: { name: Config.names.d1, entrypoint: "queries" } }
}

/** Waits for a workerd that is starting. A batch is never sent twice. */
export const connect = (socketPath = sharedSocket): Run => async (batch) => {
  for (let attempt = 0; attempt < connectAttempts; attempt++) {
    try {
      const request = NodeHttp.request({ socketPath, method: "POST", agent: false }).end(JSON.stringify(batch))
      const [response]: ReadonlyArray<Http.IncomingMessage> = await once(request, "response")
      const body = response === undefined ? "" : await text(response)
      if (response?.statusCode !== 200) throw new Error(body)
      return JSON.parse(body)
    } catch (cause) {
      if (!["ENOENT", "ECONNREFUSED"].includes(SystemError.codeOf(cause) ?? "")) throw cause
      await sleep(retryMs)
    }
  }
  throw new Error("the database is busy with a migration, an import or another command; try again when that has ended")
}

/** Starts a workerd for the databases in `path`. The caller must hold the lock. */
export const open = async <A>(
  { extensions, services }: Config.Plan,
  path: string,
  use: (run: Run) => Promise<A>
): Promise<A> => {
  Fs.mkdirSync(path, { recursive: true })
  const own = services.filter(({ name }) => name.startsWith("d1:"))
  Fs.writeFileSync(Config.configFile, Config.format({ services: own, extensions, sockets: [listen(privateSocket)] }))
  const args = ["serve", "--experimental", `--directory-path=d1:storage=${path}`, Config.configFile]
  const child = spawn(Config.binaryFile, args, { stdio: ["ignore", "ignore", "inherit"] })
  const exited = once(child, "exit")
  try {
    const failed = exited.then(([code, signal]) => Promise.reject(new Error(`workerd exited with ${code ?? signal}`)))
    return await Promise.race([use(connect(privateSocket)), failed])
  } finally {
    child.kill("SIGKILL")
    await exited
  }
}
