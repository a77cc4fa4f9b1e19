/** `shoal dev --upgrade`: demonstrates a real upgrade. It copies Shoal, gives the copy a higher version number and
 * publishes it to the local cluster. It calls a probe function throughout the upgrade, and reports how many calls
 * failed. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schemas from "../../platform/api/Schemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as Client from "../client/Client.ts"
import { CommandError } from "../Failure.ts"
import type * as DevScreen from "./DevScreen.ts"
import * as NextRelease from "./NextRelease.ts"

/** Upgrade settings with short canary steps, so that the demo finishes quickly. */
export const settings = (releases: string): Readonly<Record<string, string>> => ({
  releases,
  infrastructure: "processes",
  "release-policy": "any",
  "release-shares": "20%,50%",
  "release-hold": "2s",
  "release-calls": "25",
  "release-deadline": "5m"
})

const probe = "upgrade-probe"
const code = `export default () => new Response("ok\\n")\n`

const callInterval = "20 millis"
/** Calls that exceed this timeout count as lost. */
const callTimeout = "30 seconds"
const pollInterval = "500 millis"
/** How many times to poll for the old processes to exit. */
const maxExitPolls = 20

interface CallStats {
  calls: number
  lost: number
  slowestMs: number
}

export interface Options {
  /** The nodes' URLs, which do not change during the upgrade. */
  readonly servers: ReadonlyArray<URL>
  /** The CLI's JavaScript entry point. */
  readonly entry: string
  readonly running: string
  readonly releases: string
  readonly screen: DevScreen.DevScreen
  /** Returns whether every node has been replaced. */
  readonly areReplaced: () => boolean
}

/** Calls the nodes round-robin, counting anything but a 200 response as a lost call. */
const generateLoad = (servers: ReadonlyArray<URL>, counted: CallStats): Effect.Effect<never> =>
  Effect.forever(Effect.gen(function*() {
    const server = servers[counted.calls++ % servers.length]
    if (server === undefined) return
    const call = Effect.gen(function*() {
      const request = Effect.result(Client.call(server, { method: "GET", path: `/function/${probe}` }, callTimeout))
      const [took, answer] = yield* Effect.timed(request)
      counted.slowestMs = Math.max(counted.slowestMs, Math.round(Duration.toMillis(took)))
      if (answer._tag === "Failure" || answer.success.status !== 200) counted.lost++
    })
    yield* Effect.forkChild(call)
    yield* Effect.sleep(callInterval)
  }))

/** Fetches the upgrade status from the first node that responds. */
const statusOf = (servers: ReadonlyArray<URL>) =>
  Effect.flatMap(
    Effect.firstSuccessOf(servers.map((url) => AdminClient.send(url, "GET /system/release", { timeout: "2 seconds" }))),
    ({ read }) => read(Schemas.ReleaseStatus, "the upgrade request")
  )

/** Waits for the upgrade to `version` to finish. */
const awaitUpgrade = (servers: ReadonlyArray<URL>, version: string): Effect.Effect<Schemas.Upgrade> =>
  Effect.gen(function*() {
    while (true) {
      const status = yield* Effect.option(statusOf(servers))
      const release = status._tag === "Some" ? status.value.release : null
      if (release !== null && release.to === version && release.phase === "over") return release
      yield* Effect.sleep(pollInterval)
    }
  })

/** Runs the demo until the upgrade is promoted or rolled back. */
export const run = Effect.fn("DevUpgrade.run")(function*(options: Options) {
  const { areReplaced, entry, releases, running, screen, servers } = options
  const [first] = servers
  if (first === undefined) return yield* new CommandError({ message: "all nodes have exited" })
  const bundle = Buffer.from(code).toString("base64")
  yield* AdminClient.send(first, "POST /system/functions", { payload: { service: probe, bundle } })
  // A reused data directory may hold the record of an earlier upgrade. The new version must be higher than both
  // versions in that record.
  const { release: last } = yield* statusOf(servers)
  const version = NextRelease.versionAfter(running, last === null ? [] : [last.from, last.to])
  const stats: CallStats = { calls: 0, lost: 0, slowestMs: 0 }
  const began = yield* Clock.currentTimeMillis
  const releasing = Effect.andThen(
    NextRelease.release({ entry, releases, running, version }),
    awaitUpgrade(servers, version)
  )
  const { from, to, verdict } = yield* Effect.raceFirst(releasing, generateLoad(servers, stats))
  const millis = (yield* Clock.currentTimeMillis) - began
  if (verdict?.outcome !== "returned") {
    yield* Effect.repeat(Effect.sleep(pollInterval), { until: areReplaced, times: maxExitPolls })
  }
  yield* screen.show({
    event: "released",
    from,
    to,
    outcome: verdict?.outcome ?? "promoted",
    millis,
    ...stats
  })
})
