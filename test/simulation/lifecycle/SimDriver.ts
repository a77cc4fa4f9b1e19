/** Runs a scenario in virtual time. The same scenario always produces the same run. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import { ReleaseSource, SourceError } from "../../../src/platform/upgrade/ReleaseSource.ts"
import { SimNet } from "../../../src/testing/SimNet.ts"
import { World } from "../../../src/testing/World.ts"
import { releaseOf } from "../../platform/upgrade/ReleaseCluster.ts"
import { Authority } from "./Authority.ts"
import { Defects } from "./Defects.ts"
import type { Driver, Hardware } from "./Driver.ts"
import { hasFaults, type Scenario } from "./Scenario.ts"
import * as SimJobs from "./SimJobs.ts"
import { addressesOf, type Environment, SimMachine } from "./SimMachine.ts"

export const sourceOf = (
  versions: ReadonlyArray<string>,
  findError = (): string | undefined => undefined
): ReleaseSource["Service"] => {
  const lookUp = (find: () => string | undefined) =>
    Effect.suspend(() => {
      const message = findError()
      return message === undefined
        ? Effect.succeed(Option.map(Option.fromUndefinedOr(find()), releaseOf))
        : Effect.fail(new SourceError({ reason: "unreachable", message }))
    })
  return ReleaseSource.of({
    name: "releases",
    pauseMs: () => 2000,
    newest: (running) => lookUp(() => versions.slice(versions.indexOf(running) + 1).at(-1)),
    find: (wanted) => lookUp(() => versions.find((version) => version === wanted)),
    install: (release) => Effect.succeed({ release, entry: "shoal.js" }),
    keep: () => Effect.void
  })
}

const hardwareOf = (
  machines: ReadonlyMap<number, SimMachine>,
  environment: Environment,
  authority: Authority
): Hardware => ({
  authority,
  supports: ({ kind }) => kind !== "split-database" || environment.connect !== undefined,
  configureKey: (machine, key) => machines.get(machine)?.configureKey(key),
  shiftClocks: (shifted, byMs) => {
    if (shifted === "all") environment.clockOffset += byMs
    for (const [machine, { skew }] of machines) if (shifted === "all" || shifted.includes(machine)) skew.offset += byMs
  },
  setDisk: (machine, condition) => machines.get(machine)?.setDisk(condition),
  damage: (machine, part) => machines.get(machine)?.storage.damage(part),
  snapshot: (machine) => machines.get(machine)?.storage.snapshot() ?? (() => {}),
  cut: (from, to) => {
    for (const a of addressesOf(from)) for (const b of addressesOf(to)) environment.net.cut(a, b)
  },
  slowDown: (roundTripMs) => {
    const { conditions } = environment.net
    const before = { bandwidth: Infinity, ...conditions }
    Object.assign(conditions, { latency: [0.4 * roundTripMs, 0.6 * roundTripMs], loss: 0.005, bandwidth: 50_000 })
    return () => void Object.assign(conditions, before)
  },
  blockDatabase: (blocked) => {
    for (const [machine, each] of machines) each.reachesDatabase = !blocked.includes(machine)
  },
  runsFile: "",
  runs: () => environment.runs
})

export const make = (scenario: Scenario, defects = new Defects()): Driver => {
  const { infrastructure, queue, seed } = scenario
  const world = new World({ seed, mostEvents: 100_000 })
  const net = new SimNet(world, { latency: [0.2, 3] })
  const versions: Array<string> = []
  const brokenVersions = new Set<string>()
  const now = (): number => world.epoch + world.now + environment.clockOffset
  const authority = hasFaults(scenario) ? new Authority("https://ca.example.org", now) : undefined
  const log: Array<string> = []
  const environment: Environment = {
    authority,
    defects,
    net,
    infrastructure,
    brokenVersions,
    source: sourceOf(versions),
    connect: queue && SimJobs.makeDatabase(world),
    servers: new Map(),
    clockOffset: 0,
    log,
    runs: []
  }
  const machines = new Map<number, SimMachine>()
  return {
    hardware: authority && hardwareOf(machines, environment, authority),
    volumes: {
      copy: (machine) => machines.get(machine)?.volumes.snapshot() ?? (() => {}),
      setFull: (machine, isFull) =>
        Object.assign(machines.get(machine)?.volumes ?? {}, { condition: isFull ? "full" : "healthy" })
    },
    provision: async (machine, image) => void machines.set(machine, new SimMachine(machine, image, environment)),
    start: (machine, peers) => machines.get(machine)?.start(peers),
    stop: (machine) => machines.get(machine)?.stop(),
    crash: (machine) => machines.get(machine)?.crash(),
    isRunning: (machine) => machines.get(machine)?.isRunning === true,
    isolate: (isolated) => {
      const rest = [...machines.keys()].filter((machine) => !isolated.includes(machine))
      net.heal()
      net.partition(isolated.flatMap(addressesOf), rest.flatMap(addressesOf))
    },
    publish: async (version, isBroken) => {
      versions.push(version)
      if (isBroken) brokenVersions.add(version)
    },
    request: async (machine, request) => {
      const fiber = machines.get(machine)?.request(request)
      const exit = request.isDetached === true ? undefined : fiber && world.join(fiber)
      if (exit === undefined) return { status: 0, body: "no response" }
      return Exit.isSuccess(exit) ? exit.value : { status: 500, body: String(exit.cause) }
    },
    hasBundle: async (machine, digest) => machines.get(machine)?.hasBundle(digest) === true,
    now: () => world.now,
    sleep: async (millis) => world.runFor(millis),
    logs: () => log.join("\n"),
    close: async () => machines.forEach((machine) => machine.crash())
  }
}
