/** `shoal dev --upgrade`: releases a higher version of the running program to the local cluster, before the user's eyes.
 *
 * Job: puts a copy where the nodes look for releases, calls a function of its own all the while, and tells what that cost.
 * Boundary: the release is the cluster's, as in any other; its steps are shown by `DevView`. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Schemas from "../../admin/Schemas.ts"
import * as Client from "../Client.ts"
import * as Inspect from "../commands/Inspect.ts"
import { CommandError } from "../Failure.ts"
import type * as DevScreen from "./DevScreen.ts"
import * as NextRelease from "./NextRelease.ts"

/** Shares and pauses that people can watch. */
export const settings = (releases: string): Readonly<Record<string, string>> => ({
  releases,
  "release-policy": "any",
  "release-shares": "20%,50%",
  "release-hold": "2s",
  "release-calls": "25",
  "release-deadline": "5m"
})

const probe = "upgrade-probe"
const code = `export default () => new Response("ok\\n")\n`

/** Between two calls. */
const callEvery = "20 millis"
/** A call that takes longer is lost. */
const patience = "30 seconds"
const lookEvery = "500 millis"
/** For the last processes of the former release to end. */
const looks = 20

interface Counted {
  calls: number
  lost: number
  slowestMs: number
}

export interface Options {
  /** The addresses of the nodes, which stay. */
  readonly servers: ReadonlyArray<URL>
  /** JavaScript that runs the command. */
  readonly entry: string
  readonly running: string
  readonly releases: string
  readonly screen: DevScreen.DevScreen
  /** The processes of all nodes are those of the next release. */
  readonly areReplaced: () => boolean
}

/** Calls every node in turn. Whatever is no answer of the function is a lost call. */
const calling = (servers: ReadonlyArray<URL>, counted: Counted): Effect.Effect<never> =>
  Effect.forever(Effect.gen(function*() {
    const server = servers[counted.calls++ % servers.length]
    if (server === undefined) return
    const call = Effect.gen(function*() {
      const asked = Effect.result(Client.call(server, { method: "GET", path: `/function/${probe}` }, patience))
      const [took, answer] = yield* Effect.timed(asked)
      counted.slowestMs = Math.max(counted.slowestMs, Math.round(Duration.toMillis(took)))
      if (answer._tag === "Failure" || answer.success.status !== 200) counted.lost++
    })
    yield* Effect.forkChild(call)
    yield* Effect.sleep(callEvery)
  }))

/** Through whichever node answers. */
const statusOf = (servers: ReadonlyArray<URL>) =>
  Effect.flatMap(
    Effect.firstSuccessOf(
      servers.map((server) => Client.json(server, { method: "GET", path: "/system/release" }, "2 seconds"))
    ),
    (value) => Inspect.decode(Schemas.ReleaseStatus, value, "the upgrade request")
  )

/** The release once it is over. */
const over = (servers: ReadonlyArray<URL>, version: string): Effect.Effect<Schemas.Upgrade> =>
  Effect.gen(function*() {
    while (true) {
      const status = yield* Effect.option(statusOf(servers))
      const release = status._tag === "Some" ? status.value.release : null
      if (release !== null && release.to === version && release.phase === "over") return release
      yield* Effect.sleep(lookEvery)
    }
  })

/** Done when the release is over, whichever way. */
export const run = Effect.fn("DevUpgrade.run")(function*(options: Options) {
  const { areReplaced, entry, releases, running, screen, servers } = options
  const [first] = servers
  if (first === undefined) return yield* new CommandError({ message: "all nodes have exited" })
  const body = Formatter.formatJson({ service: probe, bundle: Buffer.from(code).toString("base64") })
  yield* Client.json(first, { method: "POST", path: "/system/functions", body, contentType: "application/json" })
  // a folder that was used before knows a release of the last time
  const { release: last } = yield* statusOf(servers)
  const version = NextRelease.versionAfter(running, last === null ? [] : [last.from, last.to])
  const counted: Counted = { calls: 0, lost: 0, slowestMs: 0 }
  const began = yield* Clock.currentTimeMillis
  const releasing = Effect.andThen(
    NextRelease.release({ entry, releases, running, version }),
    over(servers, version)
  )
  const { from, to, verdict } = yield* Effect.raceFirst(releasing, calling(servers, counted))
  const millis = (yield* Clock.currentTimeMillis) - began
  if (verdict?.outcome !== "returned") {
    yield* Effect.repeat(Effect.sleep(lookEvery), { until: areReplaced, times: looks })
  }
  yield* screen.show({
    event: "released",
    from,
    to,
    outcome: verdict?.outcome ?? "promoted",
    millis,
    ...counted
  })
})
