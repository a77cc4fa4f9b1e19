/** An upgrade driver that restarts the node in the same process, keeping its listening sockets open.
 *
 * This is the default, because a service manager, a container or a terminal would stop a replacement that was started as
 * a child process when the node exits. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as ClusterKey from "../../../library/membership/ClusterKey.ts"
import { formatAddress } from "../../../library/membership/Transport.ts"
import type { Address } from "../../../library/swim/Member.ts"
import * as DataDirectory from "../../../os/DataDirectory.ts"
import type { Sockets } from "../../../os/process/ServiceManager.ts"
import type { NodeConfig } from "../../config/NodeConfig.ts"
import { Infrastructure, type LaunchStatus as Found } from "../Infrastructure.ts"
import * as Arguments from "./Arguments.ts"
import { attempt, refuse } from "./DriverError.ts"
import * as LaunchInfo from "./LaunchInfo.ts"
import * as Preflight from "./Preflight.ts"
import * as Reexec from "./Reexec.ts"

/** The action to take after the node has left the cluster. */
export interface Successor {
  /** The error to report on exit if this node is a replacement that could not join the cluster. */
  failure?: string | undefined
  next?: { readonly id: string; readonly begin: () => Promise<never> } | undefined
}

export interface Options {
  readonly config: NodeConfig
  readonly home: LaunchInfo.Home
  /** The bound gossip address. Its port is reused even if the configured port is 0. */
  readonly gossip: Address
  /** The ID of the launch that started the running release. */
  readonly launch: string | undefined
  readonly sockets: () => Sockets
  /** The service manager's environment variables, captured at startup. */
  readonly manager: typeof process.env
  readonly successor: Successor
}

/** Number of past launches to keep. */
const maxHistory = 16

const begin = async (own: Options, entry: string, file: string, give: () => Promise<typeof process.env>) => {
  const { config, home, manager } = own
  const key = config.keys?.[0]
  const settings = {
    name: config.name,
    "data-dir": Path.resolve(config.dataDir),
    bind: formatAddress(config.bind.port === 0 ? { ...config.bind, port: own.gossip.port } : config.bind)
  }
  const socketEnv = await give()
  return Reexec.exec({
    entry,
    args: Arguments.replace(home.args, settings),
    env: {
      ...process.env,
      ...manager,
      [LaunchInfo.variable]: file,
      ...socketEnv,
      ...key === undefined ? {} : { SHOAL_KEY: ClusterKey.format(key) }
    }
  })
}

const listIn = (root: string, { launch, successor }: Options): ReadonlyArray<Found> => {
  const folders = Fs.existsSync(root) ? Fs.readdirSync(root) : []
  const all = folders.map((id) => ({ id, at: Fs.statSync(Path.join(root, id)).mtimeMs })).sort((a, b) => b.at - a.at)
  for (const { id } of all.slice(maxHistory)) Fs.rmSync(Path.join(root, id), { recursive: true, force: true })
  return all.slice(0, maxHistory).map(({ id }) =>
    id === launch || id === successor.next?.id
      ? { id, state: "running" }
      : { id, state: "ended", detail: LaunchInfo.readExitReason(Path.join(root, id)) ?? "its process exited" }
  )
}

export const layer = (own: Options): Layer.Layer<Infrastructure> =>
  Layer.sync(Infrastructure, () => {
    const { home, sockets, successor } = own
    const root = Path.resolve(own.config.dataDir, ".launches")
    return Infrastructure.of({
      name: "in-place",
      by: "node",
      successor: (name) => name,
      launch: ({ id, installed: { entry }, replaces }) =>
        attempt(async () => {
          const folder = Path.join(root, id)
          if (successor.next !== undefined || Fs.existsSync(folder)) return
          if (process.execve === undefined) throw refuse("this platform does not support restarting a node in place")
          const problem = await Preflight.check(entry)
          if (problem !== undefined) throw refuse(problem)
          await DataDirectory.make(folder)
          const file = Path.join(folder, "launch")
          const info: LaunchInfo.LaunchInfo = { id, replaces, home, isInPlace: true }
          await DataDirectory.put(file, JSON.stringify(info))
          const give = Reexec.hold(sockets())
          successor.next = { id, begin: () => begin(own, entry, file, give) }
        }),
      list: attempt(async () => listIn(root, own)),
      end: () => Effect.void
    })
  })
