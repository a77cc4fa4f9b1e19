/** An upgrade driver for Docker and Podman. Each node clones its own container with the new image.
 *
 * A container's name includes its launch ID, so the engine refuses to create the same launch twice. Two containers
 * cannot publish the same port, so clients must connect through a proxy. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Fs from "node:fs/promises"
import { hostname } from "node:os"
import process from "node:process"
import * as LocalToken from "../../config/LocalToken.ts"
import { Infrastructure, InfrastructureError, type Launch, type LaunchStatus } from "../Infrastructure.ts"
import * as RegistryLogin from "../sources/RegistryLogin.ts"
import * as ContainerApi from "./ContainerApi.ts"
import * as ContainerCopy from "./ContainerCopy.ts"
import * as DataSlots from "./DataSlots.ts"
import { attempt } from "./DriverError.ts"
import * as LaunchEnv from "./LaunchEnv.ts"

export interface Options extends LaunchEnv.Options {
  /** The path to the engine's socket. */
  readonly socket: string
  /** The ID or name of this node's container. */
  readonly container: string
  /** How long a node may take to leave before it is killed. */
  readonly patienceMs: number
}

const label = "shoal.launch"
/** Number of exited containers to keep for their logs. */
const maxExited = 8

const nameOf = (id: string): string => `shoal-launch-${id}`

const server = ({ socket }: Pick<Options, "socket">): ContainerApi.Server => ({
  name: `the container engine at ${socket}`,
  remedy: "mount its socket into the container, and make the socket writable by the user that runs Shoal",
  options: { socketPath: socket, headers: { host: "localhost" } },
  isSecure: false,
  headers: () => Promise.resolve({ host: "localhost" })
})

const List = Schema.Array(Schema.Struct({
  Id: Schema.String,
  State: Schema.String,
  Created: Schema.Finite,
  Labels: Schema.Record(Schema.String, Schema.String)
}))
const State = Schema.Struct({
  State: Schema.Struct({ Status: Schema.String, ExitCode: Schema.Finite, Error: Schema.optionalKey(Schema.String) }),
  RestartCount: Schema.optionalKey(Schema.Finite)
})

/** Returns the last line of a Docker log stream, in which each frame has an 8-byte header. */
export const lastLogLine = (log: Uint8Array): string => {
  const parts: Array<Uint8Array> = []
  const view = new DataView(log.buffer, log.byteOffset, log.byteLength)
  for (let at = 0; at < log.length;) {
    if (at + 8 > log.length || (log[at] ?? 3) > 2 || log[at + 1] !== 0) {
      parts.push(log.subarray(at)) // Containers with a TTY have unframed logs.
      break
    }
    const length = view.getUint32(at + 4)
    parts.push(log.subarray(at + 8, at + 8 + length))
    at += 8 + length
  }
  const lines = Buffer.concat(parts).toString().trim().split("\n")
  return (lines.at(-1) ?? "").replace(/\p{Cc}/gu, " ").trim().slice(0, 200)
}

