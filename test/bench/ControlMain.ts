/** A real node for the control plane benchmark. Runs the parent's commands and reports times as fractional Unix
 * milliseconds. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Net from "node:net"
import { setImmediate as turn, setTimeout as sleep } from "node:timers/promises"
import { ClusterManager } from "../../src/library/cluster/ClusterManager.ts"
import { formatAddress } from "../../src/library/membership/Transport.ts"
import * as Node from "../../src/node/Node.ts"
import * as Stalls from "./Stalls.ts"

export interface Settings {
  readonly name: string
  readonly dataDir: string
  readonly join: ReadonlyArray<string>
  readonly eligible: boolean
}

export type Order =
  | { readonly _tag: "Start"; readonly settings: Settings }
  /** A `perSecond` of 0 disables rate limiting. */
  | { readonly _tag: "Register"; readonly prefix: string; readonly count: number; readonly perSecond: number }
  /** Polls at intervals of `every` milliseconds. Each poll costs as much as several registrations. */
  | { readonly _tag: "Watch"; readonly until: number; readonly every: number }
  | { readonly _tag: "Become"; readonly role: string; readonly routes: number }
  | { readonly _tag: "Look"; readonly versions: ReadonlyArray<string> }
  /** Starts a TCP echo server. */
  | { readonly _tag: "Listen" }
  /** Makes `count` round trips to the echo server. */
  | { readonly _tag: "Echo"; readonly port: number; readonly count: number }
  | { readonly _tag: "State"; readonly collect?: boolean }
  /** Reports stalls since the previous request. The first request starts monitoring. */
  | { readonly _tag: "Stall" }

export type Answer =
  | { readonly _tag: "Started"; readonly gossip: string }
  | { readonly _tag: "Registered"; readonly at: ReadonlyArray<number> }
  /** The route count over time. */
  | { readonly _tag: "Watched"; readonly seen: ReadonlyArray<readonly [at: number, routes: number]> }
  | { readonly _tag: "Became"; readonly role: number; readonly routes: number }
  | { readonly _tag: "Looked"; readonly took: ReadonlyArray<number> }
  | { readonly _tag: "Listening"; readonly port: number }
  | {
    readonly _tag: "State"
    readonly role: string
    readonly master: string | undefined
    readonly alive: number
    readonly routes: number
    /** Measured after garbage collection, if requested. */
    readonly heapBytes: number
  }
  | { readonly _tag: "Stalled"; readonly stalls: ReadonlyArray<Stalls.Stall> }

const now = (): number => performance.timeOrigin + performance.now()
const anyPort = { host: "127.0.0.1", port: 0 }
let stalls: (() => ReadonlyArray<Stalls.Stall>) | undefined
let manager: ClusterManager["Service"] | undefined

const start = ({ dataDir, eligible, join, name }: Settings): Promise<Answer> =>
  new Promise((resolve, reject) => {
    const config = {
      name,
      bind: anyPort,
      http: anyPort,
      rpc: anyPort,
      data: anyPort,
      join,
      dataDir,
      profile: "lan",
      tags: {},
      release: "bench",
      label: "bench",
      eligible,
      spares: 0,
      lingerMs: 0
    } as const
    Effect.runFork(
      Effect.gen(function*() {
        const context = yield* Layer.build(Node.layer(config))
        manager = Context.get(context, ClusterManager)
        const { gossip } = Context.get(context, Node.Node).addresses
        resolve({ _tag: "Started", gossip: formatAddress(gossip) })
        return yield* Effect.never
      }).pipe(
        Effect.scoped,
        Effect.provide(Logger.layer([])),
        Effect.tapCause((cause) => Effect.sync(() => reject(new Error(String(cause)))))
      )
    )
  })

const routes = (self: ClusterManager["Service"]): Promise<number> => Effect.runPromise(self.routes)

const poll = async (done: () => Promise<boolean>, every = 1): Promise<void> => {
  while (!await done()) await sleep(every)
}

const listen = async (): Promise<Answer> => {
  const server = Net.createServer({ noDelay: true }, (socket) => socket.on("data", (bytes) => void socket.write(bytes)))
  await new Promise<void>((resolve) => server.listen(0, anyPort.host, resolve))
  return { _tag: "Listening", port: (server.address() as Net.AddressInfo).port }
}

const echo = async (port: number, count: number): Promise<Answer> => {
  const socket = Net.connect({ port, host: anyPort.host, noDelay: true })
  const bytes = Buffer.alloc(80)
  const took: Array<number> = []
  while (took.length < count) {
    const begun = performance.now()
    await new Promise((resolve) => {
      socket.once("data", resolve)
      socket.write(bytes)
    })
    took.push(performance.now() - begun)
  }
  socket.destroy()
  return { _tag: "Looked", took }
}

/** How many unthrottled registrations to make before yielding to the event loop. */
const burst = 500

const obey = async (order: Order): Promise<Answer> => {
  if (order._tag === "Start") return start(order.settings)
  const self = manager
  if (self === undefined) throw new Error("not started")
  switch (order._tag) {
    case "Register": {
      const { count, perSecond, prefix } = order
      const at: Array<number> = []
      const begun = now()
      while (at.length < count) {
        const due = perSecond === 0 ? at.length + burst : Math.floor((now() - begun) * perSecond / 1000) + 1
        const versions: Array<string> = []
        for (let i = at.length; i < Math.min(count, due); i++) {
          versions.push(`${prefix}${String(i).padStart(64 - prefix.length, "0")}`)
          at.push(now())
        }
        await Effect.runPromise(Effect.forEach(versions, self.register, { discard: true }))
        await (perSecond === 0 ? turn() : sleep(1))
      }
      return { _tag: "Registered", at }
    }
    case "Watch": {
      const seen: Array<readonly [number, number]> = []
      await poll(async () => {
        const count = await routes(self)
        if (seen.at(-1)?.[1] !== count) seen.push([now(), count])
        return count >= order.until
      }, order.every)
      return { _tag: "Watched", seen }
    }
    case "Become": {
      await poll(async () => (await Effect.runPromise(self.view)).role === order.role)
      const role = now()
      await poll(async () => await routes(self) >= order.routes)
      return { _tag: "Became", role, routes: now() }
    }
    case "Look": {
      const took: Array<number> = []
      for (const version of order.versions) {
        const begun = performance.now()
        const { nodes } = await Effect.runPromise(self.locate(version))
        if (nodes.length > 0) took.push(performance.now() - begun)
      }
      return { _tag: "Looked", took }
    }
    case "Listen":
      return listen()
    case "Echo":
      return echo(order.port, order.count)
    case "Stall":
      stalls ??= Stalls.watch()
      return { _tag: "Stalled", stalls: stalls() }
    case "State": {
      const { members, reign, role } = await Effect.runPromise(self.view)
      const alive = members.filter(({ status }) => status === "alive").length
      if (order.collect === true) globalThis.gc?.()
      const heapBytes = process.memoryUsage().heapUsed
      return { _tag: "State", role, master: reign?.id, alive, routes: await routes(self), heapBytes }
    }
  }
}

process.on("message", (order) => {
  obey(order as Order).then((answer) => process.send?.(answer), (error: unknown) => {
    process.stderr.write(`${String(error)}\n`)
    process.exit(1)
  })
})
process.on("disconnect", () => process.exit(0))