const make = (own: Options): Infrastructure["Service"] => {
  const engine = server(own)
  const request = ContainerApi.make(engine)
  const get = <A>(path: string, schema: Schema.Codec<A, unknown>) =>
    Effect.flatMap(request({ method: "GET", path }), (response) => ContainerApi.read(engine, schema, response))
  const stop = (name: string) =>
    request({
      method: "POST",
      path: `/containers/${name}/stop?t=${Math.ceil(own.patienceMs / 1000)}`,
      within: Duration.millis(own.patienceMs + 30_000)
    })
  /** Fails unless the status is 2xx or one of `others`. */
  const expectStatus = (response: ContainerApi.Response, ...others: ReadonlyArray<number>) =>
    (response.status >= 200 && response.status < 300) || others.includes(response.status)
      ? Effect.void
      : Effect.fail(ContainerApi.rejectedError(engine, response))

  const filters = encodeURIComponent(JSON.stringify({ label: [label] }))
  const found = Effect.map(
    get(`/containers/json?all=true&filters=${filters}`, List),
    (all) =>
      all.flatMap(({ Created, Id, Labels, State }) => {
        const id = Labels[label]
        // Omit containers that never started, so that their launch is retried.
        return id === undefined || State === "created" ? [] : [{ id, container: Id, at: Created, state: State }]
      }).toSorted((a, b) => b.at - a.at)
  )

  const inspect = ({ container, id }: { readonly container: string; readonly id: string }) =>
    Effect.gen(function*() {
      const { RestartCount = 0, State: state } = yield* get(`/containers/${container}/json`, State)
      if (state.Status === "running" && RestartCount === 0) return { id, state: "running" } satisfies LaunchStatus
      const log = yield* request({
        method: "GET",
        path: `/containers/${container}/logs?stdout=true&stderr=true&tail=5`
      })
      const words = log.status === 200 ? lastLogLine(log.bytes) : ""
      const detail = [`exit ${state.ExitCode}`, state.Error ?? "", words].filter((text) => text !== "").join(": ")
      return { id, state: "ended", detail } satisfies LaunchStatus
    })

  const list = Effect.gen(function*() {
    const all = yield* found
    const ended = all.filter(({ state }) => state !== "running" && state !== "restarting").slice(maxExited)
    for (const { container } of ended) yield* request({ method: "DELETE", path: `/containers/${container}` })
    return yield* Effect.forEach(all.filter((one) => !ended.includes(one)), inspect)
  })

  const pull = (image: string) =>
    Effect.gen(function*() {
      const known = yield* request({ method: "GET", path: `/images/${image}/json` })
      if (known.status === 200) return
      const response = yield* request({
        method: "POST",
        path: `/images/create?fromImage=${encodeURIComponent(image)}`,
        headers: yield* RegistryLogin.engineHeaders(image, process.env),
        within: "10 minutes"
      })
      yield* expectStatus(response)
      // Errors during a pull are reported in the body of a 200 response.
      const error = /"error":\s*"((?:[^"\\]|\\.)*)"/.exec(Buffer.from(response.bytes).toString())?.[1]
      if (error !== undefined) {
        return yield* new InfrastructureError({
          reason: "refused",
          message: `${engine.name} cannot pull ${image}: ${error}`
        })
      }
    })

  const launch = (launch: Launch) =>
    Effect.gen(function*() {
      const name = nameOf(launch.id)
      if ((yield* found).some(({ id }) => id === launch.id)) return
      const container = yield* get(`/containers/${own.container}/json`, ContainerCopy.Container)
      const obstacle = ContainerCopy.obstacle(container)
      if (obstacle !== undefined) return yield* new InfrastructureError({ reason: "unsupported", message: obstacle })
      const image = yield* LaunchEnv.imageOf(launch, container.Image, "--infrastructure docker")
      yield* pull(image)
      const before = yield* get(`/images/${container.Image}/json`, ContainerCopy.Image)
      const installed = LaunchEnv.isFile(own.installed.entry)
        ? { ...own.installed, entry: container.Image }
        : own.installed
      const { dataDir } = own.config
      const slots = { from: dataDir, to: DataSlots.other(DataSlots.rootOf(dataDir), dataDir) }
      // Pass the keys through the shared volume, because `docker inspect` would reveal them in the environment.
      if (own.ring !== undefined) yield* DataSlots.prepare(slots)
      yield* attempt(() => LocalToken.copy(slots), slots.to)
      const env = { ...LaunchEnv.variables({ ...own, installed }, launch), SHOAL_DATA_DIR: slots.to }
      const body = ContainerCopy.copy(container, before, { image, env, labels: { [label]: launch.id } })
      const created = yield* request({ method: "POST", path: `/containers/create?name=${name}`, body })
      yield* expectStatus(created, 409)
      const started = yield* request({ method: "POST", path: `/containers/${name}/start` })
      if (started.status !== 304 && started.status >= 300) {
        yield* request({ method: "DELETE", path: `/containers/${name}?force=true` })
        return yield* ContainerApi.rejectedError(engine, started)
      }
    })

  return LaunchEnv.infrastructure({
    name: "docker",
    by: "node",
    launch,
    list,
    end: (id) => Effect.flatMap(stop(nameOf(id)), (response) => expectStatus(response, 304, 404))
  })
}

export const layer = (own: Options): Layer.Layer<Infrastructure> => Layer.sync(Infrastructure, () => make(own))

/** Stops this node through the engine, because simply exiting would trigger the container's restart policy. */
export const end = (
  own: Pick<Options, "container" | "patienceMs" | "socket">
): Effect.Effect<void, InfrastructureError> =>
  Effect.asVoid(
    ContainerApi.make(server(own))({
      method: "POST",
      path: `/containers/${own.container}/stop?t=${Math.ceil(own.patienceMs / 1000)}`,
      within: Duration.millis(own.patienceMs + 30_000)
    })
  )

/** Finds this container's ID. The engine mounts files such as `/etc/hostname` from a directory named after the ID, so
 * it appears in the mount table. Falls back to the host name. */
export const ownContainer: Effect.Effect<string> = Effect.promise(async () => {
  const mounts = await Fs.readFile("/proc/self/mountinfo", "utf8").catch(() => "")
  return /\/([0-9a-f]{64})\/(?:userdata\/)?(?:hostname|hosts|resolv\.conf) /.exec(mounts)?.[1] ?? hostname()
})
